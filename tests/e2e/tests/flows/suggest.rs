//! Suggested policies admit what was observed, also after a rollout to another node and in a Job's next run.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::network::outside_address;
use e2e::servers::{self, PORT};
use e2e::settings::Values;
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::example::ready_pod;
use lab::plan::Net;
use serde_json::json;

use super::{expect_flow, flows};

const SHOP: &str = include_str!("shop.yaml");
const NODE_PORT: u16 = 31_080;

#[apply(cluster_test)]
fn suggested_policies_survive_the_next_release(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let shop = Namespace::create(cluster, "shop")?;
    let elsewhere = Namespace::create(cluster, "elsewhere")?;
    let outside = Host::lab(cluster, "out")?;
    let [worker] = servers::start(&shop, [("worker", "n1", json!({}))])?;
    let worker = Host::pod(cluster, &worker)?;
    let mut old = Conversation::open(&worker, &outside, (outside_address(cluster, true)?, 7005))?;
    let _values = Values::set(cluster, &["flows.enabled=true"])?;
    cluster.settle_flows()?;

    let spec =
        json!({ "type": "NodePort", "ports": [{ "port": 80, "targetPort": PORT, "nodePort": NODE_PORT }] });
    let service = servers::service(cluster, &shop, "web", spec)?[0];
    let nodes =
        Vec::from_iter(cluster.nodes()?.iter().map(|node| lab.plan.primary(Net::Management, node.host())));
    let release = |manifest: &str| {
        api::apply(lab, manifest)?;
        cluster.kubectl(&["-n", "shop", "rollout", "status", "deployment/web", "--timeout=90s"])?;
        cluster.kubectl(&[
            "-n",
            "shop",
            "wait",
            "--for=condition=Complete",
            "jobs",
            "--all",
            "--timeout=90s",
        ])?;
        cluster.kubectl(&["-n", "shop", "delete", "jobs", "--all"])?;
        let web = Host::pod(cluster, &ready_pod(lab, "shop", "web")?)?;
        [&web, &worker].iter().try_for_each(|client| client.expect((service, 80), Some("web\n")))
    };
    release(SHOP)?;
    outside.expect((nodes[0], NODE_PORT), Some("web\n"))?;
    let reused = json!({ crds::keys::IP_ADDRESS: "10.16.9.1,fd00:10:16::901" });
    let [stranger] = servers::start(&elsewhere, [("stranger", "n2", reused)])?;
    expect_flow(cluster, "-n shop", |flow| flow.port == 7005)?;
    expect_flow(cluster, "-n shop", |flow| flow.port == PORT && !flow.source.node.is_empty())?;

    api::apply(lab, &ko(cluster, "flows suggest -n shop")?)?;
    cluster.settle_flows()?;
    let audited = flows(cluster, "-n shop --verdict audited")?;
    ensure!(audited.is_empty(), "the policies would deny {audited:?}");
    let enforced = ko(cluster, "flows suggest -n shop --enforce")?;
    ensure!(!enforced.contains("lax") && !enforced.contains("10.16.9.1"), "{enforced}");
    api::apply(lab, &enforced)?;
    cluster.settle_flows()?;
    old.say()?;

    let next = [("-v1", "-v2"), (": v1", ": v2"), (": n1", ": n2"), ("9.1,", "9.2,"), ("901", "902")];
    release(&next.iter().fold(SHOP.into(), |text: String, (old, new)| text.replace(old, new)))?;
    nodes.iter().try_for_each(|ip| outside.expect((*ip, NODE_PORT), Some("web\n")))?;
    ensure!(Host::pod(cluster, &stranger)?.ask((service, 80)).is_err(), "a stranger is admitted");
    Ok(())
}
