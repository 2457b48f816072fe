//! Source routes, policy routes and peerings, traced through a real ovn-northd.

use rstest::rstest;
use serde_json::json;

use crate::networks::{cluster, goes, node, pod, router_pod, stop};
use crate::rig::ovn::{Ovn, packet};

const OUTSIDE: &str = "198.51.100.7";

#[rstest]
#[tokio::test(flavor = "multi_thread")]
async fn real_source_routes_hide_no_subnet_or_route(
    #[values(false, true)] default_route: bool,
    #[values("", "ecmp_symmetric_reply")] ecmp: &str,
) {
    let mut routes = vec![
        json!({ "policy": "policySrc", "cidr": "10.80.1.0/24", "nextHopIP": "10.81.0.251", "ecmpMode": ecmp }),
        json!({ "policy": "policySrc", "cidr": "10.80.1.6", "nextHopIP": "10.81.0.252" }),
        json!({ "cidr": "172.16.0.0/12", "nextHopIP": "10.81.0.253" }),
    ];
    routes.extend(default_route.then(|| json!({ "cidr": "0.0.0.0/0", "nextHopIP": "10.81.0.253" })));
    let policies = json!([{ "priority": 2, "match": "ip4.dst == 198.51.100.66", "action": "drop" }]);
    let vpcs = [("red", json!({ "staticRoutes": routes, "policyRoutes": policies }))];
    let subnets = [
        ("small", json!({ "vpc": "red", "cidrBlock": "10.80.1.0/24" })),
        ("large", json!({ "vpc": "red", "cidrBlock": "10.81.0.0/16" })),
    ];
    let (rig, controller) = cluster(&vpcs, &subnets).await;
    let small = pod(&rig, "small", "n-1", "small", "10.80.1.5").await;
    let special = pod(&rig, "special", "n-1", "small", "10.80.1.6").await;
    let large = pod(&rig, "large", "n-1", "large", "10.81.0.5").await;
    let mut hops = Vec::new();
    for last in 251..=253 {
        hops.push(router_pod(&rig, &format!("hop-{last}"), "n-2", "large", &format!("10.81.0.{last}")).await);
    }
    controller.quiet().await;
    let ovn = Ovn::start(&rig.database);
    ovn.sync();
    let gateway = ovn.router_mac("red-small");
    for (from, hop) in [(&small, &hops[0]), (&special, &hops[1])] {
        goes(&ovn, "small", &packet(from, &gateway, OUTSIDE), Some(hop));
        goes(&ovn, "small", &packet(from, &gateway, "10.81.0.5"), Some(&large));
        goes(&ovn, "small", &packet(from, &gateway, "172.16.0.1"), Some(&hops[2]));
        goes(&ovn, "small", &packet(from, &gateway, "198.51.100.66"), None);
    }
    let gateway = ovn.router_mac("red-large");
    goes(&ovn, "large", &packet(&large, &gateway, "10.80.1.5"), Some(&small));
    goes(&ovn, "large", &packet(&large, &gateway, OUTSIDE), default_route.then_some(&hops[2]));
    drop(ovn);
    stop(controller).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn real_reroute_needs_no_static_route_and_the_default_vpc_peers() {
    let side = |remote: &str, own: &str, cidr: &str, hop: &str| {
        json!({
            "vpcPeerings": [{ "remoteVpc": remote, "localConnectIP": own }],
            "staticRoutes": [{ "cidr": cidr, "nextHopIP": hop }],
        })
    };
    let mut far = side("ovn-cluster", "169.254.0.2/30", "10.60.0.0/16", "169.254.0.1");
    let matching = format!("ip4.dst == {OUTSIDE}");
    far["policyRoutes"] =
        json!([{ "priority": 10, "match": matching, "action": "reroute", "nextHopIP": "10.81.0.254" }]);
    let vpcs = [("ovn-cluster", side("far", "169.254.0.1/30", "10.81.0.0/16", "169.254.0.2")), ("far", far)];
    let subnets = [
        ("near", json!({ "cidrBlock": "10.60.0.0/16" })),
        ("far-1", json!({ "vpc": "far", "cidrBlock": "10.81.0.0/16" })),
    ];
    let (rig, controller) = cluster(&vpcs, &subnets).await;
    let near = pod(&rig, "near", "n-1", "near", "10.60.0.5").await;
    let far = pod(&rig, "far", "n-2", "far-1", "10.81.0.5").await;
    let hop = router_pod(&rig, "hop", "n-2", "far-1", "10.81.0.254").await;
    controller.quiet().await;
    let ovn = Ovn::start(&rig.database);
    ovn.sync();
    let (here, there) = (ovn.router_mac("ovn-cluster-near"), ovn.router_mac("far-far-1"));
    goes(&ovn, "near", &packet(&near, &here, "10.81.0.5"), Some(&far));
    goes(&ovn, "near", &packet(&near, &here, OUTSIDE), Some(&node(&rig, "n-1")));
    goes(&ovn, "far-1", &packet(&far, &there, "10.60.0.5"), Some(&near));
    goes(&ovn, "far-1", &packet(&far, &there, OUTSIDE), Some(&hop));
    goes(&ovn, "far-1", &packet(&far, &there, "198.51.100.8"), None);
    drop(ovn);
    stop(controller).await;
}
