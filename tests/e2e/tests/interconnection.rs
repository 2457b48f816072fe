//! One cluster joins the shared databases, in which the test plays another zone. `lifecycle/` has two real clusters.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::load_balancer::expect_warning;
use e2e::manifest::Manifest;
use e2e::servers::{eventually, reachable, service, start};
use e2e::settings::Values;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::{example, probe};
use lab::software;
use serde_json::json;

/// The rows of a cluster that Kube-OVN has joined, with a route that is no longer announced.
const OF_KUBE_OVN: &str = "nbctl ls-add ts -- set Logical_Switch ts other_config:interconn-ts=ts \
    -- lrp-add ovn-cluster east-ts 02:00:00:00:00:07 169.254.100.7/24 \
    -- set Logical_Router_Port east-ts external_ids:vendor=kube-ovn external_ids:lr=ovn-cluster \
    -- lsp-add ts ts-east -- set Logical_Switch_Port ts-east type=router addresses=router \
    options:router-port=east-ts external_ids:vendor=kube-ovn external_ids:ls=ts \
    -- --id=@r create Logical_Router_Static_Route ip_prefix=10.233.0.0/24 nexthop=169.254.100.1 \
    external_ids:ic-learned-route=x -- add Logical_Router ovn-cluster static_routes @r -- set NB_Global . name=east";

fn expect_output(cluster: &Cluster, line: &str, words: &str, present: bool) -> Result<()> {
    eventually(&format!("`{line}` to print {words:?}: {present}"), || {
        let output = ko(cluster, line)?;
        ensure!(output.contains(words) == present, "{output}");
        Ok(())
    })
}

fn an_export_is_imported(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "exporting")?;
    let [web] = start(&namespace, [("web", "n2", json!({}))])?;
    service(cluster, &namespace, "web", json!({}))?;
    let export = json!({
        "apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ServiceExport",
        "metadata": { "name": "web", "namespace": namespace.name },
    });
    let export = Manifest::apply(cluster, &export.to_string())?;

    let ips =
        eventually("the import", || probe::cluster_ips(&cluster.lab, &namespace.name, "web-clusterset"))?;
    reachable(cluster, &web.source(), &ips, 80)?;

    drop(export);
    cluster.kubectl(&["-n", &namespace.name, "wait", "--for=delete", "serviceimport/web"]).map(drop)
}

#[apply(cluster_test)]
fn a_cluster_takes_over_learns_and_leaves(cluster: &Cluster) -> Result<()> {
    let _definitions = Manifest::apply(cluster, &software::multi_cluster_definitions(&cluster.lab.cache)?)?;
    let values = [
        "interconnection.server.enabled=true",
        "interconnection.server.tls=false",
        "interconnection.globalServices.enabled=true",
    ];
    let _server = Values::set(cluster, &values)?;
    cluster.wait_system("ovn-ic-server", 1)?;
    ko(cluster, OF_KUBE_OVN)?;
    cluster.settle_flows()?;
    let server = probe::node_address(&cluster.lab, &cluster.master()?, true).to_string();
    let text = example::read("interconnection.yaml", cluster.lab.plan.family)?.replace("192.0.2.11", &server);
    let zone =
        Manifest::apply(cluster, &text.replace("n2,n3", "n2").replace("ic-tls: \"true", "ic-tls: \"false"))?;
    let announced = "icsbctl --bare --columns=ip_prefix list Route";
    expect_output(cluster, announced, "10.231.0.1/24", true)?;
    expect_output(cluster, announced, "100.64.", false)?;
    expect_output(cluster, "icsbctl show", "02:00:00:00:00:07 169.254.100.7/24", true)?;
    expect_output(cluster, "nbctl lr-route-list ovn-cluster", "10.233.", false)?;

    let route = |prefix| {
        format!(
            " -- create Route availability_zone=@z transit_switch=ts origin=connected nexthop=169.254.100.1 ip_prefix={prefix}"
        )
    };
    let routes = ["10.232.0.0/24", "10.231.0.0/16"].map(route).concat();
    ko(cluster, &format!("icsbctl --id=@z create Availability_Zone name=west{routes}"))?;
    expect_warning(cluster, SYSTEM, "ovn-ic-config", "10.231.0.0/16 of zone west is not routed")?;
    expect_output(cluster, "nbctl lr-route-list ovn-cluster", "10.232.0.0/24", true)?;
    an_export_is_imported(cluster)?;

    drop(zone);
    expect_output(cluster, "icsbctl show", "east", false)?;
    expect_output(cluster, "nbctl lr-route-list ovn-cluster", "10.232.0.0/24", false)?;
    expect_output(cluster, "nbctl list NB_Global", "weir-ic", false)?;
    expect_output(cluster, "vsctl n2 list Open_vSwitch", "ovn-is-interconn=\"true", false)?;
    cluster.kubectl(&["label", "node", "n2", "ovn.kubernetes.io/ic-gw-"])?;
    ko(cluster, "icsbctl --all destroy Route -- --all destroy Availability_Zone").map(drop)
}
