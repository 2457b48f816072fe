//! Debian's FRR on the outside host peers with a speaker on each node.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::servers::{eventually, reachable};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{self, Source};
use lab::install::{self, Options};
use lab::run::{check, command};
use lab::{api, outside, workspace_folder};
use serde_json::{Value, json};

const SPEAKER: &str = "kube-ovn-speaker";
const EXAMPLE: &str = "example-bgp";
const PASSWORD: &str = "se\"cret$1";

/// Runs in mount and PID namespaces of its own, which hold FRR's group and sockets and end its daemons.
const ROUTER: &str = r#"
mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /var/tmp; mkdir /run/frr
{ cat /etc/group; echo frrvty:x:0:root; } | tac >/run/group; mount --bind /run/group /etc/group
export LD_LIBRARY_PATH=$(echo "$PWD"/usr/lib/*-linux-gnu "$PWD"/usr/lib/*-linux-gnu/frr | tr ' ' :)
usr/lib/frr/zebra -u root -g root -P 0 -f /dev/null --v6-rr-semantics -d
exec usr/lib/frr/bgpd -u root -g root -P 0 -f bgpd.conf"#;

/// Unpacks the package, since installing it would start a service.
fn frr() -> Result<PathBuf> {
    let folder = workspace_folder().join("target/frr");
    if !folder.join("usr/lib/frr/bgpd").exists() {
        fs::create_dir_all(&folder)?;
        let unpack = "apt-get update -qq; apt-get download -qq frr libyang2 libc-ares2 libjson-c5
            for package in lib*.deb frr_*.deb; do dpkg -x $package .; done; rm ./*.deb";
        check(command("sh", ["-ec", unpack]).current_dir(&folder))?;
    }
    Ok(folder)
}

fn router_config(speakers: &[IpAddr]) -> String {
    let mut config = "router bgp 65001\nbgp router-id 192.0.2.254\nbgp graceful-restart\n".to_owned();
    config += "no bgp ebgp-requires-policy\nno bgp default ipv4-unicast\n";
    for speaker in speakers {
        let family = if speaker.is_ipv4() { "ipv4" } else { "ipv6" };
        config += &format!(
            "neighbor {speaker} remote-as 65000\nneighbor {speaker} password {PASSWORD}\n\
             address-family {family} unicast\nneighbor {speaker} activate\nexit-address-family\n"
        );
    }
    config
}

/// Stops the processes on the outside host, and undoes the test's changes.
struct Running<'a>(&'a Cluster, Vec<Child>);

impl Running<'_> {
    fn outside(&self, arguments: &[&str]) -> std::process::Command {
        let mut inside = command("ip", ["netns", "exec", &self.0.lab.plan.netns("out")]);
        inside.args(arguments);
        inside
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        for child in &mut self.1 {
            let _ = child.kill().and_then(|()| child.wait());
        }
        let (cluster, lab) = (self.0, &self.0.lab);
        let flush = "ip route flush proto bgp; ip -6 route flush proto bgp; ip nexthop flush protocol 11";
        for result in [
            install::install(lab, &Options::default()),
            Source::Outside.shell(lab, flush).map(drop),
            example::delete(lab, "bgp.yaml"),
            cluster.kubectl(&["label", "nodes", "--all", "ovn.kubernetes.io/bgp-"]).map(drop),
            cluster.kubectl(&["-n", SYSTEM, "delete", "secret", "bgp", "--ignore-not-found"]).map(drop),
        ] {
            if let Err(error) = result {
                eprintln!("failed to clean up: {error:#}");
            }
        }
    }
}

/// Waits until the outside host's BGP route to `prefix` has this many next hops.
fn wait_next_hops(cluster: &Cluster, prefix: &str, count: usize) -> Result<()> {
    let family = if prefix.contains(':') { "-6" } else { "-4" };
    eventually(&format!("{count} next hops to {prefix}"), || {
        let routes =
            Source::Outside.shell(&cluster.lab, &format!("ip {family} route show {prefix} proto bgp"))?;
        ensure!(routes.matches("via ").count() == count, "the routes are {routes:?}");
        Ok(())
    })
}

/// Waits until each speaker reports all its sessions as established, and returns the pods' UIDs.
fn wait_sessions(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let pods = cluster.wait_system(SPEAKER, cluster.nodes()?.len())?;
    for pod in &pods {
        let url = probe::url(api::text(pod, "/status/podIP").parse()?, 10667, "/metrics");
        eventually("established sessions", || {
            let metrics = probe::fetch(&cluster.lab, &Source::Outside, &url)?;
            for peer in outside::addresses(&cluster.lab) {
                ensure!(
                    metrics.contains(&format!("kube_ovn_speaker_bgp_peer_up{{peer=\"{peer}\"}} 1")),
                    "{metrics}"
                );
            }
            Ok(())
        })?;
    }
    Ok(pods.iter().map(|pod| api::text(pod, "/metadata/uid").to_owned()).collect())
}

fn install_speakers(cluster: &Cluster) -> Result<()> {
    let secret: Value = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bgp", "namespace": SYSTEM},
        "stringData": {"password": PASSWORD}});
    api::apply(&cluster.lab, &secret.to_string())?;
    cluster.kubectl(&["label", "nodes", "--all", "--overwrite", "ovn.kubernetes.io/bgp=true"])?;
    let mut args =
        "--cluster-as=65000,--neighbor-as=65001,--graceful-restart,--announce-cluster-ip".to_owned();
    for peer in outside::addresses(&cluster.lab) {
        args += &format!(",--neighbor-{}address={peer}", if peer.is_ipv4() { "" } else { "ipv6-" });
    }
    let set =
        ["enabled=true", "passwordSecret=bgp", &format!("args={{{args}}}")].map(|it| format!("speaker.{it}"));
    install::install(&cluster.lab, &Options { set: set.into(), ..Options::default() })
}

#[test]
fn a_router_learns_keeps_and_loses_routes() -> Result<()> {
    let cluster = Cluster::open()?;
    let (lab, nodes, frr) = (&cluster.lab, cluster.nodes()?, frr()?);
    let families = lab.plan.family.select(true, false);
    let speakers =
        nodes.iter().flat_map(|node| families.iter().map(|v4| probe::node_address(lab, node, *v4)));
    fs::write(frr.join("bgpd.conf"), router_config(&speakers.collect::<Vec<_>>()))?;
    let mut running = Running(&cluster, Vec::new());
    let mut router = running.outside(&["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", ROUTER]);
    running.1.push(router.current_dir(&frr).spawn()?);
    install_speakers(&cluster)?;
    example::apply(lab, "bgp.yaml")?;
    let before = wait_sessions(&cluster)?;

    let web = ready_pod(lab, EXAMPLE, "web")?;
    let subnets = lab.plan.family.select("10.229.0.0/24", "fd00:10:229::/112");
    let wait_subnets = |count| subnets.iter().try_for_each(|subnet| wait_next_hops(&cluster, subnet, count));
    let wait_hosts = |hosts: &[IpAddr], count| {
        hosts.iter().try_for_each(|host| wait_next_hops(&cluster, &host.to_string(), count))
    };
    wait_subnets(nodes.len())?;
    wait_hosts(&web.addresses, 1)?;
    reachable(&cluster, &Source::Outside, &web.addresses, 8080)?;
    for (v4, own) in families.iter().zip(&web.addresses) {
        ensure!(
            e2e::network::seen_as(&cluster, &web.source(), *v4)? == *own,
            "the pod's address is translated"
        );
    }

    // All speakers restart at once. A Service that is annotated afterwards shows that the router hears the new ones.
    running.1.push(running.outside(&["ip", "monitor", "route"]).stdout(Stdio::piped()).spawn()?);
    cluster.kubectl(&["-n", SYSTEM, "delete", "pods", &format!("--selector=app={SPEAKER}")])?;
    ensure!(wait_sessions(&cluster)?.is_disjoint(&before), "a speaker has not restarted");
    let service = json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "web", "namespace": EXAMPLE, "annotations": {"ovn.kubernetes.io/bgp": "true"}},
        "spec": {"ipFamilyPolicy": "PreferDualStack", "selector": {"app": "web"}, "ports": [{"port": 8080}]}});
    api::apply(lab, &service.to_string())?;
    let cluster_ips = probe::cluster_ips(lab, EXAMPLE, "web")?;
    wait_hosts(&cluster_ips, nodes.len())?;
    let mut monitor = running.1.pop().context("no monitor")?;
    let mut changes = String::new();
    monitor.kill().and_then(|()| monitor.wait())?;
    monitor.stdout.context("no output")?.read_to_string(&mut changes)?;
    ensure!(
        cluster_ips.iter().all(|ip| changes.contains(&ip.to_string())),
        "the monitor missed routes:\n{changes}"
    );
    // A route with only one next hop left is printed on one line.
    let lost = changes.lines().any(|line| {
        (line.starts_with("Deleted") && line.contains("229"))
            || (line.contains(" via ") && subnets.iter().any(|subnet| line.starts_with(subnet)))
    });
    ensure!(!lost, "routes were lost in the restart:\n{changes}");
    wait_subnets(nodes.len())?;
    reachable(&cluster, &Source::Outside, &cluster_ips, 8080)?;

    // With only the subnet's route, packets may enter through another node than the pod's.
    cluster.kubectl(&[
        "-n",
        EXAMPLE,
        "annotate",
        "pod",
        &web.name,
        "--overwrite",
        "ovn.kubernetes.io/bgp=false",
    ])?;
    wait_hosts(&web.addresses, 0)?;
    let other = nodes.iter().find(|node| node.name != web.node).context("the lab has one node")?;
    for (v4, address) in families.iter().zip(&web.addresses) {
        let via = probe::node_address(lab, other, *v4);
        Source::Outside.shell(lab, &format!("ip route add {address} via {via} proto bgp"))?;
    }
    reachable(&cluster, &Source::Outside, &web.addresses, 8080)?;

    cluster.kubectl(&["annotate", "subnet", EXAMPLE, "ovn.kubernetes.io/bgp-"])?;
    wait_subnets(0)
}
