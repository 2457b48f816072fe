//! Routes of the node and sets of the gateway follow every kind of Subnet, and the node's own gateway.

use serde_json::json;

use crate::support::process::{TestNode, until};

/// A Subnet of the default VPC with some fields of its own.
pub(crate) fn subnet(name: &str, cidr: &str, fields: &serde_json::Value) -> serde_json::Value {
    let mut spec = json!({
        "cidrBlock": cidr, "natOutgoing": true, "gatewayType": "distributed", "provider": "ovn", "vpc": "ovn-cluster",
    });
    for (key, value) in fields.as_object().unwrap() {
        spec[key] = value.clone();
    }
    json!({
        "metadata": {"name": name, "uid": format!("uid-{name}")},
        "spec": spec,
        "status": {"conditions": [{"type": "Validated", "status": "True"}]},
    })
}

/// The IPv4 routes to pods with their gateways.
pub(crate) async fn routes(machine: &TestNode) -> Vec<String> {
    let ovn0 = machine.host.netlink.require_link("ovn0").await.unwrap().index;
    let all = machine.host.netlink.routes().await.unwrap();
    let mut shown: Vec<String> = all
        .iter()
        .filter(|route| route.link == Some(ovn0) && route.gateway.is_some_and(|ip| ip.is_ipv4()))
        .map(|route| format!("{} {}", route.destination, route.gateway.unwrap()))
        .collect();
    shown.sort();
    shown
}

/// The routes to the prefixes with these second numbers.
pub(crate) fn via(gateway: &str, numbers: &[u8]) -> Vec<String> {
    numbers.iter().map(|number| format!("10.{number}.0.0/16 {gateway}")).collect()
}

