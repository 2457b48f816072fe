//! Subnet and VPC updates, and the pools, namespace bindings and indexes that depend on them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, names, net};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use super::subnet_acceptance::{self, Context};
use super::{ReadKey, Stored, World, bindings, eips, querier, vpcs};
use crate::ipam::mac;
use crate::model::facts::RowKey;
use crate::model::objects::{StringMap, Subnet, Vpc};
use crate::model::view::{NodeGate, Overlay, Selecting, SubnetView, VpcView};

/// Whether the subnet has Weir's finalizer.
pub(super) fn has_finalizer(subnet: &Subnet) -> bool {
    subnet.meta.finalizers.iter().any(|f| [keys::FINALIZER, keys::DEPRECATED_FINALIZER].contains(&&**f))
}

impl World {
    /// A status update triggers validation only if it changes whether the subnet was accepted.
    pub(super) fn set_subnet(&mut self, subnet: Arc<Subnet>) {
        let name = subnet.meta.name.clone();
        let old = self.subnets.insert(name.clone(), subnet.clone());
        if let Some(old) = &old {
            self.emit_gateway_change(old, &subnet);
        }
        self.subnet_names(old.as_deref(), Some(&subnet));
        if old.as_ref().is_none_or(|old| old.status.activate_gateway != subnet.status.activate_gateway) {
            self.changed.insert(ReadKey::ActiveGateway(name.clone()));
        }
        if old.as_ref().is_none_or(|old| querier::has(old) != querier::has(&subnet)) {
            self.changed.insert(ReadKey::HadQuerier(name));
        }
        if has_finalizer(&subnet) && !old.as_deref().is_some_and(has_finalizer) {
            // Ports wait for that.
            self.allocations.retry_refused();
        }
        let decides = |subnet: &Subnet| {
            let meta = &subnet.meta;
            let history = (subnet_acceptance::is_validated(subnet), subnet_acceptance::was_accepted(subnet));
            (meta.uid.clone(), meta.created_at, meta.deleting_at.is_some(), history)
        };
        let same = old.is_some_and(|old| decides(&old) == decides(&subnet) && old.spec == subnet.spec);
        self.subnets_stale |= !same;
    }

    /// Sets the gateway nodes that fail probes.
    pub fn set_silent(&mut self, silent: crate::model::io::UnreachableNodes) {
        let before = std::mem::replace(&mut self.silent, silent);
        let changed: Vec<Arc<str>> = before.symmetric_difference(&self.silent).cloned().collect();
        for name in changed {
            if let Some(node) = self.nodes.get(&name).map(|stored| stored.object.clone()) {
                self.set_node(node);
            }
        }
        self.index_nodes();
    }

    pub(super) fn set_vpc(&mut self, vpc: Arc<Vpc>) {
        let name = vpc.meta.name.clone();
        let view = Arc::new(vpcs::project(&self.config, &vpc, self.vpcs.get(&name).map(|old| &*old.view)));
        let lists = vpc.status.subnets.clone();
        let old = self.vpcs.insert(name.clone(), Stored { object: vpc, view: view.clone() });
        self.note_admitted(&name);
        self.subnets_stale |= old.as_ref().is_none_or(|old| old.object.status.subnets != lists);
        let switch = self.config.external_gateway_switch.clone();
        let before = eips::externals(old.as_ref().map(|old| &*old.view), &switch);
        self.note_externals(before, eips::externals(Some(&view), &switch));
        self.select_nodes(&Selecting::Bfd(name.clone()));
        self.select_nodes(&Selecting::External);
        let Some(old) = old.filter(|old| old.view.uid == view.uid) else {
            self.subnets_stale = true;
            self.changed.insert(ReadKey::Vpc(name));
            self.bindings_stale = true;
            return;
        };
        if old.view == view {
            return;
        }
        self.subnets_stale = true;
        let binds = |view: &VpcView| (view.spec.namespaces.clone(), view.spec.default_subnet.clone());
        self.bindings_stale |= binds(&old.view) != binds(&view) || old.view.mirrored != view.mirrored;
        self.changed.insert(ReadKey::Vpc(name));
    }

