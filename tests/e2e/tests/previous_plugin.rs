//! A cluster halfway through a switch from another plugin. `make test-plugins` has the command and the real plugins.

use anyhow::{Result, ensure};
use crds::keys::MIGRATED;
use e2e::cluster::Cluster;
use e2e::servers::{PORT, blocked, policy, reachable, start};
use e2e::settings::Values;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe;
use serde_json::json;

const FILE: &str = "/etc/cni/net.d/10-previous.conf";
const RANGES: [&str; 2] = ["10.244.2.0/24", "fd00:10:244::/64"];

/// n1 has switched, and n2 has a plugin that masquerades, until this is dropped.
struct Halfway<'a>(&'a Cluster);

impl<'a> Halfway<'a> {
    fn prepare(cluster: &'a Cluster) -> Result<Self> {
        let halfway = Self(cluster);
        let ipam = json!({
            "type": "host-local",
            "ranges": RANGES.map(|range| json!([{"subnet": range}])),
            "routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}],
        });
        let configuration =
            json!({"cniVersion": "0.3.1", "name": "previous", "type": "ptp", "ipMasq": true, "ipam": ipam});

        lab::secondary::install_plugins(&cluster.lab, &["ptp", "host-local"])?;
        cluster.sh(&cluster.lab.node("n2")?, &format!("echo '{configuration}' >{FILE}"))?;
        cluster.kubectl(&["label", "node", "n1", &format!("{MIGRATED}=true")])?;
        Ok(halfway)
    }

    fn undo(&self) -> Result<()> {
        self.0.sh(&self.0.lab.node("n2")?, &format!("rm -f {FILE}"))?;
        self.0.kubectl(&["label", "node", "n1", &format!("{MIGRATED}-")]).map(drop)
    }
}

impl Drop for Halfway<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.undo() {
            eprintln!("failed to remove the previous plugin: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn policies_recognize_its_pods(cluster: &Cluster) -> Result<()> {
    let _halfway = Halfway::prepare(cluster)?;
    let _values = Values::set(cluster, &[&format!("networking.previousPodCIDRs={{{}}}", RANGES.join(","))])?;

    let namespace = Namespace::create(cluster, "previous-plugin")?;
    policy(
        &namespace,
        "web",
        json!({"ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}]}),
    )?;
    let pods = [("web", "n1"), ("client", "n2"), ("other", "n2")];
    let [web, client, other] = start(&namespace, pods.map(|(name, node)| (name, node, json!({}))))?;
    ensure!(client.addresses.iter().all(|ip| ip.to_string().contains("244")), "{:?}", client.addresses);

    reachable(cluster, &client.source(), &web.addresses, PORT)?;
    blocked(cluster, &other.source(), &web.addresses, PORT)?;

    for source in &web.addresses {
        let destination = other.address(source.is_ipv4())?;
        reachable(cluster, &web.source(), &[destination], PORT)?;
        let seen =
            probe::fetch(&cluster.lab, &web.source(), &probe::url(destination, PORT, "/cgi-bin/client"))?;
        ensure!(seen.contains(&source.to_string()), "the old pod saw {seen}");
    }
    Ok(())
}
