//! The EgressIP of `examples/egress-ip.yaml`, on either datapath.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use lab::checks::example;
use lab::checks::probe::PodView;
use lab::plan::Net;
use lab::run::{capture_with_input, command};
use lab::state::Node;
use lab::{api, capture, outside};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::load_balancer::patch;
use crate::manifest::Manifest;
use crate::network::seen_as;
use crate::routed::{create, pod_spec};
use crate::servers::eventually;

/// The name of the EgressIP, and of the namespace that it selects.
pub const PAYMENTS: &str = "payments";

/// Applies the example with the prefixes of the lab's nodes.
pub fn example(cluster: &Cluster) -> Result<Manifest<'_>> {
    let plan = &cluster.lab.plan;
    let text = example::read("egress-ip.yaml", plan.family)?
        .replace("203.0.113.", plan.v4(Net::Management, 0).to_string().trim_end_matches('0'))
        .replace("2001:db8:300::", &plan.v6(Net::Management, 0).to_string());
    Manifest::apply(cluster, &text)
}

/// Merges fields into its spec.
pub fn edit(cluster: &Cluster, spec: Value) -> Result<()> {
    patch(cluster, "default", "egress-ip/payments", &json!({ "spec": spec }))
}

/// Waits until its status contains these words, and returns its addresses.
pub fn expect_status(cluster: &Cluster, words: &str) -> Result<Vec<IpAddr>> {
    eventually(&format!("the EgressIP to report {words}"), || {
        let mut status = api::get(&cluster.lab, "/apis/kubeovn.io/v1/egress-ips/payments")?["status"].take();
        status["acceptedSpec"].take();
        ensure!(status.to_string().contains(words), "{status}");
        Ok(serde_json::from_value(status["egressIPs"].take()).unwrap_or_default())
    })
}

/// Moves it to a node, and then lets it use any. Returns its addresses.
pub fn move_to(cluster: &Cluster, node: &str) -> Result<Vec<IpAddr>> {
    edit(cluster, json!({ "nodeSelector": { "matchLabels": { "kubernetes.io/hostname": node } } }))?;
    let addresses = expect_status(cluster, &format!(r#""node":"{node}""#))?;
    edit(cluster, json!({ "nodeSelector": null }))?;
    Ok(addresses)
}

/// Waits until the pods exchange large bodies with the outside host, which sees these addresses.
pub fn expect_seen(cluster: &Cluster, pods: &[PodView], addresses: &[IpAddr]) -> Result<()> {
    ensure!(
        addresses.len() == outside::addresses(&cluster.lab).len(),
        "a family is missing in {addresses:?}"
    );
    for pod in pods {
        for address in addresses {
            eventually(&format!("{} to leave as {address}", pod.name), || {
                let seen = seen_as(cluster, &pod.source(), address.is_ipv4())?;
                ensure!(seen == *address, "it leaves as {seen}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Starts a selected pod that pings the outside host in each family from its first moment, `interval` seconds apart.
pub fn start_sender(cluster: &Cluster, name: &str, node: &str, interval: f32) -> Result<PodView> {
    let pings: Vec<_> =
        outside::addresses(&cluster.lab).iter().map(|ip| format!("ping -q -i {interval} {ip}")).collect();
    create(cluster, "Pod", PAYMENTS, name, pod_spec(node, &pings.join(" & ")))?;
    example::ready_pod(&cluster.lab, PAYMENTS, name)
}

/// Checks that every packet for the outside host has one of the addresses that `during` returns.
pub fn ensure_only(cluster: &Cluster, during: impl FnOnce() -> Result<Vec<IpAddr>>) -> Result<()> {
    let mut allowed = Vec::new();
    let seen = sources(cluster, &cluster.nodes()?, Box::new(|| during().map(|ips| allowed = ips)))?;
    ensure!(
        seen == allowed.iter().copied().collect(),
        "the outside host saw {seen:?} instead of {allowed:?}"
    );
    Ok(())
}

/// Captures on all nodes at once. Of ICMP, only echo requests count, since nodes send other types themselves.
fn sources(
    cluster: &Cluster,
    nodes: &[Node],
    during: Box<dyn FnOnce() -> Result<()> + '_>,
) -> Result<BTreeSet<IpAddr>> {
    let mut seen = BTreeSet::new();
    let Some((node, others)) = nodes.split_first() else { return during().map(|()| seen) };

    let hosts: Vec<_> = outside::addresses(&cluster.lab).iter().map(|ip| format!("dst host {ip}")).collect();
    let protocols = "tcp or udp or icmp[0] = 8 or (icmp6 and ip6[40] = 128)";
    let filter = format!("({}) and ({protocols}) and not port 53", hosts.join(" or "));
    let pcap = capture::on_port(&cluster.lab, node, Net::Management, &filter, || {
        sources(cluster, others, during).map(|found| seen = found)
    })?;

    for line in capture_with_input(&mut command("tcpdump", ["-nqtr", "-"]), &pcap)?.lines() {
        let source = line.split(' ').nth(1).unwrap_or_default();
        let address = source.parse().ok().or_else(|| source.rsplit_once('.')?.0.parse().ok());
        seen.insert(address.with_context(|| format!("no source in {line:?}"))?);
    }
    Ok(seen)
}