    pub(super) fn remove_vpc(&mut self, name: &Arc<str>) {
        let old = self.vpcs.remove(name);
        self.note_admitted(name);
        let switch = self.config.external_gateway_switch.clone();
        let before = eips::externals(old.as_ref().map(|old| &*old.view), &switch);
        self.note_externals(before, Vec::new());
        self.select_nodes(&Selecting::Bfd(name.clone()));
        self.select_nodes(&Selecting::External);
        self.subnets_stale = true;
        self.bindings_stale = true;
        self.changed.insert(ReadKey::Vpc(name.clone()));
    }

    /// Validates all subnets if an input has changed; their validity depends on each other.
    pub fn judge_subnets(&mut self) {
        if std::mem::take(&mut self.labels_stale) {
            self.providers.stale = true;
            for who in self.selections.keys().cloned().collect::<Vec<_>>() {
                self.select_nodes(&who);
            }
        }
        self.project_providers();
        if std::mem::take(&mut self.subnets_stale) {
            // Decisions made before everything was listed may rest on partial data.
            self.validate_all(self.allocations.started);
        }
        self.project_vlans();
        if std::mem::take(&mut self.bindings_stale) {
            for namespace in self.namespaces.keys().cloned().collect::<Vec<_>>() {
                self.bind(&namespace);
            }
        }
    }

    pub(super) fn validate_all(&mut self, remember: bool) {
        let vpc = |name: &str| self.vpc(name);
        let pinned_vpc = |subnet: &Subnet, asked: &str| self.pinned_vpc(subnet, asked);
        let pinned_provider = |subnet: &Subnet| self.pinned_provider(subnet);
        let around = Context {
            config: &self.config,
            subnets: &self.subnets,
            vpc: &vpc,
            nodes: &self.nodes_by_ip,
            node_names: &self.node_names,
            before: remember.then_some(&*self.subnet_views),
            externals: &self.externals,
            pinned_vpc: &pinned_vpc,
            pinned_provider: &pinned_provider,
        };
        let views = subnet_acceptance::project(&around);
        let gone: Vec<_> = self.subnet_views.keys().filter(|n| !views.contains_key(*n)).cloned().collect();
        let mut rebind = !gone.is_empty();
        for name in gone {
            self.forget_subnet(name);
        }
        let mut moved = false;
        for (name, mut view) in views {
            let old = self.subnet_views.get(&name).cloned();
            // The interim gateway follows from allocations, not from objects.
            view.serving = old.as_ref().filter(|old| old.uid == view.uid).and_then(|old| old.serving.clone());
            if old.as_ref().is_some_and(|old| **old == view) {
                continue;
            }
            let binds = |view: &SubnetView| {
                let spec = &view.spec;
                let by = (spec.namespaces.clone(), spec.namespace_selectors.clone());
                (by, spec.provider.clone(), spec.vpc.clone(), view.deleting)
            };
            rebind |= old.as_ref().is_none_or(|old| binds(old) != binds(&view));
            moved |= old.as_ref().is_none_or(|old| old.spec.vpc != view.spec.vpc);
            self.adopt_view(name, old.as_deref(), view);
        }
        if rebind || moved {
            self.index_networks();
        }
        self.list_overlays();
        self.index_domains();
        self.vlans.stale = true;
        self.bindings_stale |= rebind;
    }

    fn forget_subnet(&mut self, name: Arc<str>) {
        let old = self.subnet(&name);
        self.subnet_views.set(&name, None);
        self.want_u2o(&name, old.as_deref());
        self.want_querier(&name);
        self.select_nodes(&Selecting::Gateways(name.clone()));
        for port in self.ipam.remove_subnet(&name) {
            self.changed.insert(ReadKey::Lease(port.clone()));
            self.allocations.queue(port);
        }
        self.usage.set(&name, None);
        self.terminating_subnets.remove(&name);
        // Ports that it blocked now succeed or get a different error.
        self.allocations.retry_refused();
        self.requeue_retained(|_, allocation| allocation.subnet == name);
        self.project_pools(&name);
    }

