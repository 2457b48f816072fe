//! Subnet and VPC updates, and the pools, namespace bindings and indexes that depend on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{keys, net};

use super::acceptance::{self, Context};
use super::vpcs;
use crate::ipam::mac;
use crate::model::compiled::RowKey;
use crate::model::projected::{Overlay, Selecting, SubnetView, VpcView};
use crate::model::watched::{Subnet, Vpc};
use crate::world::addresses::{eips, querier};
use crate::world::{ReadKey, Stored, World};

/// Whether the subnet has Weir's finalizer.
pub(in crate::world) fn has_finalizer(subnet: &Subnet) -> bool {
    subnet.meta.finalizers.iter().any(|f| [keys::FINALIZER, keys::DEPRECATED_FINALIZER].contains(&&**f))
}

impl World {
    /// A status update triggers validation only if it changes what is known of the accepted spec.
    pub(in crate::world) fn set_subnet(&mut self, subnet: Arc<Subnet>) {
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
            self.changed.insert(ReadKey::HadQuerier(name.clone()));
        }
        if has_finalizer(&subnet) && !old.as_deref().is_some_and(has_finalizer) {
            // Ports wait for that.
            self.allocations.retry_refused();
        }
        let decides = |subnet: &Subnet| {
            let meta = &subnet.meta;
            let served = (has_finalizer(subnet), subnet.status.conditions.is_empty());
            let history = (acceptance::is_validated(subnet), acceptance::was_accepted(subnet), served);
            (meta.uid.clone(), meta.created_at, meta.deleting_at.is_some(), history)
        };
        let same = old.is_some_and(|old| {
            decides(&old) == decides(&subnet)
                && (&old.spec, &old.status.accepted_spec) == (&subnet.spec, &subnet.status.accepted_spec)
        });
        self.acceptance.stale.extend((!same).then_some(name));
    }

    pub(in crate::world) fn set_vpc(&mut self, vpc: Arc<Vpc>) {
        let name = vpc.meta.name.clone();
        let view = Arc::new(vpcs::project(&self.config, &vpc, self.vpcs.get(&name).map(|old| &*old.view)));
        if self.vpcs.get(&name).is_none_or(|old| old.object.status.subnets != vpc.status.subnets) {
            let listed = vpc.status.subnets.iter().map(|subnet| subnet.as_str().into());
            self.acceptance.stale.extend(self.listed_subnets.set(&name, listed));
        }
        let old = self.vpcs.insert(name.clone(), Stored { object: vpc, view });
        self.note_vpc(name, old.map(|old| old.view));
    }

    pub(in crate::world) fn remove_vpc(&mut self, name: &Arc<str>) {
        self.acceptance.stale.extend(self.listed_subnets.set(name, []));
        let old = self.vpcs.remove(name);
        self.note_vpc(name.clone(), old.map(|old| old.view));
    }

    fn note_vpc(&mut self, name: Arc<str>, old: Option<Arc<VpcView>>) {
        self.note_admitted(&name);
        let new = self.vpc(&name);
        if old == new {
            return;
        }
        let [before, now] =
            [&old, &new].map(|it| eips::externals(it.as_deref(), &self.config.external_gateway_switch));
        self.note_externals(before, now);
        self.select_for_vpc(&name);
        self.binders.note_vpc(&self.config, &name, old.as_deref(), new.as_deref());
        self.acceptance.vpc_changed(&name);
        self.domains.stale.insert(name.clone());
        self.changed.insert(ReadKey::Vpc(name));
    }

    /// Recomputes what is stale among subnets and all that depends on them.
    pub(crate) fn judge_subnets(&mut self) {
        for subnet in std::mem::take(&mut self.pools.stale) {
            self.project_pools(&subnet);
        }
        self.project_providers();
        if !self.acceptance.stale.is_empty() {
            // Decisions made before everything was listed may rest on partial data.
            self.validate(self.allocations.started);
        }
        self.project_vlans();
        self.index_domains();
        self.bind_stale();
    }

    /// Validates the stale subnets. With `remember`, the specs that are in effect count as accepted.
    pub(in crate::world) fn validate(&mut self, remember: bool) {
        let mut acceptance = std::mem::take(&mut self.acceptance);
        let views = self.with_context(remember, |around| acceptance.project(around));
        self.acceptance = acceptance;
        let mut views = Vec::from_iter(views);
        // Deleted ones first, which frees their addresses.
        views.sort_by_key(|(_, view)| view.is_some());
        let mut changed = Vec::new();
        for (name, view) in views {
            let old = self.subnet(&name);
            // The interim gateway follows from allocations, not from objects.
            let serving = |view: &SubnetView| old.as_ref().filter(|old| old.uid == view.uid)?.serving.clone();
            match view.map(|view| SubnetView { serving: serving(&view), ..view }) {
                same if same.as_ref() == old.as_deref() => continue,
                Some(view) => self.adopt_view(name.clone(), old.as_deref(), view),
                None => self.forget_subnet(name.clone()),
            }
            changed.push((name, old));
        }
        self.index_subnets(&changed);
    }

    /// Calls a function with the inputs of subnet validation.
    pub(in crate::world) fn with_context<T>(
        &self,
        remember: bool,
        function: impl FnOnce(&Context<'_>) -> T,
    ) -> T {
        function(&Context {
            config: &self.config,
            subnets: &self.subnets,
            vpc: &|name| self.vpc(name),
            stores: self.stores(),
            nodes: self.node_index.by_ip(),
            node_names: self.node_index.names(),
            before: remember.then_some(&*self.subnet_views),
            externals: &self.externals,
            pinned_vpc: &|subnet, asked| self.pinned_vpc(subnet, asked),
            pinned_provider: &|subnet| self.pinned_provider(subnet),
        })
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
        self.usage.forget(&name);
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
            self.usage.mark_reconfigured(name.clone());
            if let Err(error) = self.ipam.set_subnet(&name, &view.spec) {
                view.invalid = Some((error.reason().into(), error.to_string().into()));
            }
            let mac = self.rows.router_port(&view.spec.vpc, &name).and_then(|port| port.mac);
            self.ipam.set_router_mac(&name, mac);
            self.allocations.retry_refused();
        } else if old.is_none_or(|old| {
            (old.deleting, &old.invalid, old.external) != (view.deleting, &view.invalid, view.external)
        }) {
            self.allocations.retry_refused();
        }
        if view.deleting || old.is_some_and(|old| old.deleting) {
            // The usage of a terminating subnet names the remaining ports.
            self.usage.mark_stale(name.clone());
        }
        if view.deleting {
            self.terminating_subnets.insert(name.clone());
        } else {
            self.terminating_subnets.remove(&name);
        }
        let provider = view.spec.provider.clone();
        self.subnet_views.set(&name, Some(Arc::new(view)));
        if old.is_none_or(|old| old.spec.provider != provider) {
            self.rename_waiting_vips(&name);
        }
        self.project_gateway(&name);
        self.want_u2o(&name, old);
        self.want_querier(&name);
        self.select_nodes(&Selecting::Gateways(name.clone()));
        self.requeue_retained(|_, allocation| allocation.subnet == name);
        self.project_pools(&name);
    }

    /// Records a change of an IP object, which may block a terminating subnet.
    pub(in crate::world) fn note_holder(&mut self, subnet: &str) {
        let Some((name, view)) = self.subnet_views.get_key_value(subnet) else { return };
        if view.deleting {
            self.usage.mark_stale(name.clone());
        }
        // A pinned subnet may now be free to move.
        self.acceptance.stale.extend(view.stays.then(|| name.clone()));
    }

    /// MAC address of a subnet's router port, as the database has it.
    pub(in crate::world) fn router_mac(&self, subnet: &str) -> Option<mac::Mac> {
        let view = self.subnet_views.get(subnet)?;
        self.rows.router_port(&view.spec.vpc, subnet)?.mac
    }

    /// Records the UUID, or the deletion, of a row that a status names.
    pub(crate) fn set_uuid(&mut self, row: &RowKey, uuid: Option<ovsdb::Uuid>) {
        self.rows.set_uuid(row, uuid);
    }

    /// Updates the indexes for subnets whose view has changed, each given with its former view.
    pub(in crate::world) fn index_subnets(&mut self, changed: &[(Arc<str>, Option<Arc<SubnetView>>)]) {
        let mut members: BTreeMap<Arc<str>, BTreeSet<Arc<str>>> = BTreeMap::new();
        let mut in_default = false;
        for (name, old) in changed {
            let new = self.subnet(name);
            self.note_binding(name, old.as_deref(), new.as_deref());
            // A subnet of another CNI is on no router, whatever its `vpc` says.
            let [left, joined] = [old, &new].map(|it| Some(&*it.as_ref().filter(|it| it.is_ovn())?.spec.vpc));
            self.rows.set_router_of(name, joined);
            for vpc in [left, joined].into_iter().flatten() {
                in_default |= *vpc == *self.config.cluster_router;
                self.domains.stale.insert(vpc.into());
                if left != joined {
                    let subnets =
                        members.entry(vpc.into()).or_insert_with(|| (*self.vpc_subnets(vpc)).clone());
                    if Some(vpc) == joined {
                        subnets.insert(name.clone())
                    } else {
                        subnets.remove(name)
                    };
                }
            }
            self.index_overlay(name);
            self.vlans.stale |= old.iter().chain(&new).any(|view| !view.spec.vlan.is_empty());
        }
        for (vpc, subnets) in members {
            self.vpc_subnets.set(&vpc, (!subnets.is_empty()).then(|| Arc::new(subnets)));
        }
        if in_default {
            self.update_admitted_nodes();
        }
    }

    /// The subnets on a VPC's router.
    pub(in crate::world) fn subnets_of(
        &self,
        vpc: &str,
    ) -> impl Iterator<Item = (&Arc<str>, &Arc<SubnetView>)> {
        let names = self.vpc_subnets.get(vpc).into_iter().flat_map(|names| names.iter());
        names.filter_map(|name| self.subnet_views.get_key_value(name))
    }

    /// Updates a subnet's entry among the overlays, and marks the nodes whose addresses are inside it.
    fn index_overlay(&mut self, name: &Arc<str>) {
        let served = self.subnet_views.get(name).filter(|view| {
            view.has_switch() && view.has_logical_gateway() && *view.spec.vpc == *self.config.cluster_router
        });
        let new = served.map(|view| Overlay {
            name: name.clone(),
            nets: net::parse_dual_cidrs(&view.spec.cidr_block).unwrap_or_default(),
            distributed: view.spec.gateway_type != "centralized" && *name != self.config.node_switch,
        });
        let place = self.overlays.binary_search_by(|overlay| overlay.name.cmp(name));
        let old = place.ok().map(|at| self.overlays[at].clone());
        if old == new {
            return;
        }
        for net in old.iter().chain(&new).flat_map(|overlay| overlay.nets.iter()) {
            if self.node_index.ips().range(net.network()..=net.broadcast()).next().is_some() {
                let inside = self.nodes.iter().filter(|(_, node)| {
                    net::DualIps { v4: node.view.ipv4, v6: node.view.ipv6 }.iter().any(|ip| net.contains(&ip))
                });
                self.changed.extend(inside.map(|(name, _)| ReadKey::Node(name.clone())));
            }
        }
        let (Ok(at) | Err(at)) = place;
        Arc::make_mut(&mut self.overlays).splice(at..at + usize::from(old.is_some()), new);
        self.changed.insert(ReadKey::Overlays);
    }
}
