//! Conflicts of a Subnet with other subnets, nodes and the Service range: CIDRs, routing tables,
//! and the names of OVN rows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::names;
use crds::net::{self, DualNets};
use ipnet::IpNet;

use super::acceptance::Context;
use super::rivals::{Claim, Place};
use crate::model::config::Config;

/// What winners hold already.
#[derive(Default)]
pub(super) struct Taken {
    nets: BTreeMap<Place, Vec<(DualNets, Arc<str>)>>,
    /// Port groups of nodes begin with the subnet's name, dashes as dots.
    groups: BTreeMap<String, Arc<str>>,
    /// The names of router ports and their switch ports. Subnet `a-b` in VPC `c` collides with `a` in `b-c`.
    ports: BTreeMap<String, Arc<str>>,
    tables: BTreeMap<(Place, u32), Arc<str>>,
}

fn place(spec: &crds::SubnetSpec) -> Place {
    (spec.vpc.clone(), spec.vlan.clone())
}

/// Where the subnet's CIDR must be unique: on its VLAN, and on the router if it is connected to it.
fn segments(spec: &crds::SubnetSpec) -> impl Iterator<Item = Place> {
    let routed = !spec.vlan.is_empty() && (spec.logical_gateway || spec.u2o_interconnection);
    [place(spec)].into_iter().chain(routed.then(|| (spec.vpc.clone(), String::new())))
}

pub(super) fn overlay_of_default(config: &Config, spec: &crds::SubnetSpec) -> bool {
    *spec.vpc == *config.cluster_router && (spec.vlan.is_empty() || spec.logical_gateway)
}

/// All that [`Taken::take`] takes for this spec.
pub(super) fn claims(config: &Config, name: &str, spec: &crds::SubnetSpec) -> Vec<Claim> {
    let mut claims = Vec::from_iter(egress_table(spec).map(|(place, table)| Claim::Table(place, table)));
    if crate::model::projected::is_ovn_provider(&spec.provider) {
        let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
        segments(spec).for_each(|place| claims.extend(nets.iter().map(|net| Claim::net(&place, net))));
        claims.extend(ports(name, spec).map(Claim::Port));
    }
    claims.extend(overlay_of_default(config, spec).then(|| Claim::Group(names::dot_form(name))));
    claims
}

/// The subnet's first conflict. A `served` subnet is not checked against Services and nodes, since those came
/// later.
pub(super) fn collision(
    around: &Context<'_>,
    taken: &Taken,
    name: &Arc<str>,
    spec: &crds::SubnetSpec,
    served: bool,
) -> Option<String> {
    let Context { config, nodes, .. } = around;
    if *spec.vpc != *config.cluster_router {
        match (around.vpc)(&spec.vpc) {
            None => return Some(format!("Vpc {} does not exist; create it or use another", spec.vpc)),
            Some(vpc) if vpc.mirrored => {
                return Some(format!(
                    "Vpc {} mirrors a router that is not managed by Weir; use another Vpc or remove the \
                     label",
                    spec.vpc
                ));
            }
            Some(vpc) if vpc.never_accepted => {
                return Some(format!("Vpc {} was rejected; see its conditions", spec.vpc));
            }
            Some(_) => {}
        }
    }
    for port in ports(name, spec) {
        if let Some(other) = taken.ports.get(&port) {
            return Some(format!(
                "the router port name collides with that of subnet {other} ({port}); rename the subnet"
            ));
        }
    }
    if !served
        && let Some(vpc) = (around.vpc)(&spec.vpc)
        && vpc.spec.vpc_peerings.iter().any(|peering| *peering.remote_vpc == **name)
    {
        let port = names::router_port(&spec.vpc, name);
        return Some(format!(
            "the router port name collides with that of the peering to Vpc {name} from Vpc {} ({port}); \
             rename the subnet",
            spec.vpc
        ));
    }
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    if overlay_of_default(config, spec) {
        let group = names::dot_form(name);
        if group == "node" {
            return Some("the port group prefix `node` is reserved for nodes; rename the subnet".into());
        }
        if let Some(other) = taken.groups.get(&group) {
            return Some(format!(
                "the port group names collide with those of subnet {other} ({group}.…); rename the subnet"
            ));
        }
        // A node that causes the collision later is reported below.
        if let Some(text) = taken.shared_group(name, around.node_names).filter(|_| !served) {
            return Some(text);
        }
        if !served {
            let services = net::parse_dual_cidrs(&config.service_cluster_ip_range).unwrap_or_default();
            if services.overlaps(&nets) {
                return Some(format!(
                    "cidrBlock {} overlaps the cluster's service range {services}; choose another CIDR",
                    spec.cidr_block
                ));
            }
            if let Some((ip, node)) =
                nets.iter().filter(|_| spec.vlan.is_empty()).find_map(|net| inside(nodes, &net))
            {
                return Some(format!(
                    "address {ip} of node {node} is inside cidrBlock {}, so pods could not reach the \
                     node; choose another CIDR",
                    spec.cidr_block
                ));
            }
        }
    }
    if !served
        && *spec.vpc == *config.cluster_router
        && let Some(text) = super::captures::objection(around.stores, spec)
    {
        return Some(text);
    }
    let others = segments(spec).filter_map(|place| taken.nets.get(&place)).flatten();
    let (_, other) = others.into_iter().find(|(other, _)| other.overlaps(&nets))?;
    Some(format!("cidrBlock {} overlaps that of subnet {other}; choose another CIDR", spec.cidr_block))
}

