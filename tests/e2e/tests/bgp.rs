//! Debian's FRR on the outside host peers with a speaker on each node.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::frr::{Monitor, PASSWORD, Router};
use e2e::manifest::Manifest;
use e2e::servers::{eventually, reachable};
use e2e::{apply, cluster_test, load_balancer, settings};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{self, Source};
use lab::install::{self, Options};
use lab::plan::Net;
use lab::{api, outside};
use serde_json::{Value, json};

const SPEAKER: &str = "kube-ovn-speaker";
const EXAMPLE: &str = "example-bgp";

/// The router, a speaker on each node, and the example. Dropping it removes them.
struct Peering<'a> {
    cluster: &'a Cluster,
    router: Router,
    speakers: Vec<IpAddr>,
}

impl<'a> Peering<'a> {
    fn start(cluster: &'a Cluster, flags: &str) -> Result<Self> {
        let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
        let families = lab.plan.family.select(true, false);
        let addresses = |node| families.iter().map(move |v4| probe::node_address(lab, node, *v4));
        let speakers: Vec<_> = nodes.iter().flat_map(addresses).collect();
        let router = Router::start(lab, &speakers, flags.contains("--enable-bfd"))?;
        let peering = Self { cluster, router, speakers };
        install_speakers(cluster, flags)?;
        example::apply(lab, "bgp.yaml")?;
        Ok(peering)
    }
}

impl Drop for Peering<'_> {
    fn drop(&mut self) {
        let (cluster, lab) = (self.cluster, &self.cluster.lab);
        for result in [
            settings::upgrade(cluster, &[]),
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

fn subnets(cluster: &Cluster) -> Vec<&'static str> {
    cluster.lab.plan.family.select("10.229.0.0/24", "fd00:10:229::/112")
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

fn wait_subnets(cluster: &Cluster, next_hops: usize) -> Result<()> {
    subnets(cluster).iter().try_for_each(|subnet| wait_next_hops(cluster, subnet, next_hops))
}

/// Waits until each speaker reports all its sessions of `bgp` or `bfd` as up, and returns the pods' UIDs.
fn wait_sessions(cluster: &Cluster, protocol: &str) -> Result<BTreeSet<String>> {
    let pods = cluster.wait_system(SPEAKER, cluster.nodes()?.len())?;
    for pod in &pods {
        let url = probe::url(api::text(pod, "/status/podIP").parse()?, 10667, "/metrics");
        eventually("established sessions", || {
            let metrics = probe::fetch(&cluster.lab, &Source::Outside, &url)?;
            for peer in outside::addresses(&cluster.lab) {
                ensure!(
                    metrics.contains(&format!("kube_ovn_speaker_{protocol}_peer_up{{peer=\"{peer}\"}} 1")),
                    "{metrics}"
                );
            }
            Ok(())
        })?;
    }
    Ok(pods.iter().map(|pod| api::text(pod, "/metadata/uid").to_owned()).collect())
}

fn install_speakers(cluster: &Cluster, flags: &str) -> Result<()> {
    let secret: Value = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bgp", "namespace": SYSTEM},
        "stringData": {"password": PASSWORD}});
    api::apply(&cluster.lab, &secret.to_string())?;
    cluster.kubectl(&["label", "nodes", "--all", "--overwrite", "ovn.kubernetes.io/bgp=true"])?;
    let mut args = format!("--cluster-as=65000,--neighbor-as=65001,{flags}");
    for peer in outside::addresses(&cluster.lab) {
        args += &format!(",--neighbor-{}address={peer}", if peer.is_ipv4() { "" } else { "ipv6-" });
    }
    let set =
        ["enabled=true", "passwordSecret=bgp", &format!("args={{{args}}}")].map(|it| format!("speaker.{it}"));
    settings::upgrade(cluster, &set.each_ref().map(String::as_str))
}

