//! Services whose endpoints change under a flow, or differ by node.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers::{eventually, policy, service};
use e2e::sockets::Stream;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::{Value, json};

use super::{PORT, Pod, Undo, create, kubectl, start};

const PODS: [(&str, &str, &str); 3] =
    [("client", "n2", "ovn-default"), ("web-1", "n1", "ovn-default"), ("web-2", "n2", "ovn-default")];

#[apply(cluster_test)]
fn a_udp_flow_stays_on_a_draining_backend_and_leaves_a_removed_one(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "draining")?;
    let [client, first, second] = start(cluster, &namespace, PODS)?;
    let families = cluster.lab.plan.family.select(true, false);
    for (name, affinity) in [("plain", "None"), ("sticky", "ClientIP")] {
        let ports = json!([{ "port": PORT, "protocol": "UDP" }]);
        let vips =
            service(cluster, &namespace, name, json!({ "sessionAffinity": affinity, "ports": ports }))?;
        let endpoints = |pods: &[(&Pod, bool)]| {
            let slices = families.iter().map(|v4| {
                let endpoints = pods.iter().map(|(pod, ready)| {
                    json!({ "addresses": [pod.ip(*v4)], "conditions": { "ready": ready, "serving": true, "terminating": !ready } })
                });
                let labels = json!({ "kubernetes.io/service-name": name });
                json!({
                    "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                    "metadata": { "name": format!("{name}-{v4}"), "namespace": "draining", "labels": labels },
                    "addressType": if *v4 { "IPv4" } else { "IPv6" }, "ports": ports,
                    "endpoints": endpoints.collect::<Value>(),
                })
            });
            namespace.apply(&slices.collect::<Vec<_>>()).and_then(|()| cluster.settle_flows())
        };
        let open = || vips.iter().map(|vip| client.host.stream((*vip, PORT))).collect::<Result<Vec<_>>>();
        endpoints(&[(&first, true)])?;
        let flows = open()?;
        flows.iter().try_for_each(|flow| flow.expect(Some("web-1")))?;
        endpoints(&[(&first, false), (&second, true)])?;
        open()?.iter().try_for_each(|flow| flow.expect(Some("web-2")))?;
        // More than the answers that may still be queued.
        (0..5).flat_map(|_| &flows).try_for_each(|flow| flow.expect(Some("web-1")))?;
        endpoints(&[(&second, true)])?;
        flows.iter().try_for_each(|flow| flow.expect(Some("web-2")))?;
    }
    let report = client.trace(cluster, &format!("draining/web-2 udp {PORT}"))?;
    ensure!(report["verdict"] == "delivered" && !report["hops"].to_string().contains("Service"), "{report}");
    Ok(())
}

#[apply(cluster_test)]
fn traffic_distribution_prefers_close_backends(cluster: &Cluster) -> Result<()> {
    let _zones = Undo(cluster, "label nodes --all topology.kubernetes.io/zone-");
    for node in ["n1", "n2"] {
        kubectl(cluster, &format!("label node {node} topology.kubernetes.io/zone=of-{node}"))?;
    }
    let namespace = Namespace::create(cluster, "close")?;
    let [client, first, _] = start(cluster, &namespace, PODS)?;
    for (distribution, app, closest) in [
        ("PreferClose", "web", "web-2"),
        ("PreferClose", "none", "web-1"),
        ("PreferSameNode", "web", "web-2"),
    ] {
        kubectl(cluster, &format!("-n close label --overwrite pod web-2 app={app}"))?;
        let spec = json!({ "trafficDistribution": distribution, "ports": [{ "port": PORT }] });
        for vip in service(cluster, &namespace, "web", spec)? {
            for (from, backend) in [(&client, closest), (&first, "web-1")] {
                eventually(&format!("only {backend} to answer"), || {
                    let answers = (0..24).map(|_| from.host.ask((vip, PORT))).collect::<Result<Vec<_>>>()?;
                    ensure!(answers.iter().all(|answer| answer.starts_with(backend)), "{answers:?}");
                    Ok(())
                })?;
            }
        }
        let summary = client.trace(cluster, "svc/close/web")?["summary"].to_string();
        ensure!(summary.contains(&format!("delivered to Pod close/{closest}")), "{summary}");
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_service_or_rule_spares_the_flows_of_another_vpc(cluster: &Cluster) -> Result<()> {
    let _vpc = create(cluster, "Vpc", "victim-vpc", json!({}))?.ready()?;
    let subnet = json!({ "vpc": "victim-vpc", "cidrBlock": "10.206.3.0/24" });
    let _subnet = create(cluster, "Subnet", "victim", subnet)?.ready()?;
    let (victim, intruder) = (Namespace::create(cluster, "victim")?, Namespace::create(cluster, "intruder")?);
    let [client, server] = start(cluster, &victim, [("client", "n2", "victim"), ("server", "n1", "victim")])?;
    let [witness, backend] =
        start(cluster, &intruder, [("witness", "n2", "ovn-default"), ("backend", "n1", "ovn-default")])?;
    // From now on, a reply reaches the client only through its conntrack entry.
    policy(&victim, "client", json!({}))?;
    let (pod, backend, vip) = (server.ip(true), backend.ip(true), "10.96.0.250".parse()?);
    let ports = json!([{ "name": "udp", "port": PORT, "protocol": "UDP" }]);
    let rule = |name: &str, vip: IpAddr, endpoint: IpAddr| {
        let spec = json!({ "vip": vip, "namespace": name, "endpoints": [endpoint], "ports": ports });
        create(cluster, "SwitchLBRule", name, spec)?.ready()
    };
    let _rule = rule("victim", vip, pod)?;
    cluster.settle_flows()?;

    // The intruder's changes do move the flow of its own witness, which shows when the daemon has acted.
    let spares = |address: IpAddr, changes: &dyn Fn(&Stream) -> Result<()>| {
        let entries = || -> Result<usize> {
            let table =
                cluster.in_switch(&cluster.lab.node("n2")?, &["ovs-appctl", "dpctl/dump-conntrack"])?;
            Ok(table.matches(&format!("udp,orig=(src={},dst={address},", client.ip(true))).count())
        };
        let (flow, moved) = (client.host.stream((address, PORT))?, witness.host.stream((address, PORT))?);
        moved.expect(None)?;
        flow.expect(Some("server"))?;
        let before = entries()?;
        changes(&moved)?;
        let after = entries()?;
        ensure!(before > 0 && after >= before, "the flow to {address} had {before} entries and has {after}");
        flow.expect(Some("server"))
    };
    spares(pod, &|moved| {
        let _rule = rule("intruder", pod, backend)?;
        moved.expect(Some("backend"))
    })?;
    spares(vip, &|moved| {
        let labels = json!({ "kubernetes.io/service-name": "twin" });
        let metadata = json!({ "name": "twin", "namespace": "intruder", "labels": labels });
        let spec = json!({ "clusterIP": vip, "ports": ports });
        intruder
            .apply(&[json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })])?;
        for (endpoint, answer) in [(backend, Some("backend")), (pod, None), (backend, Some("backend"))] {
            intruder.apply(&[json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
                "addressType": "IPv4", "ports": ports, "endpoints": [{ "addresses": [endpoint] }],
            })])?;
            cluster.settle_flows()?;
            moved.expect(answer)?;
        }
        Ok(())
    })
}
