//! What Cilium leaves on a node when it is chained after Weir: a CNI configuration of its own, and BPF filters.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::exposed::restart;
use e2e::servers::{PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::state::Node;
use serde_json::{Value, json};

const FILE: &str = "/etc/cni/net.d/00-chained.conflist";

/// Restores the node on drop.
struct Chained<'a>(&'a Cluster, &'a Node);

impl Drop for Chained<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.sh(self.1, &format!("rm {FILE}; tc qdisc del dev ovn0 clsact")) {
            eprintln!("failed to remove the chained plugin: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn another_plugins_configuration_and_filters_survive(cluster: &Cluster) -> Result<()> {
    let node = cluster.lab.node("n2")?;
    lab::secondary::install_plugins(&cluster.lab, &["tuning"])?;
    let own = json!({"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"});
    let mut first = own.clone();
    first["ipam"] = own;
    let portmap = json!({"type": "portmap", "capabilities": {"portMappings": true}});
    let last = json!({"type": "tuning", "sysctl": {"net.core.somaxconn": "777"}});
    let chain = json!({"name": "generic-veth", "cniVersion": "0.3.1", "plugins": [first, portmap, last]});
    let _chained = Chained(cluster, &node);
    cluster.sh(&node, &format!("echo '{chain}' >{FILE}.new; mv {FILE}.new {FILE}"))?;

    let namespace = Namespace::create(cluster, "chained")?;
    let [client, web] = start(&namespace, [("client", "n1", json!({})), ("web", "n2", json!({}))])?;
    let column = |name: &str| {
        let find = [
            "ovs-vsctl",
            "--bare",
            &format!("--columns={name}"),
            "find",
            "Interface",
            "external_ids:iface-id=web.chained",
        ];
        cluster.in_switch(&node, &find).map(|text| text.trim().to_owned())
    };
    let links = format!("for link in ovn0 {}; do", column("name")?);
    let filters = |command: &str| {
        cluster.sh(&node, &format!("{links} for side in ingress egress; do {command}; done; done"))
    };
    cluster.sh(&node, &format!("{links} tc qdisc add dev $link clsact; done"))?;
    filters("tc filter add dev $link $side prio 1 bpf bytecode '1,6 0 0 0'")?;
    let survive = |what: &str| {
        reachable(cluster, &client.source(), &web.addresses, PORT)?;
        let found = filters("tc filter show dev $link $side")?;
        ensure!(found.matches("bytecode").count() == 4, "{what} removed a filter: {found}");
        Ok(())
    };
    for (rate, policing) in [("100", "100000"), ("0", "0")] {
        let [ingress, egress] =
            ["ingress", "egress"].map(|side| format!("ovn.kubernetes.io/{side}_rate={rate}"));
        cluster.kubectl(&["-n", "chained", "annotate", "--overwrite", "pod", "web", &ingress, &egress])?;
        eventually("the limit to reach OVS", || {
            ensure!(column("ingress_policing_rate")? == policing, "not yet");
            Ok(())
        })?;
        survive("a change of the bandwidth limits")?;
    }
    for app in ["ovs", "kube-ovn-cni"] {
        restart(cluster, app)?;
        survive(&format!("a restart of {app}"))?;
    }
    let [late] = start(&namespace, [("late", "n2", json!({}))])?;
    let backlog = late.source().shell(&cluster.lab, "cat /proc/sys/net/core/somaxconn")?;
    ensure!(backlog.trim() == "777", "the last plugin did not run");
    survive("a new pod")
}

#[apply(cluster_test)]
fn a_plugin_that_adds_itself_stays(cluster: &Cluster) -> Result<()> {
    const OWN: &str = "/etc/cni/net.d/01-kube-ovn.conflist";
    let node = cluster.lab.node("n2")?;
    lab::secondary::install_plugins(&cluster.lab, &["tuning"])?;
    let read = || anyhow::Ok(cluster.sh(&node, &format!("cat {OWN}"))?.parse::<Value>()?);
    let write =
        |content: &Value| cluster.sh(&node, &format!("echo '{content}' >{OWN}.new; mv {OWN}.new {OWN}"));

    // The daemon must write the file to restore portmap.
    let original = read()?;
    let tuning = json!({"type": "tuning", "sysctl": {"net.core.somaxconn": "777"}});
    let mut edited = original.clone();
    edited["plugins"][1] = tuning.clone();
    write(&edited)?;

    let checked = (|| {
        let expected = json!([original["plugins"][0], original["plugins"][1], tuning]);
        eventually("the daemon to add its own plugins", || {
            let plugins = &read()?["plugins"];
            ensure!(*plugins == expected, "{plugins}");
            Ok(())
        })?;

        let namespace = Namespace::create(cluster, "self-chained")?;
        let [pod] = start(&namespace, [("web", "n2", json!({}))])?;
        let setting = pod.source().shell(&cluster.lab, "cat /proc/sys/net/core/somaxconn")?;
        ensure!(setting.trim() == "777", "the added plugin did not run: somaxconn is {setting}");
        Ok(())
    })();
    write(&original).and(checked)
}
