//! Gateways in pods. Both kinds run `weir-gateway` between a VPC subnet and an external network, and
//! configure it through a ConfigMap.

mod bfd;
mod containers;
pub(crate) mod egress;
pub(in crate::compile) mod listed_eips;
pub(crate) mod nat;
mod networks;
mod observability;
pub(in crate::compile) mod qos;
mod routing;
pub(in crate::compile) mod rules;
mod sessions;
mod workload;

use std::net::IpAddr;
use std::sync::Arc;

use crds::net::Family;
use ovsdb::Value;

use super::steering::{self, cidrs};
use crate::compile::build::report::{self, Outcome, pending};
use crate::compile::build::{generated, rows};
use crate::compile::lookup::gateways::nat_namespace;
use crate::compile::lookup::pods;
use crate::compile::view::View;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::projected::Allocation;
use crate::model::watched::{Meta, Pod, VpcNatGateway};

/// The external ids of the rows of an egress gateway and of a NAT gateway.
pub(crate) const EGRESS_ID: &str = "vpc-egress-gateway";
pub(crate) const NAT_ID: &str = "vpc-nat-gateway";

/// A gateway pod that can carry traffic.
#[derive(Clone)]
struct Replica<'a> {
    pod: &'a Arc<Pod>,
    internal: Arc<Allocation>,
    external: Option<Arc<Allocation>>,
}

/// The ready pods on live nodes, the oldest first. If there are none, the running ones: a pod keeps
/// forwarding while its container restarts.
fn replicas<'a>(view: &'a dyn View, namespace: &str, owner: &Meta) -> Vec<Replica<'a>> {
    let live = |pod: &&Arc<Pod>| {
        &*pod.phase == "Running" && view.node(&pod.node).is_some_and(|node| node.ready && !node.silent)
    };
    let mut pods: Vec<_> = generated::pods(view, namespace, owner).into_iter().filter(live).collect();
    if pods.iter().any(|pod| pod.ready) {
        pods.retain(|pod| pod.ready);
    }
    let replica = |pod: &'a Arc<Pod>| {
        let mut allocations = pods::allocations(view, namespace, &pod.meta.name).into_iter();
        Some(Replica { pod, internal: allocations.next()?, external: allocations.next() })
    };
    pods.into_iter().filter_map(replica).collect()
}

fn check_ready(replicas: &[Replica<'_>], gateway: &str) -> Outcome {
    match replicas.first() {
        Some(replica) if replica.pod.ready => Ok(()),
        Some(replica) => {
            pending(format!("{} is not ready; see its events", report::reference(&**replica.pod)))
        }
        None => pending(format!("{gateway} has no running pod")),
    }
}

/// Checks that a pod applies the gateway's rules.
fn check_nat_ready(view: &dyn View, gateway: &VpcNatGateway) -> Outcome {
    let replicas = replicas(view, &nat_namespace(view, gateway), &gateway.meta);
    check_ready(&replicas, &report::reference(gateway).to_string())
}

/// The nodes of a gateway's pods, whether or not they are reachable.
fn nodes(view: &dyn View, namespace: &str, owner: &Meta) -> Vec<Arc<str>> {
    let pods = generated::pods(view, namespace, owner).into_iter();
    let nodes: std::collections::BTreeSet<_> =
        pods.map(|pod| pod.node.clone()).filter(|node| !node.is_empty()).collect();
    nodes.into_iter().collect()
}

/// The agent rejects a configuration that sends traffic to any other address.
fn is_unicast(ip: &IpAddr) -> bool {
    !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast())
}

/// Writes the router policies of one gateway and family.
struct Steering<'a> {
    view: &'a dyn View,
    vpc: &'a str,
    family: Family,
    id: (&'a str, &'a str),
}

impl Steering<'_> {
    /// Reroutes traffic to the replicas. Without any it is dropped, so that it does not leave with another source
    /// address.
    fn add<'r>(
        &self,
        priority: i64,
        matching: &str,
        replicas: impl IntoIterator<Item = &'r Replica<'r>>,
        facts: &mut Facts,
    ) {
        let hop = |replica: &Replica<'r>| {
            Some((&*replica.pod.node, replica.internal.ips().find(|ip| Family::of(ip) == self.family)?))
        };
        let hops: Vec<_> = replicas.into_iter().filter_map(hop).collect();
        let matching = steering::outbound(self.view, self.vpc, self.family, matching);
        for (matching, hop) in steering::spread(&matching, &hops) {
            rows::policy(facts, self.vpc, priority, &matching, Some(hop), &[self.id]);
        }
        if hops.is_empty() {
            let router = RowKey::new(Table::LogicalRouter, self.vpc);
            rows::child(Table::Policy, &rows::policy_key(self.vpc, priority, &matching), router, "policies")
                .whole("priority", Value::integer(priority))
                .whole("match", Value::string(matching))
                .whole("action", Value::string("drop"))
                .whole("nexthops", Value::empty_set())
                .ids(&[self.id])
                .add(facts);
        }
    }
}
