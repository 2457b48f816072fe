//! Gateways in pods. Both kinds run `weir-gateway` between a VPC subnet and an external network, and
//! configure it through a ConfigMap.

pub(super) mod egress;
pub(super) mod nat;
pub(super) mod qos;
pub(super) mod rules;
mod workload;

use std::net::IpAddr;
use std::sync::Arc;

use crds::net::{self, Family};
use ipnet::IpNet;
use ovsdb::Value;

use super::report::{self, Outcome, invalid, pending};
use super::{generated, pod, rows};
use crate::compile::View;
use crate::model::facts::{Facts, RowKey, Table};
use crate::model::objects::{Meta, Pod};
use crate::model::view::Allocation;

/// The external ids of the rows of an egress gateway and of a NAT gateway.
pub(crate) const EGRESS_ID: &str = "vpc-egress-gateway";
pub(crate) const NAT_ID: &str = "vpc-nat-gateway";

const NO_BFD: &str = "bfd needs Kube-OVN's patched OVN; failover follows pod readiness and node probes";

/// A gateway pod that can carry traffic.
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
        let mut allocations = pod::allocations(view, namespace, &pod.meta.name).into_iter();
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

fn cidrs(view: &dyn View, subnet: &str) -> Vec<IpNet> {
    let nets = view.subnet(subnet).and_then(|subnet| net::parse_dual_cidrs(&subnet.spec.cidr_block).ok());
    nets.unwrap_or_default().iter().collect()
}

/// The CIDRs of subnets and of address blocks, each with its own outcome.
fn sources(view: &dyn View, vpc: &str, subnets: &[String], blocks: &[String]) -> Vec<Outcome<Vec<IpNet>>> {
    let subnets = subnets.iter().map(|name| match *report::subnet(view, name)?.spec.vpc == *vpc {
        true => Ok(cidrs(view, name)),
        false => invalid(format!("Subnet {name} is not in Vpc {vpc}")),
    });
    let blocks = blocks.iter().map(|text| match rows::parse_net(text) {
        Some(net) => Ok(vec![net]),
        None => invalid(format!("{text:?} is not an IP address or CIDR")),
    });
    subnets.chain(blocks).collect()
}

/// `{a, b}` for the CIDRs of one family; `None` if there are none.
fn set_of(nets: &[IpNet], family: Family) -> Option<String> {
    let nets: Vec<String> =
        nets.iter().filter(|net| Family::of(&net.addr()) == family).map(ToString::to_string).collect();
    (!nets.is_empty()).then(|| format!("{{{}}}", nets.join(", ")))
}

fn next_hops<'a>(replicas: impl IntoIterator<Item = &'a Replica<'a>>, family: Family) -> Vec<IpAddr> {
    replicas
        .into_iter()
        .flat_map(|replica| replica.internal.ips())
        .filter(|ip| Family::of(ip) == family)
        .collect()
}

/// Reroutes traffic to a gateway. Without a next hop it is dropped, so that it does not leave with another
/// source address.
fn steer(facts: &mut Facts, vpc: &str, priority: i64, matching: &str, hops: &[IpAddr], id: (&str, &str)) {
    let router = RowKey::new(Table::LogicalRouter, vpc);
    rows::child(Table::Policy, &rows::policy_key(vpc, priority, matching), router, "policies")
        .whole("priority", Value::integer(priority))
        .whole("match", Value::string(matching))
        .whole("action", Value::string(if hops.is_empty() { "drop" } else { "reroute" }))
        .whole("nexthops", Value::strings(hops.iter().map(ToString::to_string)))
        .ids(&[id])
        .add(facts);
}
