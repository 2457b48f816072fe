//! Golden tests of the whole pipeline on the simulator, from Kubernetes objects to rows and back.
//!
//! `worked` is the worked example: one node and one pod with the default flags. `database`, `kube_ovn` and
//! `schema` are helpers and fixtures. Each other module covers one topic.

mod admin_policies;
mod adoption;
mod attachments;
mod audit;
mod availability;
mod capacity;
mod captures;
mod collisions;
mod database;
mod defects;
mod eips;
mod events;
mod external;
mod isolation;
mod kube_ovn;
mod kubevirt;
mod mtu;
mod multicast;
mod nat;
mod networks;
mod policies;
mod pools;
mod ports;
mod preview;
mod private_subnets;
mod providers;
mod regressions;
mod requests;
mod retention;
mod review;
mod schema;
mod services;
mod subnet_gateways;
mod successors;
mod tenants;
mod underlay;
mod user_errors;
mod validation;
mod vips;
mod widened;
mod worked;

use serde_json::{Value, json};

use crate::compile::tests::fake::{Families, config};
use crate::model::compiled::{Kind, ObjectRef};
use crate::pipeline::Core;
use crate::tests::sim::Bench;

/// A bench with a namespace `web` and node `n-1`, without a controller.
fn bench(families: Families) -> Bench {
    let mut bench = Bench::new(1);
    bench.add_namespace("web");
    add_node(&mut bench, families, "n-1", 11);
    bench
}

fn add_node(bench: &mut Bench, families: Families, name: &str, number: u8) {
    let ips = families.pick(&format!("192.0.2.{number}"), &format!("2001:db8::{number}"));
    let addresses: Vec<Value> =
        ips.split(',').map(|ip| json!({ "type": "InternalIP", "address": ip })).collect();
    let body = json!({
        "metadata": { "annotations": { "ovn.kubernetes.io/chassis": format!("chassis-{name}") } },
        "status": { "addresses": addresses, "conditions": [{ "type": "Ready", "status": "True" }] },
    });
    bench.api.create(&cluster(Kind::Node, name), body).unwrap();
}

/// Starts a controller with the flags of the worked example and makes it leader.
fn lead(bench: &mut Bench, families: Families) -> usize {
    let process = bench.start_with(Core::new(config(families)));
    bench.elect(process);
    bench.settle();
    process
}

/// Kills the running controller and starts a new leader.
fn restart(bench: &mut Bench, families: Families) -> usize {
    if let Some(process) = bench.processes.last_mut() {
        process.paused = true;
    }
    lead(bench, families)
}

fn cluster(kind: Kind, name: &str) -> ObjectRef {
    ObjectRef::cluster(kind, name)
}

fn pod(name: &str) -> ObjectRef {
    ObjectRef::namespaced(Kind::Pod, "web", name)
}

/// The status of a condition of a subnet or VPC, with its reason and message.
fn condition(bench: &Bench, object: &ObjectRef, kind: &str) -> Option<(String, String, String)> {
    let conditions = bench.api.get(object)?["status"]["conditions"].as_array()?.clone();
    let found = conditions.iter().find(|condition| condition["type"] == kind)?;
    let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
    Some((text("status"), text("reason"), text("message")))
}

/// Restarts the controller with other flags.
fn restart_with(bench: &mut Bench, change: impl FnOnce(&mut crate::model::config::Config)) {
    let mut config = config(Families::V4);
    change(&mut config);
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let process = bench.start_with(Core::new(config));
    bench.elect(process);
    bench.settle();
}

/// Patches an object and returns the operations of each transaction that follows, without fences.
fn edit(bench: &mut Bench, object: &ObjectRef, patch: Value) -> Vec<Vec<String>> {
    let before = bench.processes.last().unwrap().transactions.len();
    bench.api.edit(object, patch);
    bench.settle();
    let new = &bench.processes.last().unwrap().transactions[before..];
    new.iter()
        .map(|operations| operations[1..].iter().map(|operation| format!("{operation:?}")).collect())
        .collect()
}

/// Merges annotations into an object's. Their names get Weir's prefix.
fn annotate(bench: &mut Bench, object: &ObjectRef, pairs: Value) {
    edit(bench, object, json!({ "metadata": { "annotations": keys(pairs) } }));
}

/// The keys with Weir's prefix.
fn keys(pairs: Value) -> Value {
    let pairs = pairs.as_object().unwrap().iter();
    pairs.map(|(key, value)| (format!("ovn.kubernetes.io/{key}"), value.clone())).collect()
}

/// The labels of a tenant's namespace.
fn restricted_labels() -> Value {
    json!({ crds::keys::ISOLATION_LABEL: "restricted", "pod-security.kubernetes.io/enforce": "baseline" })
}

/// The message of an object's latest warning event.
fn last_warning(bench: &Bench, object: &ObjectRef) -> String {
    let mut events = bench.processes.iter().flat_map(|process| &process.events);
    events
        .rfind(|event| event.warning && event.object == *object)
        .map(|it| it.message.to_string())
        .unwrap_or_default()
}

#[track_caller]
fn assert_warning(bench: &Bench, object: &ObjectRef, words: &str) {
    let message = last_warning(bench, object);
    assert!(message.contains(words), "{object}: {message:?}");
}
