//! Random changes of Subnets, Vpcs, Nodes and Namespaces, with few names and CIDRs so that they often conflict.

use std::sync::Arc;

use crds::net;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::World;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::decode::Decoder;
use crate::model::verify::Differences;
use crate::tests::sim::config;

const SUBNETS: &[&str] = &["a", "a-b", "b", "c", "node-a"];
const VPCS: &[&str] = &["x", "y", "b-x"];
const CIDRS: &[&str] = &["10.70.0.0/16", "10.70.1.0/24", "10.70.2.0/24", "10.71.0.0/24"];
const NAMESPACES: &[&str] = &["red", "blue"];

fn some_of(names: &'static [&'static str]) -> impl Strategy<Value = Vec<&'static str>> {
    proptest::sample::subsequence(names, 0..=2)
}

/// An object's kind, name and body, and whether it is deleted instead.
fn change() -> impl Strategy<Value = ((Kind, &'static str, Value), bool)> {
    let vpc = prop_oneof![Just(""), select(VPCS)];
    let subnet = (select(SUBNETS), vpc, select(CIDRS), some_of(NAMESPACES), any::<bool>()).prop_map(
        |(name, vpc, cidr, namespaces, selects)| {
            let selectors = Vec::from_iter(selects.then(|| json!({"matchLabels": {"team": "a"}})));
            let spec = json!({
                "vpc": vpc, "cidrBlock": cidr, "namespaces": namespaces, "namespaceSelectors": selectors, "private": selects,
            });
            (Kind::Subnet, name, json!({ "spec": spec }))
        },
    );
    let vpc = (select(VPCS), some_of(VPCS), some_of(NAMESPACES), select(SUBNETS), any::<bool>()).prop_map(
        |(name, peers, namespaces, default, external)| {
            let peers = peers.iter().filter(|peer| **peer != name).enumerate();
            let peers = peers
                .map(|(at, peer)| json!({"remoteVpc": peer, "localConnectIP": format!("169.254.{at}.1/30")}));
            let spec = json!({
                "vpcPeerings": Vec::from_iter(peers), "namespaces": namespaces, "defaultSubnet": default,
                "enableExternal": external,
            });
            (Kind::Vpc, name, json!({ "spec": spec }))
        },
    );
    let names = select(&["c", "b-c", "b.c", "a-c"][..]);
    let node = (names, select(&["10.70.1.9", "192.0.2.1"][..]), select(&["True", "False"][..]), any::<bool>()).prop_map(
        |(name, ip, ready, gateway)| {
            let status = json!({
                "addresses": [{"type": "InternalIP", "address": ip}], "conditions": [{"type": "Ready", "status": ready}],
            });
            let labels = json!({crds::keys::EXTERNAL_GW_LABEL: gateway.to_string()});
            (Kind::Node, name, json!({"metadata": {"labels": labels}, "status": status}))
        },
    );
    let labels = select(vec![json!({"team": "a"}), json!({"ovn.kubernetes.io/isolation": "restricted"})]);
    let namespace = (select(NAMESPACES), labels)
        .prop_map(|(name, labels)| (Kind::Namespace, name, json!({"metadata": {"labels": labels}})));
    (prop_oneof![4 => subnet, 3 => vpc, 2 => node, 1 => namespace], prop::bool::weighted(0.15))
}

/// Compares all pairs of subnets, without the world's indexes.
fn check_overlaps(world: &World) {
    let served = world.subnet_views.iter().filter(|(_, view)| view.invalid.is_none());
    let served: Vec<_> = served
        .map(|(name, view)| (name, &view.spec.vpc, net::parse_dual_cidrs(&view.spec.cidr_block).unwrap()))
        .collect();
    for (name, vpc, nets) in &served {
        for (other, its_vpc, _) in served.iter().filter(|(other, _, its)| other != name && its.overlaps(nets))
        {
            assert_ne!(vpc, its_vpc, "{name} and {other} overlap");
            let alone = |vpc: &str| world.vpc(vpc).is_some_and(|vpc| vpc.spec.vpc_peerings.is_empty());
            if alone(vpc) {
                assert!(
                    world.stores().domain(name).is_some_and(|domain| domain.overlaps),
                    "{name} and {other}"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_change_leaves_what_a_full_recompute_gives(changes in prop::collection::vec(change(), 40)) {
        let mut world = World::new(Arc::new(config()));
        Kind::NEEDED.iter().copied().for_each(|kind| world.replace_all(0, kind, Vec::new()));
        world.restore_leases(&[]);
        let default = ((Kind::Vpc, "ovn-cluster", json!({"spec": {}})), false);
        for ((kind, name, mut body), delete) in [default].into_iter().chain(changes) {
            (body["metadata"]["name"], body["metadata"]["uid"]) = (name.into(), name.into());
            if delete {
                world.delete(&ObjectRef::cluster(kind, name));
            } else {
                world.insert(0, Decoder::new(kind).decode(&body.to_string()).unwrap());
            }
            let mut found = Differences::default();
            world.verify(0, &mut found);
            prop_assert_eq!(found.first, Vec::<String>::new());
            check_overlaps(&world);
        }
    }
}
