//! Losing the node that carries the links.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::{apply, cluster_test, loss};
use lab::checks::service_links::start_tenants;
use lab::plan::Net;
use serde_json::json;

use super::{ECHO, echo, edit, edit_link, link_annotation, with_class};

#[apply(cluster_test)]
fn links_leave_a_lost_node_and_do_not_return(cluster: &Cluster) -> Result<()> {
    let doomed = cluster.lab.node("n2")?;
    loss::controller_elsewhere(cluster, &doomed)?;
    with_class(cluster, || {
        start_tenants(&cluster.lab)?;
        let (platform, shared) = echo(cluster, "platform", "a", "n1")?;
        let (acme, exported) = echo(cluster, "acme", "a", "n1")?;
        edit_link(cluster, json!({ "sharedServices": ["platform/echo"] }))?;
        edit(cluster, "acme", "tnet/main", json!({ "exportedServices": ["echo"] }))?;
        let mut paths = Vec::new();
        for (client, ips, answer) in [(&acme, &shared, "platform/a"), (&platform, &exported, "acme/a")] {
            for ip in ips {
                client.expect((*ip, ECHO), Some(answer))?;
                paths.push((client, *ip, answer, client.stream((*ip, ECHO))?));
            }
        }
        let flows_work = || paths.iter().try_for_each(|(.., answer, flow)| flow.expect(Some(answer)));
        let node = || link_annotation(cluster, "acme", crds::keys::SERVICE_LINK_NODE);
        flows_work()?;
        ensure!(node()? == doomed.name, "the link shares a node with the databases");
        loss::while_cut(cluster, &doomed, &[Net::Management, Net::Underlay], || {
            let lost = Instant::now();
            while paths.iter().any(|(.., flow)| flow.ask().is_err()) {
                ensure!(lost.elapsed() < Duration::from_secs(10), "the link has not moved");
            }
            println!("the link's gap was at most {:.1?}", lost.elapsed());
            loss::ensure_ready(cluster, &doomed)?;
            paths.iter().try_for_each(|(client, ip, answer, _)| client.expect((*ip, ECHO), Some(answer)))
        })?;
        cluster.settle_flows()?;
        // The controller needs two replies to trust the node again.
        std::thread::sleep(Duration::from_secs(4));
        ensure!(node()? == "n1", "the link has moved back");
        flows_work()
    })
}
