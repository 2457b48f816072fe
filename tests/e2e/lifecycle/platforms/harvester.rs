//! A secondary CNI with VXLAN. Pods with an attachment stand in for virtual machines.

use anyhow::{Result, ensure};
use crds::keys;
use e2e::cluster::Cluster;
use e2e::lifecycle::with_lab;
use e2e::network::{outside_address, seen_as, wait_seen_as};
use e2e::servers::{PORT, blocked, eventually, reachable, service, start};
use e2e::workload::Namespace;
use lab::api;
use lab::checks::probe;
use lab::progress::{say, step};
use serde_json::json;

use crate::secondary;

fn attachments_reach_the_outside(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "machines")?;
    api::apply(&cluster.lab, include_str!("harvester.yaml"))?;
    let nodes = cluster.nodes()?;
    let outside = outside_address(cluster, true)?;
    let database = probe::node_address(&cluster.lab, &nodes[0], true);
    let attached = |network: &str, gateway: &str| {
        let routes = json!([outside, database].map(|ip| json!({"dst": format!("{ip}/32"), "gw": gateway})));
        json!({keys::NETWORKS: network, keys::pod_key(&format!("{network}.machines.ovn"), "routes"): routes.to_string()})
    };
    let [open, inside] = start(
        &namespace,
        [("open", "n2", attached("open", "10.214.0.1")), ("inside", "n2", attached("inside", "10.215.0.1"))],
    )?;
    step("natOutgoing", || wait_seen_as(cluster, &open.source(), true, &nodes[1]))?;
    blocked(cluster, &open.source(), &[database], 6641)?;
    step("the egress gateway", || wait_seen_as(cluster, &inside.source(), true, &nodes[0]))?;

    cluster.kubectl(&[
        "patch",
        "subnet",
        "machines-open",
        "--type=merge",
        "-p",
        r#"{"spec": {"natOutgoing": false}}"#,
    ])?;
    eventually("masquerading to end", || {
        let seen = seen_as(cluster, &open.source(), true).ok();
        ensure!(seen != Some(probe::node_address(&cluster.lab, &nodes[1], true)), "it goes on");
        Ok(())
    })?;
    cluster.kubectl(&["-n", "machines", "delete", "vpc-egress-gateways,pods", "--all"]).map(drop)
}

#[test]
fn the_primary_network_is_undisturbed_and_attachments_reach_the_outside() -> Result<()> {
    let create = |name: &str| secondary::create_with(name, lab::thick_multus::install);
    with_lab("harvester", create, |cluster| {
        let namespace = Namespace::create(cluster, "primary")?;
        let [client, web] = start(&namespace, [("client", "n1", json!({})), ("web", "n2", json!({}))])?;
        let vips = service(cluster, &namespace, "web", json!({}))?;
        super::install_stand_ins(cluster, "harvester")?;
        let flow = secondary::primary_flow(cluster, &client, &web)?;

        super::migrate(cluster, json!({}), &["--apply"])?;
        let raft = cluster.in_central(&[
            "ovs-appctl",
            "-t",
            "/var/run/ovn/ovnnb_db.ctl",
            "cluster/status",
            "OVN_Northbound",
        ])?;
        ensure!(raft.contains("Role: leader"), "{raft}");
        reachable(cluster, &client.source(), &vips, 80)?;
        attachments_reach_the_outside(cluster)?;
        super::weir(cluster, &["--rollback"])?;

        let loss = flow.end()?;
        say(format!("the primary network: {loss}"));
        ensure!(loss.lost == 0, "{loss}");
        let [late] = start(&namespace, [("late", "n1", json!({}))])?;
        reachable(cluster, &late.source(), &web.addresses, PORT)
    })
}
