//! An underlay subnet beside the other hosts of its VLAN.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::shell_pod;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::Source;
use lab::vlan::Vlan;
use serde_json::json;

use super::{PORT, create, has_event, kubectl, lan, patch, start, uplink};

#[apply(cluster_test)]
fn acls_addresses_and_routes(cluster: &Cluster) -> Result<()> {
    let _uplink = uplink(cluster)?;
    let mut spec = lan(true);
    spec["u2oInterconnectionIP"] = json!("192.0.2.50,2001:db8:100::50");
    let _subnet = create(cluster, "Subnet", "lan", spec)?;
    let router =
        kubectl(cluster, "wait subnet/lan --for=condition=Ready -o jsonpath={.status.u2oInterconnectionIP}")?;
    ensure!(router.starts_with("192.0.2.50"), "the Subnet was ready with the address {router:?}");
    let all = json!([{ "policy": "allow", "priority": 1, "ipVersion": "ipv4", "remoteType": "address", "remoteAddress": "0.0.0.0/0" }]);
    let _group =
        create(cluster, "SecurityGroup", "open", json!({ "ingressRules": all, "egressRules": all }))?;
    let namespace = Namespace::create(cluster, "lan")?;
    let pods = [
        ("client", "n1", "lan"),
        ("near", "n1", "lan"),
        ("far", "n2", "lan"),
        ("overlay", "n2", "ovn-default"),
    ];
    let [client, near, far, overlay] = start(cluster, &namespace, pods)?;
    let (host, address) = (Host::lab(cluster, "vlan100")?.serving(&[PORT])?, Vlan::V100.host(true));

    // The manual's return route.
    let route = |verb| {
        Source::Gateway.shell(&cluster.lab, &format!("ip route {verb} {} via 192.0.2.50", overlay.ip(true)))
    };
    route("add")?;
    let reached = overlay.host.expect((address, PORT), Some(&format!("vlan100 {}", overlay.ip(true))));
    route("delete").and(reached)?;

    let taken = json!({ crds::keys::LOGICAL_SWITCH: "lan", crds::keys::IP_ADDRESS: address });
    namespace.apply(&[shell_pod(&namespace, "duplicate", "n1", &taken)])?;
    has_event(cluster, "duplicate", "has already been used by host with MAC")?;
    kubectl(cluster, "-n lan delete pod duplicate")?;

    let acl = json!({ "action": "drop", "direction": "from-lport", "priority": 1500, "match": "ip4.dst == 192.0.2.0/24" });
    patch(cluster, "subnet/lan", json!({ "u2oInterconnection": false, "acls": [acl] }))?;
    for (groups, verdict) in [("=open", "delivered"), ("-", "dropped")] {
        kubectl(
            cluster,
            &format!("-n lan annotate pods client near far ovn.kubernetes.io/security_groups{groups}"),
        )?;
        cluster.settle_flows()?;
        for pod in [&near, &far] {
            client.host.expect((pod.ip(true), PORT), (verdict == "delivered").then_some(&pod.host.name))?;
            ensure!(host.ask((pod.ip(true), PORT)).is_err(), "the ACL does not apply to the VLAN's host");
            let report = client.trace(cluster, &format!("{} tcp {PORT}", pod.path()))?;
            ensure!(report["verdict"] == verdict, "{report}");
        }
    }
    let left = kubectl(
        cluster,
        "get subnet/lan -o jsonpath={.spec.u2oInterconnectionIP}/{.status.u2oInterconnectionIP}",
    )?;
    ensure!(left == format!("{router}/"), "only the spec keeps the router's address: {left}");
    Ok(())
}
