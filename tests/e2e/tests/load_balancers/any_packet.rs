//! A LoadBalancer address behaves like a host's, for any packet and from every subnet.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::exposed::{Exposed, NAME};
use e2e::load_balancer::{expect_page, expect_refusals};
use e2e::network::{view, views};
use e2e::servers::{blocked, eventually};
use e2e::sockets::Host;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, Source};
use serde_json::json;

const UDP: u16 = 9053;

fn pod(name: &str) -> Source {
    Source::Pod(NAME.into(), name.into())
}

/// The network namespace of a pod.
fn host(stage: &Exposed<'_>, name: &str) -> Result<Host> {
    Host::pod(stage.cluster, view(&views(&stage.namespace)?, name)?)
}

fn answers_like_a_host(stage: &Exposed<'_>, ips: &[IpAddr]) -> Result<()> {
    let cluster = stage.cluster;
    for from in [Source::Outside, Source::Node("n1".into()), Source::Node("n2".into()), pod("client")] {
        for ip in ips {
            eventually(&format!("{from:?} to ping {ip}"), || probe::ping(&cluster.lab, &from, *ip))?;
        }
    }

    // The kubelet listens on this port of every node.
    let clients = [Host::lab(cluster, "out")?, Host::lab(cluster, "n2")?, host(stage, "client")?];
    clients.iter().try_for_each(|client| expect_refusals(client, ips, 10250))
}

#[apply(cluster_test)]
fn an_address_answers_pings_and_pods_of_any_subnet(cluster: &Cluster) -> Result<()> {
    let stage = Exposed::create(cluster)?;
    // The client's Subnet is outside kube-proxy's clusterCIDR, and its gateway n1 has no endpoint.
    stage.start(&[("web-2", "n2", "ovn-default"), ("client", "n1", "centralized")])?;
    let ips = stage.service("web", "Local")?;
    expect_page(cluster, &pod("client"), &ips, "web-2")?;
    answers_like_a_host(&stage, &ips)?;

    let ranges = |v4, v6| json!({ "loadBalancerSourceRanges": cluster.lab.plan.family.select(v4, v6) });
    stage.edit("service/web", ranges("203.0.113.0/24", "2001:db8:ffff::/48"))?;
    blocked(cluster, &pod("client"), &ips, 80)?;
    stage.edit("service/web", ranges("10.227.0.0/24", "fd00:10:227::/64"))?;
    expect_page(cluster, &pod("client"), &ips, "web-2")?;

    // A UDP flow follows the endpoint to the client's gateway.
    stage.edit(
        "service/web",
        json!({ "loadBalancerSourceRanges": null, "ports": [{ "protocol": "UDP", "port": UDP }] }),
    )?;
    host(&stage, "web-2")?.serving(&[UDP])?;
    let client = host(&stage, "client")?;
    let flows = ips.iter().map(|ip| client.stream((*ip, UDP))).collect::<Result<Vec<_>>>()?;
    flows.iter().try_for_each(|flow| flow.expect(Some("web-2")))?;

    stage.start(&[("web-1", "n1", "ovn-default")])?;
    host(&stage, "web-1")?.serving(&[UDP])?;
    cluster.kubectl(&["-n", NAME, "label", "pod", "web-2", "app-"])?;
    flows.iter().try_for_each(|flow| flow.expect(Some("web-1")))?;

    cluster.kubectl(&["-n", NAME, "delete", "service", "web"])?;
    eventually("the nodes' rules to go", || {
        for node in cluster.nodes()? {
            let tables = cluster.sh(&node, "nft list tables")?;
            ensure!(!tables.contains("weir-load-balancers"), "{tables}");
        }
        Ok(())
    })
}