/// The first node address inside a network.
fn inside<'a>(nodes: &'a BTreeMap<IpAddr, Arc<str>>, net: &IpNet) -> Option<(IpAddr, &'a Arc<str>)> {
    nodes.range(net.network()..=net.broadcast()).next().map(|(ip, node)| (*ip, node))
}

/// Ports between the subnet's switch and its router, by the names that OVN knows.
fn ports(name: &str, spec: &crds::SubnetSpec) -> [String; 2] {
    [names::router_port(&spec.vpc, name), names::switch_port(name, &spec.vpc)]
}

impl Taken {
    /// A port group name of the subnet that something else has too. Node names can make those of subnets `a`
    /// and `a-b`, or `node-a`, equal.
    pub(super) fn shared_group(&self, name: &Arc<str>, nodes: &BTreeSet<Arc<str>>) -> Option<String> {
        let group = names::dot_form(name);
        let begins =
            |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('.'));
        let others = self.groups.iter().filter(|(other, _)| begins(other, &group) || begins(&group, other));
        let others = others.map(|(other, subnet)| (other.as_str(), Some(subnet)));
        let all = others.chain(begins(&group, "node").then_some(("node", None)));
        for (other, subnet) in all {
            let of = |begin: &str, node: &str| format!("{begin}.{}", names::dot_form(node));
            let theirs: BTreeMap<String, &Arc<str>> =
                nodes.iter().map(|node| (of(other, node), node)).collect();
            for own in nodes {
                let shared = of(&group, own);
                if let Some(node) = theirs.get(&shared) {
                    let whose = match subnet {
                        Some(subnet) => format!("of subnet {subnet} for node {node}"),
                        None => format!("of all pods on node {node}"),
                    };
                    return Some(format!(
                        "the port group name for node {own} collides with that {whose} ({shared}), so \
                         egress would use the wrong node; rename the subnet or the node"
                    ));
                }
            }
        }
        None
    }

    pub(in crate::world) fn take(&mut self, config: &Config, name: &Arc<str>, spec: &crds::SubnetSpec) {
        if let Some(table) = egress_table(spec) {
            self.tables.entry(table).or_insert_with(|| name.clone());
        }
        if !crate::model::projected::is_ovn_provider(&spec.provider) {
            return;
        }
        let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
        for place in segments(spec) {
            self.nets.entry(place).or_default().push((nets, name.clone()));
        }
        self.ports.extend(ports(name, spec).map(|port| (port, name.clone())));
        if overlay_of_default(config, spec) {
            self.groups.insert(names::dot_form(name), name.clone());
        }
    }

    pub(in crate::world) fn release(&mut self, name: &Arc<str>) {
        self.nets.values_mut().for_each(|nets| nets.retain(|(_, holder)| holder != name));
        self.groups.retain(|_, holder| holder != name);
        self.ports.retain(|_, holder| holder != name);
        self.tables.retain(|_, holder| holder != name);
    }

    /// Two subnets of one place may not use one routing table on nodes.
    pub(super) fn table(&self, name: &Arc<str>, spec: &crds::SubnetSpec) -> Option<String> {
        let other = self.tables.get(&egress_table(spec)?).filter(|other| *other != name)?;
        let table = spec.policy_routing_table_id;
        Some(format!("policyRoutingTableID {table} is already used by subnet {other}; choose another table"))
    }
}

fn egress_table(spec: &crds::SubnetSpec) -> Option<(Place, u32)> {
    let table = spec.policy_routing_table_id;
    (!spec.external_egress_gateway.is_empty() && table != 0).then(|| (place(spec), table))
}
