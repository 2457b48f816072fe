//! What a VPC's tenants use, through the whole pipeline. Each topic has a module; this one has their
//! common cluster, and checks all kinds together in every order.

mod backups;
mod bgp;
mod egress_ips;
mod gateway_options;
mod gateways;
mod lb_rules;
mod load_balancers;
mod nat;
mod own_networks;
mod pool_per_family;
mod security_groups;
mod settings;
mod shared_addresses;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::external::label;
use super::networks::{add, all_rows, status, subnet, two_nodes, vpc};
use super::{cluster, restart, restricted_labels};
use crate::compile::tests::fake::Families;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::io::Input;
use crate::model::resource::Resource;
use crate::pipeline::Core;
use crate::tests::sim::api::decode;
use crate::tests::sim::{Bench, Rng};

fn system(kind: Kind, name: &str) -> ObjectRef {
    ObjectRef::namespaced(kind, "kube-system", name)
}

/// Vpc `blue` with Subnet `inside` (10.50.0.0/24), on the external Subnet `wan` (172.18.0.0/24).
fn network() -> Vec<(ObjectRef, Value)> {
    let config = json!({ "type": "kube-ovn" }).to_string();
    let router = json!({ "externalSubnet": "wan", "type": "lrp", "v4Ip": "172.18.0.10", "macAddress": "02:00:00:00:00:c0" });
    vec![
        (cluster(Kind::ProviderNetwork, "net1"), json!({ "defaultInterface": "eth1" })),
        (cluster(Kind::Vlan, "v-7"), json!({ "id": 7, "provider": "net1" })),
        (
            subnet("wan"),
            json!({ "cidrBlock": "172.18.0.0/24", "vlan": "v-7", "provider": "wan.kube-system.ovn" }),
        ),
        (system(Kind::Nad, "wan"), json!({ "config": config })),
        (cluster(Kind::OvnEip, "blue-wan"), router),
        (vpc("blue"), json!({ "extraExternalSubnets": ["wan"] })),
        (subnet("inside"), json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24" })),
    ]
}

fn empty() -> Bench {
    let mut bench = two_nodes();
    bench.add_namespace("kube-system");
    label(&mut bench, &["n-1", "n-2"]);
    bench
}

fn tenant() -> Bench {
    let mut bench = empty();
    for (object, spec) in network() {
        add(&mut bench, &object, spec);
    }
    bench
}

/// Creates a cluster-scoped object that is younger than all others.
fn create(bench: &mut Bench, kind: Kind, name: &str, spec: Value) -> ObjectRef {
    bench.pass(1_000);
    add(bench, &cluster(kind, name), spec);
    cluster(kind, name)
}

fn change(bench: &mut Bench, object: &ObjectRef, spec: Value) {
    super::edit(bench, object, json!({ "spec": spec }));
}

fn delete(bench: &mut Bench, object: &ObjectRef) {
    bench.api.delete(object, 0);
    bench.settle();
}

/// A pod in Subnet `inside` with this last byte of its address.
fn add_pod(bench: &mut Bench, name: &str, host: u8, mut annotations: Value) {
    annotations["ovn.kubernetes.io/logical_switch"] = "inside".into();
    annotations["ovn.kubernetes.io/ip_address"] = format!("10.50.0.{host}").into();
    bench.add_pod_with(name, "n-1", annotations);
    bench.settle();
}

#[track_caller]
fn assert_ready(bench: &Bench, object: &ObjectRef) {
    assert_eq!(status(bench, object, "Ready"), "True ReconcileSuccess ", "{object}");
}

#[track_caller]
fn assert_problem(bench: &Bench, object: &ObjectRef, reason: &str, words: &str) {
    let text = status(bench, object, "Ready");
    assert!(text.starts_with(&format!("False {reason} ")) && text.contains(words), "{object}: {text}");
}

/// The text columns of a table's rows, sorted.
fn columns(bench: &Bench, table: &str, columns: &[&str]) -> Vec<String> {
    let text = |row: &ovsdb::Row, column: &str| match (row.i64(column), row.str(column), row.get(column)) {
        (Some(number), ..) => number.to_string(),
        (_, Some(text), _) => text.to_owned(),
        (.., Some(value)) => {
            let pairs = value.map_strings().map(|(key, value)| format!("{key}={value}"));
            value.set_strings().map(str::to_owned).chain(pairs).collect::<Vec<_>>().join(",")
        }
        _ => String::new(),
    };
    let line = |row: &std::sync::Arc<ovsdb::Row>| {
        columns.iter().map(|column| text(row, column)).collect::<Vec<_>>().join(" ")
    };
    let mut lines: Vec<String> =
        bench.rows(table).iter().map(|row| line(row).trim_end().to_owned()).collect();
    lines.sort();
    lines
}

/// A restart writes nothing, and the incremental state equals a full recompute.
#[track_caller]
fn assert_quiet(bench: &mut Bench) {
    bench.pass(10_000);
    bench.verify();
    let (rows, writes) = (all_rows(bench), bench.api.writes.len());
    restart(bench, Families::V4);
    bench.pass(10_000);
    assert_eq!(bench.api.writes[writes..], [""; 0]);
    assert_eq!(all_rows(bench), rows);
}

/// One object of each kind.
fn everything() -> Vec<(ObjectRef, Value)> {
    let ports = json!([{ "port": 80, "targetPort": 8080 }]);
    let inside = |more: Value| {
        let mut spec = json!({ "ovnEip": "e", "vpc": "blue", "v4Ip": "10.50.0.5" });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        spec
    };
    let rules = [
        (Kind::SecurityGroup, json!({ "allowSameGroupTraffic": true })),
        (
            Kind::OvnEip,
            json!({ "externalSubnet": "wan", "v4Ip": "172.18.0.20", "macAddress": "02:00:00:00:00:c1" }),
        ),
        (Kind::OvnFip, inside(json!({}))),
        (Kind::OvnSnatRule, json!({ "ovnEip": "e", "vpcSubnet": "inside" })),
        (Kind::OvnDnatRule, inside(json!({ "externalPort": "22", "internalPort": "2222" }))),
        (
            Kind::RouterLbRule,
            json!({ "ovnEip": "e", "vpc": "blue", "namespace": "web", "endpoints": ["10.50.0.5"], "ports": ports }),
        ),
        (
            Kind::VpcNatGateway,
            json!({ "vpc": "blue", "subnet": "inside", "lanIp": "10.50.0.254", "externalSubnets": ["wan"] }),
        ),
        (
            Kind::QosPolicy,
            json!({ "bindingType": "EIP", "bandwidthLimitRules": [{ "name": "a", "direction": "egress", "rateMax": "1" }] }),
        ),
        (
            Kind::IptablesEip,
            json!({ "natGwDp": "e", "externalSubnet": "wan", "v4ip": "172.18.0.30", "qosPolicy": "e" }),
        ),
        (Kind::IptablesFipRule, json!({ "eip": "e", "internalIp": "10.50.0.6" })),
        (Kind::IptablesSnatRule, json!({ "eip": "e", "internalCIDR": "10.50.0.0/24" })),
    ];
    let egress = json!({ "vpc": "blue", "internalSubnet": "inside", "externalSubnet": "wan", "policies": [{ "subnets": ["inside"] }] });
    let rules = rules.into_iter().map(|(kind, spec)| (cluster(kind, "e"), spec));
    network()
        .into_iter()
        .chain(rules)
        .chain([(ObjectRef::namespaced(Kind::VpcEgressGateway, "web", "e"), egress)])
        .collect()
}

#[test]
fn every_order_of_creation_and_deletion_ends_in_the_same_state() {
    let mut first = None;
    for seed in 0..4 {
        let (mut bench, mut rng, mut objects) = (empty(), Rng::new(seed), everything());
        let before = all_rows(&bench);
        let mut shuffle =
            |objects: &mut Vec<_>| (1..objects.len()).for_each(|at| objects.swap(at, rng.below(at + 1)));
        shuffle(&mut objects);
        // Otherwise the Vpc would create the router's OvnEip itself, with another address.
        objects.sort_by_key(|(object, _)| &*object.name != "blue-wan");
        for (object, spec) in &objects {
            add(&mut bench, object, spec.clone());
        }
        assert_quiet(&mut bench);
        // ACLs that differ only in their tier are listed in any order.
        let mut rows: Vec<String> = all_rows(&bench).lines().map(str::to_owned).collect();
        rows.sort();
        let conditions = everything().into_iter().map(|(object, _)| status(&bench, &object, "Ready"));
        let state = (rows, conditions.collect::<Vec<_>>(), gateways::config(&bench, "vpc-nat-gw-e"));
        assert_eq!(first.get_or_insert_with(|| state.clone()), &state, "seed {seed}");

        shuffle(&mut objects);
        for (index, (object, _)) in objects.iter().enumerate() {
            // Some are deleted while no controller runs.
            bench.processes.iter_mut().for_each(|process| process.paused |= index % 5 == 0);
            bench.api.delete(object, 0);
            if index % 5 == 0 {
                restart(&mut bench, Families::V4);
            }
            bench.settle();
        }
        bench.pass(10_000);
        bench.verify();
        assert_eq!(all_rows(&bench), before, "seed {seed}");
        let kinds = [Kind::Service, Kind::ConfigMap, Kind::StatefulSet, Kind::Deployment, Kind::Vip];
        let left =
            objects.iter().map(|(object, _)| object.clone()).filter(|object| bench.api.get(object).is_some());
        assert_eq!(
            left.chain(kinds.into_iter().flat_map(|kind| bench.api.names(kind))).collect::<Vec<_>>(),
            [],
            "seed {seed}"
        );
        assert_eq!(bench.core().counters().leases, 2, "only the nodes have addresses");
    }
}

#[test]
fn statuses_fit_their_schemas() {
    let mut bench = empty();
    for (object, spec) in everything() {
        add(&mut bench, &object, spec);
    }
    for (object, _) in everything().into_iter().filter(|(object, _)| object.kind.is_custom()) {
        let kind = crate::model::resource::Resource::of(object.kind).name;
        assert_eq!(super::schema::problems(kind, bench.api.get(&object).unwrap()), [""; 0], "{object}");
    }
}

#[test]
fn a_controller_that_cannot_list_a_kind_removes_nothing() {
    let mut bench = empty();
    bench.verify_every = 1000;
    for (object, spec) in everything() {
        add(&mut bench, &object, spec);
    }
    add_pod(&mut bench, "a", 5, json!({ "ovn.kubernetes.io/security_groups": "e" }));
    let state = |bench: &Bench| {
        let mut lines: BTreeSet<String> = all_rows(bench).lines().map(str::to_owned).collect();
        lines.extend(
            Kind::NEEDED.iter().flat_map(|kind| bench.api.names(*kind)).map(|object| object.to_string()),
        );
        lines.insert(gateways::config(bench, "vpc-nat-gw-e").to_string());
        lines
    };
    let (before, mut lost) = (state(&bench), Vec::new());
    let optional = |kind: &&Kind| kind.holds_state() && Resource::of(**kind).means_absent(403);
    for kind in Kind::NEEDED.iter().filter(optional) {
        bench.processes.iter_mut().for_each(|process| process.paused = true);
        let process = bench.start_with(Core::new(super::config(Families::V4)));
        bench.processes[process].lagging.insert(*kind);
        bench.input(process, Input::Unreadable(*kind));
        bench.elect(process);
        bench.run_without_timers();
        assert!(bench.processes[process].core.ready() && bench.processes[process].core.leading(), "{kind:?}");
        lost.extend(before.difference(&state(&bench)).map(|line| format!("{kind:?}: {line}")));
        bench.processes[process].lagging.clear();
        bench.settle();
    }
    assert!(lost.is_empty(), "{lost:#?}");
}

#[test]
fn the_webhook_allows_each_kind_when_it_is_created_and_deleted_in_order() {
    let mut bench = empty();
    let decoded =
        |bench: &Bench, object: &ObjectRef| decode(object.kind, &bench.api.get(object).unwrap().to_string());
    // One EIP cannot serve all of these rules.
    let kept = |object: &ObjectRef| ![Kind::OvnFip, Kind::IptablesFipRule].contains(&object.kind);
    let objects = Vec::from_iter(everything().into_iter().filter(|(object, _)| kept(object)));
    for (object, spec) in &objects {
        bench.pass(1_000);
        bench.api.create(object, json!({ "spec": spec })).unwrap();
        assert_eq!(bench.core().review(None, Some(&decoded(&bench, object))).refusals, [""; 0], "{object}");
        bench.settle();
    }
    // The router's OvnEip goes with its Vpc.
    for (object, _) in objects.iter().rev().filter(|(object, _)| &*object.name != "blue-wan") {
        let stored = decoded(&bench, object);
        for (old, new) in [(None, Some(&stored)), (Some(&stored), None)] {
            assert_eq!(bench.core().review(old, new).refusals, [""; 0], "{object}");
        }
        delete(&mut bench, object);
    }
}
