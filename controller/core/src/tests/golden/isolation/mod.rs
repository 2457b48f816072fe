//! What the user of one namespace can do to others, through the whole pipeline.

mod admission;
mod budget;
mod conntrack;
mod labels;
mod rules;
mod sources;

use serde_json::{Value, json};

use super::networks::{add, all_rows, subnet, two_nodes, vpc};
use super::{Families, annotate, cluster, config, edit, keys, pod, restricted_labels};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::isolation::Isolation;
use crate::pipeline::Core;
use crate::tests::sim::Bench;

fn web() -> ObjectRef {
    cluster(Kind::Namespace, "web")
}

fn restrict(bench: &mut Bench) {
    edit(bench, &web(), json!({ "metadata": { "labels": restricted_labels() } }));
}

/// Restricts `web`, and grants it the default subnet.
fn restrict_in_default_subnet(bench: &mut Bench) {
    edit(bench, &subnet("ovn-default"), json!({ "spec": { "namespaces": ["web"] } }));
    restrict(bench);
}

/// Creates a pod in `web`, and returns its address.
fn start(bench: &mut Bench, name: &str, annotations: Value) -> Option<String> {
    bench.add_pod_with(name, "n-1", keys(annotations));
    bench.settle();
    address(bench, name)
}

fn address(bench: &Bench, pod: &str) -> Option<String> {
    let port = bench.row("Logical_Switch_Port", &format!("{pod}.web"))?;
    Some(port.get("addresses")?.set_strings().next()?.split_once(' ')?.1.into())
}

/// Restarts the controller with these settings and with cluster-wide policies.
fn restart(bench: &mut Bench, isolation: Isolation) {
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let core = Core::new(crate::model::config::Config { isolation, ..config(Families::V4) });
    let process = bench.start_with(core);
    bench.elect(process);
    bench.settle();
}

/// What `weir status` lists.
fn warnings(bench: &Bench) -> String {
    bench.processes.last().unwrap().core.status()["isolation"]["warnings"].to_string()
}

fn policy(name: &str) -> ObjectRef {
    ObjectRef::namespaced(Kind::NetworkPolicy, "web", name)
}

/// The ACLs of a port's groups as `TIER ACTION MATCH`, with the addresses in place of each set's name.
pub(super) fn acls_of(bench: &Bench, port: &str) -> Vec<String> {
    let (replica, sets) = (bench.db.replica(), bench.rows("Address_Set"));
    let mut lines = Vec::new();
    for group in bench.rows("Port_Group").iter().filter(|group| bench.ports_of(group).contains(&port.into()))
    {
        for acl in group.get("acls").unwrap().set_uuids().map(|uuid| replica.row("ACL", &uuid).unwrap()) {
            let mut matching =
                acl.str("match").unwrap().replace(&format!(" == @{}", group.str("name").unwrap()), "");
            for set in &sets {
                let addresses: Vec<_> = set.get("addresses").unwrap().set_strings().collect();
                matching = matching.replace(&format!("${}", set.str("name").unwrap()), &addresses.join(" "));
            }
            lines.push(format!("{} {} {matching}", acl.i64("tier").unwrap(), acl.str("action").unwrap()));
        }
    }
    lines
}

pub(super) fn has_acl(bench: &Bench, port: &str, words: &str) -> bool {
    acls_of(bench, port).iter().any(|acl| acl.contains(words))
}
