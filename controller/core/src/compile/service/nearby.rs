//! The VIPs whose backends depend on the client's node. They are templates over the variables of each chassis.
//!
//! A change of a variable makes northd recompute everything. Where possible, the backends are therefore in the load
//! balancer, with one VIP for each *place*: a node or a zone. A chassis defines only the variable of its own place.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::hints;

use super::budget::Served;
use super::{Backend, Reach, Service};
use crate::compile::balancer;
use crate::compile::build::rows;
use crate::model::compiled::{RowKey, Table};
use crate::model::projected::SharedUnit;
use crate::model::strings::digest;
use crate::model::watched::{NamedPort, Node};

/// The template variables of a VIP's address and of its backends.
fn variables(vpc: &str, ip: IpAddr, port: &NamedPort) -> [String; 2] {
    let id = digest(&(vpc, ip, port.protocol, port.port));
    ["vip", "backends"].map(|what| format!("{}{what}_{id}", balancer::VARIABLE))
}

/// The variable that holds a VIP's address in one place.
fn place_variable(vpc: &str, ip: IpAddr, port: &NamedPort, place: &str) -> String {
    format!("{}vip_{}", balancer::VARIABLE, digest(&(vpc, ip, port.protocol, port.port, place)))
}

fn template(variable: &str, port: &NamedPort) -> String {
    format!("^{variable}:{}", port.port)
}

fn by_node<'b>(backends: &[Backend<'b>]) -> BTreeMap<Arc<str>, Vec<Backend<'b>>> {
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for backend in backends {
        by_node.entry(backend.endpoint.node.clone().unwrap_or_default()).or_default().push(*backend);
    }
    by_node
}

impl<'a> Service<'a> {
    /// Adds the variables of a port, and returns its VIPs with their backends.
    pub(super) fn nearby(
        &mut self,
        vpc: &str,
        ip: IpAddr,
        served: Served<'_>,
        reach: Reach,
        backends: &[Backend<'_>],
    ) -> Vec<(String, String)> {
        // A preference for the node falls back to all backends, and every node would download that list once for each node.
        let prefers_node = match reach {
            Reach::Hinted => {
                backends.iter().any(|it| it.endpoint.hints.as_ref().is_some_and(|hints| hints.names_nodes()))
            }
            _ => reach == Reach::PreferLocal,
        };
        if prefers_node || !balancer::is_ovn_26_03(self.view) {
            return vec![self.per_node(vpc, ip, served, reach, backends)];
        }
        let by_node = by_node(backends);
        let mut vips = BTreeMap::new();
        for node in self.view.node_names().iter() {
            let Some(chassis) = self.view.node(node).and_then(|node| node.chassis.clone()) else { continue };
            let variable = place_variable(vpc, ip, served.port, self.place_of(node, reach));
            self.set(RowKey::new(Table::ChassisTemplateVar, chassis.clone()), &variable, &ip.to_string());
            rows::need(&mut self.facts, SharedUnit::ChassisVariables(chassis));
            vips.entry(template(&variable, served.port)).or_insert_with(|| match reach {
                Reach::Local => self.targets(served, by_node.get(node).map_or(&[], Vec::as_slice)),
                _ => {
                    let hinted = self.targets(served, &self.hinted(node, backends));
                    if hinted.is_empty() { self.targets(served, backends) } else { hinted }
                }
            });
        }
        // The ACL for ClusterIPs rejects the clients of a place without a VIP.
        vips.into_iter().filter(|(_, targets)| !targets.is_empty()).collect()
    }

    /// The most backends that a node has for a port in the database, if the port is there.
    pub(super) fn nearby_in_force(
        &self,
        vpc: &str,
        ip: IpAddr,
        port: &NamedPort,
        reach: Reach,
    ) -> Option<usize> {
        let [_, backends] = variables(vpc, ip, port);
        let mut keys = BTreeSet::from([backends]);
        for node in self.view.node_names().iter() {
            let variable = place_variable(vpc, ip, port, self.place_of(node, reach));
            keys.extend([template(&variable, port), variable]);
        }
        keys.iter().flat_map(|key| self.view.stores().backends_in_force(key)).map(|(_, count)| *count).max()
    }

    fn place_of<'n>(&'n self, node: &'n str, reach: Reach) -> &'n str {
        if reach == Reach::Local { node } else { self.zone(node) }
    }

    fn zone(&self, node: &str) -> &'a str {
        let node = self.view.stores().named::<Node>(node);
        node.and_then(|node| node.meta.labels.get(hints::ZONE_LABEL)).map_or("", |zone| zone)
    }

    /// The ready backends that are meant for a node.
    fn hinted<'b>(&self, node: &str, backends: &[Backend<'b>]) -> Vec<Backend<'b>> {
        let mut ready: Vec<_> = backends.iter().filter(|backend| backend.endpoint.ready).copied().collect();
        hints::retain_closest(&mut ready, |it| it.endpoint.hints.as_deref(), node, self.zone(node));
        ready
    }

    /// Adds each node's backends as template variables, and returns the VIP and backends that refer to them.
    /// The VIP is a variable too, since a template cannot hold an IPv6 literal. A node without backends gets
    /// an empty list: ovn-controller 25.03 can miss the removal of a variable and keep its flows.
    fn per_node(
        &mut self,
        vpc: &str,
        ip: IpAddr,
        served: Served<'_>,
        reach: Reach,
        backends: &[Backend<'_>],
    ) -> (String, String) {
        let [vip_variable, targets_variable] = variables(vpc, ip, served.port);
        let mut by_node = by_node(backends);
        let fallback = if reach == Reach::Local { String::new() } else { self.targets(served, backends) };
        for node in self.view.node_names().iter() {
            let near = if reach == Reach::Hinted {
                self.hinted(node, backends)
            } else {
                by_node.remove(node).unwrap_or_default()
            };
            let local = self.targets(served, &near);
            let Some(chassis) = self.view.node(node).and_then(|node| node.chassis.clone()) else { continue };
            let row = RowKey::new(Table::ChassisTemplateVar, chassis.clone());
            self.set(row.clone(), &vip_variable, &ip.to_string());
            self.set(row, &targets_variable, if local.is_empty() { &fallback } else { &local });
            rows::need(&mut self.facts, SharedUnit::ChassisVariables(chassis));
        }
        (template(&vip_variable, served.port), format!("^{targets_variable}"))
    }
}