/// The set of pods' prefixes.
fn sets(machine: &TestNode) -> String {
    let save = || std::process::Command::new("ipset").args(["save", "ovn40subnets"]).output().unwrap().stdout;
    String::from_utf8(machine.namespace.run(save).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_follow_every_kind_of_subnet_and_the_nodes_gateway() {
    let machine = TestNode::boot().await;
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    for (name, cidr, fields) in [
        ("central", "10.20.0.0/16", json!({"gatewayType": "centralized", "gatewayNode": "n2"})),
        ("second", "10.21.0.0/16", json!({"provider": "net.web.ovn"})),
        ("custom", "10.22.0.0/16", json!({"vpc": "tenant"})),
        ("vlan", "10.23.0.0/16", json!({"vlan": "vlan10"})),
        (
            "connected",
            "10.24.0.0/16",
            json!({"vlan": "vlan10", "u2oInterconnection": true, "enableLb": false}),
        ),
        ("logical", "10.25.0.0/16", json!({"vlan": "vlan10", "logicalGateway": true})),
        ("ipam", "10.26.0.0/16", json!({"provider": "macvlan.web", "vpc": ""})),
    ] {
        machine.api.put("subnets", subnet(name, cidr, &fields));
    }
    let mut refused = subnet("refused", "10.27.0.0/16", &json!({}));
    refused["status"]["conditions"][0]["status"] = json!("False");
    machine.api.put("subnets", refused);
    let routes = async || routes(&machine).await;
    let wanted = via("100.64.0.1", &[16, 20, 21, 24, 25]);
    until(&machine, "the routes", async || routes().await == wanted).await;
    let sets = || sets(&machine);
    until(&machine, "the set", async || sets().contains("10.25.0.0/16")).await;
    let set = sets();
    for (number, overlay) in
        [(16, true), (20, true), (21, true), (22, false), (23, false), (24, false), (26, false)]
    {
        assert_eq!(set.contains(&format!("10.{number}.0.0/16")), overlay, "{number}: {set}");
    }
    machine.api.delete("subnets", "", "second");
    let wanted = via("100.64.0.1", &[16, 20, 24, 25]);
    until(&machine, "one route less", async || routes().await == wanted).await;
    // A Subnet that became invalid is still served, as is one in use whose spec names another VPC.
    let invalid = json!({"status": {"conditions": [{"type": "Validated", "status": "False"}]}});
    machine.api.edit("subnets", "", "central", &invalid);
    let edit = |name: &str, fields: serde_json::Value| machine.api.edit("subnets", "", name, &fields);
    edit("logical", json!({"status": {"v4usingIPs": 2}}));
    edit("logical", json!({"spec": {"vpc": "tenant"}}));
    edit("logical", invalid.clone());
    edit("central", invalid);
    // Trigger a pass and wait for its effect.
    edit("connected", json!({"spec": {"u2oInterconnection": false}}));
    let wanted = via("100.64.0.1", &[16, 20, 25]);
    until(&machine, "one route less again", async || routes().await == wanted).await;
    assert!(sets().contains("10.25.0.0/16") && sets().contains("10.20.0.0/16"));
    // A restarted daemon relies on the existing routes.
    drop(agent);
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    assert_eq!(routes().await, wanted);
    assert!(sets().contains("10.25.0.0/16"));
    // The last address is free: the Subnet moves.
    edit(
        "logical",
        json!({"status": {"v4usingIPs": 0, "conditions": [{"type": "Validated", "status": "True"}]}}),
    );
    let wanted = via("100.64.0.1", &[16, 20]);
    until(&machine, "the move", async || routes().await == wanted && !sets().contains("10.25.0.0/16")).await;
    // The join subnet's gateway moves: every route follows.
    let mut node = machine.api.get("nodes", "", "n1").unwrap();
    node["metadata"]["annotations"][crds::keys::GATEWAY] = json!("100.64.0.254,fd00:100::fe");
    machine.api.put("nodes", node);
    let wanted = via("100.64.0.254", &[16, 20]);
    until(&machine, "the new gateway", async || routes().await == wanted).await;
    drop(agent);
}

/// When a Subnet's spec names another VPC or provider, its pods keep working whether the daemon saw the edit,
/// restarted before or after the controller pinned it, or never had the route.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subnet_in_use_stays_on_every_node_whatever_its_spec_names() {
    let machine = TestNode::boot().await;
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    let edit = |name: &str, fields: serde_json::Value| machine.api.edit("subnets", "", name, &fields);
    let both = ["vpc", "plugin"];
    for (name, cidr) in both.into_iter().zip(["10.30.0.0/16", "10.31.0.0/16"]) {
        machine.api.put("subnets", subnet(name, cidr, &json!({})));
        edit(name, json!({"status": {"v4usingIPs": 2}}));
    }
    let here = async |numbers: &[u8]| {
        let set = sets(&machine);
        let in_set = numbers.iter().all(|number| set.contains(&format!("10.{number}.0.0/16")));
        in_set && routes(&machine).await == via("100.64.0.1", numbers)
    };
    until(&machine, "the routes", async || here(&[16, 30, 31]).await).await;
    edit("vpc", json!({"spec": {"vpc": "tenant"}}));
    edit("plugin", json!({"spec": {"provider": "vlan.web"}}));
    // Trigger a pass and wait for its effect.
    machine.api.put("subnets", subnet("marker", "10.32.0.0/16", &json!({})));
    until(&machine, "the marker", async || here(&[16, 30, 31, 32]).await).await;
    drop(agent);
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    assert!(here(&[16, 30, 31, 32]).await, "the controller has yet to say so: {:?}", routes(&machine).await);
    drop(agent);
    let kept = json!([{"type": "Validated", "status": "False", "reason": crds::keys::KEPT_IN_DEFAULT_VPC}]);
    for name in both {
        edit(name, json!({"status": {"conditions": kept}}));
    }
    let lose = || {
        for cidr in ["10.30.0.0/16", "10.31.0.0/16"] {
            let lose = move || std::process::Command::new("ip").args(["route", "del", cidr]).status();
            assert!(machine.namespace.run(lose).unwrap().unwrap().success());
        }
    };
    lose();
    let agent = machine.start_daemon();
    until(&machine, "the node has booted", async || here(&[16, 30, 31, 32]).await).await;
    lose();
    until(&machine, "somebody has taken the routes away", async || here(&[16, 30, 31, 32]).await).await;
    // The last address is free.
    let moved = json!({"v4usingIPs": 0, "conditions": [{"type": "Validated", "status": "True"}]});
    for name in both {
        edit(name, json!({"status": moved}));
    }
    let gone = async || here(&[16, 32]).await && !sets(&machine).contains("10.30.0.0/16");
    until(&machine, "they have moved", gone).await;
    drop(agent);
}