#[apply(cluster_test)]
fn a_router_learns_keeps_and_loses_routes(cluster: &Cluster) -> Result<()> {
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    let families = lab.plan.family.select(true, false);
    let peering = Peering::start(cluster, "--graceful-restart,--announce-cluster-ip")?;
    let before = wait_sessions(cluster, "bgp")?;

    let web = ready_pod(lab, EXAMPLE, "web")?;
    let wait_hosts = |hosts: &[IpAddr], count| {
        hosts.iter().try_for_each(|host| wait_next_hops(cluster, &host.to_string(), count))
    };
    wait_subnets(cluster, nodes.len())?;
    wait_hosts(&web.addresses, 1)?;
    reachable(cluster, &Source::Outside, &web.addresses, 8080)?;
    for (v4, own) in families.iter().zip(&web.addresses) {
        ensure!(
            e2e::network::seen_as(cluster, &web.source(), *v4)? == *own,
            "the pod's address is translated"
        );
    }

    // All speakers restart at once. A Service that is annotated afterwards shows that the router hears the new ones.
    let monitor = Monitor::start(&peering.router)?;
    cluster.kubectl(&["-n", SYSTEM, "delete", "pods", &format!("--selector=app={SPEAKER}")])?;
    ensure!(wait_sessions(cluster, "bgp")?.is_disjoint(&before), "a speaker has not restarted");
    let service = json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "web", "namespace": EXAMPLE, "annotations": {"ovn.kubernetes.io/bgp": "true"}},
        "spec": {"ipFamilyPolicy": "PreferDualStack", "selector": {"app": "web"}, "ports": [{"port": 8080}]}});
    api::apply(lab, &service.to_string())?;
    let cluster_ips = probe::cluster_ips(lab, EXAMPLE, "web")?;
    wait_hosts(&cluster_ips, nodes.len())?;
    let changes = monitor.finish()?;
    ensure!(
        cluster_ips.iter().all(|ip| changes.contains(&ip.to_string())),
        "the monitor missed routes:\n{changes}"
    );
    // A route with only one next hop left is printed on one line.
    let lost = changes.lines().any(|line| {
        (line.starts_with("Deleted") && (line.contains(" 10.229.") || line.contains(" fd00:10:229:")))
            || (line.contains(" via ") && subnets(cluster).iter().any(|subnet| line.starts_with(subnet)))
    });
    ensure!(!lost, "routes were lost in the restart:\n{changes}");
    // Without the Forwarding State bit FRR drops a session's routes, but often relearns them before the kernel sees it.
    let neighbors = peering.router.show("bgp neighbors")?;
    for address in &peering.speakers {
        let family = if address.is_ipv4() { "ipv4Unicast" } else { "ipv6Unicast" };
        let restart = &neighbors[address.to_string()]["gracefulRestartInfo"];
        ensure!(
            restart[family]["fBit"] == true,
            "{address} did not ask the router to keep its routes: {restart}"
        );
    }
    wait_subnets(cluster, nodes.len())?;
    reachable(cluster, &Source::Outside, &cluster_ips, 8080)?;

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
    reachable(cluster, &Source::Outside, &web.addresses, 8080)?;

    cluster.kubectl(&["annotate", "subnet", EXAMPLE, "ovn.kubernetes.io/bgp-"])?;
    wait_subnets(cluster, 0)
}

#[apply(cluster_test)]
fn bfd_detects_a_frozen_speaker(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?.len();
    // The hold timer cannot expire while the test waits.
    let _peering = Peering::start(cluster, "--enable-bfd,--bfd-min-tx=500,--holdtime=180s")?;
    wait_sessions(cluster, "bfd")?;
    wait_subnets(cluster, nodes)?;

    let pods = cluster.wait_system(SPEAKER, nodes)?;
    let pod = api::text(&pods[0], "/metadata/name");
    let signal = |name| cluster.kubectl(&["-n", SYSTEM, "exec", pod, "--", "pkill", name, "gobgpd"]);
    signal("-STOP")?;
    wait_subnets(cluster, nodes - 1)?;
    // This fails if GoBGP has exited, which would have closed its sessions without BFD.
    signal("-CONT")?;
    wait_subnets(cluster, nodes)
}