    fn adopt_view(&mut self, name: Arc<str>, old: Option<&SubnetView>, mut view: SubnetView) {
        let pool = |view: &SubnetView| (view.supported || view.external) && view.invalid.is_none();
        let (usable, pooled) = (pool(&view), old.is_some_and(pool));
        if usable && old.is_none_or(|old| !pooled || old.spec != view.spec) {
            self.reconfigured.insert(name.clone());
            if let Err(error) = self.ipam.set_subnet(&name, &view.spec) {
                view.invalid = Some((error.reason().into(), error.to_string().into()));
            }
            let port = names::router_port(&view.spec.vpc, &name);
            let mac = self.router_macs.get(&*port).copied();
            self.ipam.set_router_mac(&name, mac);
            self.allocations.retry_refused();
        } else if old.is_none_or(|old| {
            (old.deleting, &old.invalid, old.external) != (view.deleting, &view.invalid, view.external)
        }) {
            self.allocations.retry_refused();
        }
        if view.deleting || old.is_some_and(|old| old.deleting) {
            // The usage of a terminating subnet names the remaining ports.
            self.usage_stale.insert(name.clone());
        }
        if view.deleting {
            self.terminating_subnets.insert(name.clone());
        } else {
            self.terminating_subnets.remove(&name);
        }
        self.subnet_views.set(&name, Some(Arc::new(view)));
        self.project_gateway(&name);
        self.want_u2o(&name, old);
        self.want_querier(&name);
        self.select_nodes(&Selecting::Gateways(name.clone()));
        self.requeue_retained(|_, allocation| allocation.subnet == name);
        self.project_pools(&name);
    }

    /// Records a change of an IP object, which may block a terminating subnet.
    pub(super) fn note_holder(&mut self, subnet: &str) {
        let Some((name, view)) = self.subnet_views.get_key_value(subnet) else { return };
        if view.deleting {
            self.usage_stale.insert(name.clone());
        }
        // A pinned subnet may now be free to move.
        self.subnets_stale |= view.stays;
    }

    /// MAC address of a subnet's router port, as the database has it.
    pub(super) fn router_mac(&self, subnet: &str) -> Option<mac::Mac> {
        let view = self.subnet_views.get(subnet)?;
        self.router_macs.get(&*names::router_port(&view.spec.vpc, subnet)).copied()
    }

    /// Re-evaluates a node selector.
    fn select_nodes(&mut self, who: &Selecting) {
        self.selections.set(who, self.nodes_for(who).map(Arc::new));
    }

    /// `None` if the object has no node selector.
    pub(super) fn nodes_for(&self, who: &Selecting) -> Option<Vec<Arc<str>>> {
        let matching = |selectors: &[LabelSelector]| -> Vec<Arc<str>> {
            let nodes = self.nodes.iter().filter(|(_, node)| {
                selectors.iter().any(|selector| bindings::matches(selector, &node.object.meta.labels))
            });
            nodes.map(|(name, _)| name.clone()).collect()
        };
        match who {
            Selecting::Gateways(subnet) => {
                let spec = &self.subnet_views.get(subnet)?.spec;
                let selecting = spec.gateway_type == "centralized" && !spec.gateway_node_selectors.is_empty();
                selecting.then(|| matching(&spec.gateway_node_selectors))
            }
            Selecting::Bfd(vpc) => {
                let vpc = &self.vpcs.get(vpc)?.view;
                let port = vpc.spec.bfd_port.as_ref().filter(|port| port.enabled)?;
                Some(match &port.node_selector {
                    Some(selector) => matching(std::slice::from_ref(selector)),
                    None => self.nodes.keys().cloned().collect(),
                })
            }
            Selecting::External => {
                let external =
                    |spec: &crds::VpcSpec| spec.enable_external || !spec.extra_external_subnets.is_empty();
                self.vpcs.values().any(|vpc| external(&vpc.view.spec)).then(|| {
                    let gateway = |labels: &StringMap| {
                        labels.get(keys::EXTERNAL_GW_LABEL).is_some_and(|value| &**value == "true")
                    };
                    let nodes = self.nodes.iter().filter(|(_, node)| gateway(&node.object.meta.labels));
                    nodes.map(|(name, _)| name.clone()).collect()
                })
            }
        }
    }

