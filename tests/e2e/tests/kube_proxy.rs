//! Services on the nodes: with Weir's replacement for kube-proxy, and with kube-proxy in both modes.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::{outside_address, two_pods, views};
use e2e::servers::eventually;
use e2e::settings::{Changed, set_argument};
use e2e::{apply, cluster_test};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{self, Source};
use lab::kube_proxy::{self, Mode};

const EXAMPLE: &str = "node-port.yaml";
const NAMESPACE: &str = "example-node-port";

#[apply(cluster_test)]
fn the_replacement_serves_nodes_and_external_clients(cluster: &Cluster) -> Result<()> {
    let daemons = ("daemonset", "kube-ovn-cni");
    let _replaced =
        Changed::arguments(cluster, daemons, |list| set_argument(list, "kube-proxy-replacement", "true"))?;
    check_with(cluster, Mode::None)
}

#[apply(cluster_test)]
fn kube_proxy_works_in_both_modes(cluster: &Cluster) -> Result<()> {
    [Mode::Nftables, Mode::Iptables].into_iter().try_for_each(|mode| check_with(cluster, mode))
}

fn check_with(cluster: &Cluster, mode: Mode) -> Result<()> {
    let (lab, before) = (&cluster.lab, kube_proxy::mode(&cluster.lab));
    let checked =
        kube_proxy::set(lab, mode).and_then(|()| example::apply(lab, EXAMPLE)).and_then(|()| check(cluster));
    checked.and(kube_proxy::set(lab, before)).and(example::delete(lab, EXAMPLE))
}

fn check(cluster: &Cluster) -> Result<()> {
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    let clients = two_pods(cluster, "node-port-clients")?;
    let home = lab.node(&ready_pod(lab, NAMESPACE, "web")?.node)?;
    let client = |from: &Source, ip: IpAddr, port: u16| {
        eventually(&format!("{from:?} to reach {ip} on port {port}"), || {
            let seen = probe::fetch(lab, from, &probe::url(ip, port, "/cgi-bin/client"))?;
            Ok(seen.trim().trim_matches(['[', ']']).parse::<IpAddr>()?.to_canonical())
        })
    };
    let families = lab.plan.family.select(true, false);
    for &v4 in &families {
        let seen = client(&Source::Outside, probe::node_address(lab, &home, v4), 30080)?;
        ensure!(seen == outside_address(cluster, v4)?, "the policy Local changed the client to {seen}");
    }

    let patch = r#"{"spec": {"externalTrafficPolicy": "Cluster"}}"#;
    cluster.kubectl(&["-n", NAMESPACE, "patch", "service", "web", "-p", patch])?;
    let mut sources = vec![Source::Outside];
    sources.extend(nodes.iter().map(|node| Source::Node(node.name.clone())));
    sources.extend(views(&clients)?.iter().map(probe::PodView::source));
    for node in &nodes {
        // The node's nft is older than the one in Weir's image.
        cluster.sh(node, "nft list ruleset")?;
        for &v4 in &families {
            let address = probe::node_address(lab, node, v4);
            sources.iter().try_for_each(|from| client(from, address, 30080).map(drop))?;
            let health = probe::url(address, 10256, "/healthz");
            eventually("a healthy proxy", || probe::fetch(lab, &Source::Outside, &health))?;
        }
        for ip in probe::cluster_ips(lab, NAMESPACE, "web")? {
            client(&Source::Node(node.name.clone()), ip, 80)?;
        }
    }
    clients.delete_pods(true)
}