#[apply(cluster_test)]
fn load_balancer_addresses_follow_the_traffic_policy(cluster: &Cluster) -> Result<()> {
    let (lab, _peering) = (&cluster.lab, Peering::start(cluster, "--graceful-restart")?);
    let cidrs = lab.plan.family.join("198.51.100.0/28", "2001:db8:51::/124");
    let subnet = json!({"apiVersion": "kubeovn.io/v1", "kind": "Subnet",
        "metadata": {"name": "routed", "annotations": {crds::keys::LOAD_BALANCER: "bgp"}},
        "spec": {"provider": "load-balancers.kube-system", "cidrBlock": cidrs}});
    let _pool = Manifest::apply(cluster, &subnet.to_string())?;
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": EXAMPLE},
        "spec": {"type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "selector": {"app": "web"}, "ports": [{"port": 8080}]}});
    let service = Manifest::apply(cluster, &service.to_string())?;
    let ips = load_balancer::addresses(cluster, EXAMPLE, "web")?;
    let wait_hosts = |count| ips.iter().try_for_each(|ip| wait_next_hops(cluster, &ip.to_string(), count));
    for (policy, next_hops) in [("Cluster", cluster.nodes()?.len()), ("Local", 1)] {
        load_balancer::patch(
            cluster,
            EXAMPLE,
            "service/web",
            &json!({"spec": {"externalTrafficPolicy": policy}}),
        )?;
        wait_hosts(next_hops)?;
        reachable(cluster, &Source::Outside, &ips, 8080)?;
    }
    drop(service);
    wait_hosts(0)
}

#[apply(cluster_test)]
fn bgp_confs_give_racks_their_neighbors(cluster: &Cluster) -> Result<()> {
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    let _peering = Peering::start(cluster, "--holdtime=9s")?;
    wait_subnets(cluster, nodes.len())?;
    let before = wait_sessions(cluster, "bgp")?;
    let established = |index: usize, status: &str| {
        eventually("the Node's condition", || {
            let node = api::get(lab, &format!("/api/v1/nodes/{}", nodes[index].name))?;
            ensure!(
                api::condition(&node, crds::bgp::CONDITION) == status,
                "{}",
                node["status"]["conditions"]
            );
            Ok(())
        })
    };
    // Nothing answers there.
    let rack = json!({"apiVersion": "kubeovn.io/v1", "kind": "BgpConf",
        "metadata": {"name": "rack", "annotations": {crds::keys::NODE_SELECTOR: "kubernetes.io/hostname=n2"}},
        "spec": {"localASN": 65000, "peerASN": 65001, "password": PASSWORD, "neighbours": [lab.plan.v4(Net::Management, 5)]}});
    let _rack = Manifest::apply(cluster, &rack.to_string())?;
    established(1, "False")?;
    established(0, "True")?;
    wait_subnets(cluster, nodes.len())?;
    ensure!(wait_sessions(cluster, "bgp")? == before, "a speaker has restarted");

    let set = vec!["speaker.enabled=true".into(), "speaker.peerSecrets={bgp}".into()];
    install::install(lab, &Options { set, ..Options::default() })?;
    wait_subnets(cluster, 0)?;
    let router = json!({"spec": {"neighbours": outside::addresses(lab), "password": null,
        "passwordSecretRef": {"name": "bgp"}}});
    load_balancer::patch(cluster, "default", "bgp-conf/rack", &router)?;
    established(1, "True")?;
    wait_subnets(cluster, 1)?;
    reachable(cluster, &Source::Outside, &ready_pod(lab, EXAMPLE, "web")?.addresses, 8080)
}