    /// Records the UUID, or the deletion, of a row that a status names.
    pub fn note_row(&mut self, row: &RowKey, uuid: Option<ovsdb::Uuid>) {
        self.row_uuids.set(row, uuid.map(|uuid| uuid.to_string().into()));
    }

    /// Which subnets a VPC has, and which subnet a router port belongs to.
    pub(super) fn index_networks(&mut self) {
        let mut index: BTreeMap<Arc<str>, BTreeSet<Arc<str>>> = BTreeMap::new();
        self.router_ports.clear();
        // A subnet of another CNI is on no router, whatever its `vpc` says.
        for (name, view) in self.subnet_views.iter().filter(|(_, view)| view.is_ovn()) {
            index.entry(view.spec.vpc.as_str().into()).or_default().insert(name.clone());
            self.router_ports.insert(names::router_port(&view.spec.vpc, name).into(), name.clone());
        }
        self.vpc_subnets.replace(index);
    }

    fn list_overlays(&mut self) {
        let served = self.subnet_views.iter().filter(|(_, view)| {
            view.supported
                && view.has_logical_gateway()
                && view.invalid.is_none()
                && view.is_ovn()
                && *view.spec.vpc == *self.config.cluster_router
        });
        let list: Vec<Overlay> = served
            .map(|(name, view)| Overlay {
                name: name.clone(),
                nets: net::parse_dual_cidrs(&view.spec.cidr_block).unwrap_or_default(),
                distributed: view.spec.gateway_type != "centralized" && *name != self.config.node_switch,
            })
            .collect();
        if *self.overlays != list {
            self.overlays = Arc::new(list);
            self.changed.insert(ReadKey::Overlays);
        }
        self.update_admitted_nodes();
    }

    /// Recomputes the node addresses that private subnets admit.
    fn update_admitted_nodes(&mut self) {
        let private = self.subnet_views.values().filter(|view| {
            view.spec.private
                && view.supported
                && view.invalid.is_none()
                && view.is_ovn()
                && *view.spec.vpc == *self.config.cluster_router
        });
        let (mut v4, mut v6) = (false, false);
        for nets in private.filter_map(|view| net::parse_dual_cidrs(&view.spec.cidr_block).ok()) {
            v4 |= nets.v4.is_some();
            v6 |= nets.v6.is_some();
        }
        let mut gate = NodeGate { v4: v4.then(BTreeSet::new), v6: v6.then(BTreeSet::new) };
        if v4 || v6 {
            for ip in self.node_ips.iter() {
                match ip {
                    IpAddr::V4(ip) => gate.v4.as_mut().map(|set| set.insert(*ip)),
                    IpAddr::V6(ip) => gate.v6.as_mut().map(|set| set.insert(*ip)),
                };
            }
        }
        if *self.node_gate != gate {
            self.node_gate = Arc::new(gate);
            self.changed.insert(ReadKey::NodeGate);
        }
    }

    pub(super) fn bind(&mut self, namespace: &Arc<str>) {
        let Some(labels) = self.namespaces.get(namespace).map(|s| s.view.clone()) else { return };
        let vpcs = self.vpcs.iter().map(|(name, stored)| (name, &*stored.view));
        let bound = bindings::bound(&self.config, &self.subnet_views, vpcs, namespace, &labels.1);
        if self.bindings.set(namespace, Some(Arc::new(bound))) {
            self.requeue_retained(|kept, _| kept.namespace == *namespace);
            self.allocations.retry_refused();
        }
    }
}
