//! Compares the incremental views and indexes with those of a world that lists the same objects once.
//! Allocations depend on history and are not rebuilt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::addresses::allocations::Owner;
use super::{Stored, World};
use crate::model::compiled::Kind;
use crate::model::projected::UnitKey;
use crate::model::verify::Differences;
use crate::model::watched::Object;

impl World {
    /// Every unit that exists because an object (or the flags) says so.
    pub(crate) fn unit_keys(&self) -> BTreeSet<UnitKey> {
        let config = &self.config;
        let mut units: BTreeSet<UnitKey> = [
            UnitKey::Globals,
            UnitKey::Vpc(config.cluster_router.clone()),
            UnitKey::Subnet(config.node_switch.clone()),
            UnitKey::Subnet(config.default_ls.clone()),
        ]
        .into();
        let kinds: Vec<Kind> = self.intake.listed().filter(|kind| *kind != Kind::Ip).collect();
        for object in kinds.into_iter().flat_map(|kind| self.names(kind)) {
            units.extend(UnitKey::of(&object));
        }
        units.extend(self.rows.orphans().map(|name| UnitKey::Ip(name.clone())));
        units.extend(self.retention.kept.keys().map(|port| UnitKey::Kept(port.clone())));
        units
    }

    /// Ports whose rows are protected from garbage collection.
    pub(crate) fn foreign_ports(&self) -> impl Iterator<Item = &Arc<str>> {
        self.rows.protected()
    }

    /// Which spec of a Vpc was accepted last is known here before its status says so.
    fn with_history(&self, object: Object) -> Object {
        let Object::Vpc(vpc) = &object else { return object };
        let Some(view) = self.vpc(&vpc.meta.name).filter(|view| !view.never_accepted) else { return object };
        let mut vpc = (**vpc).clone();
        vpc.status.accepted_spec = serde_json::to_value(&view.spec).ok();
        Object::Vpc(Arc::new(vpc))
    }

    /// The lists that a new world would load.
    pub(crate) fn lists(&self) -> impl Iterator<Item = (Kind, Vec<Object>)> {
        self.intake.listed().map(|kind| {
            let objects = self.names(kind).into_iter().filter_map(|object| self.object(&object));
            (kind, objects.map(|object| self.with_history(object)).collect())
        })
    }

    /// Compares with a world rebuilt from the same objects.
    pub(crate) fn verify(&self, unix_s: i64, found: &mut Differences) {
        let mut fresh = World::new(self.config.clone());
        fresh.node_index = self.node_index.only_probe_results();
        fresh.stores.rule_vpcs = self.stores.rule_vpcs.clone();
        for (kind, objects) in self.lists() {
            fresh.replace_all(unix_s, kind, objects);
        }
        // Which of two subnets came first is history until their status records it.
        let listed: Vec<_> =
            fresh.subnet_views.iter().map(|(name, it)| (name.clone(), Some(it.clone()))).collect();
        fresh.subnet_views = self.subnet_views.clone();
        fresh.index_subnets(&listed);
        fresh.acceptance.stale.extend(self.subnet_views.keys().chain(self.subnets.keys()).cloned());
        fresh.validate(true);
        fresh.judge_subnets();
        // So are preallocated addresses, until the IPPool records them.
        for subnet in &self.pools.lacking {
            let chosen = self.pools.views.iter().filter(|(_, v)| v.subnet == *subnet && v.fill.is_some());
            let chosen = chosen.filter(|(name, _)| self.pools.objects.contains_key(*name));
            for (name, view) in chosen {
                fresh.pools.views.set(name, Some(view.clone()));
            }
            fresh.project_pools(subnet);
        }
        found.same(|| "namespaces with pods".into(), &self.pods.len(), &fresh.pods.len());
        for (namespace, pods) in &self.pods {
            let rebuilt = fresh.pods.get(namespace);
            found.maps(
                &format!("pod of {namespace}"),
                pods.iter().map(|(name, stored)| (name, &stored.view)),
                rebuilt.into_iter().flatten().map(|(name, stored)| (name, &stored.view)),
            );
        }
        self.stores.verify(&mut fresh.stores, found);
        found.maps("Vlan", &*self.vlans.views, &*fresh.vlans.views);
        found.maps("node", views(&self.nodes), views(&fresh.nodes));
        found.maps("namespace", views(&self.namespaces), views(&fresh.namespaces));
        found.maps("VPC", views(&self.vpcs), views(&fresh.vpcs));
        found.maps("subnet", &*self.subnet_views, &*fresh.subnet_views);
        let terminating_subnets = self.subnet_views.iter().filter(|(_, view)| view.deleting);
        let terminating_subnets: BTreeSet<Arc<str>> =
            terminating_subnets.map(|(name, _)| name.clone()).collect();
        found.same(|| "terminating subnets".into(), &self.terminating_subnets, &terminating_subnets);
        found.maps("subnets of namespace", &*self.bindings, &*fresh.bindings);
        found.maps("subnets of VPC", &*self.vpc_subnets, &*fresh.vpc_subnets);
        found.same(|| "overlays".into(), &self.overlays, &fresh.overlays);
        self.node_index.verify(&fresh.node_index, found);
        self.rows.verify(&fresh.rows, found);
        found.same(|| "checksums".into(), self.checksums(), fresh.checksums());
        // Whether a Vip wants its port depends on allocations.
        let wanted = |world: &World| -> BTreeMap<Arc<str>, Owner> {
            let all = world.allocations.wanted.iter().filter(|(_, owner)| !matches!(owner, Owner::Vip(_)));
            all.map(|(port, owner)| (port.clone(), owner.clone())).collect()
        };
        found.same(|| "desired ports".into(), &wanted(self), &wanted(&fresh));
        found.maps("ports of virtual IP", self.port_vips.all(), fresh.port_vips.all());
        found.maps("provider network", &*self.providers.views, &*fresh.providers.views);
        // So does whether a preallocation succeeds.
        let lacks = |name: &Arc<str>| {
            let chooses = self.pools.objects.get(name).is_some_and(|pool| pool.spec.pre_allocate);
            chooses && self.pools.views.get(name).is_some_and(|view| view.invalid.is_some())
        };
        let settled = |world: &World| -> BTreeMap<Arc<str>, Arc<crate::model::projected::IpPoolView>> {
            let views = world.pools.views.iter().filter(|(name, _)| !lacks(name));
            views.map(|(name, view)| (name.clone(), view.clone())).collect()
        };
        found.maps("IPPool", &settled(self), &settled(&fresh));
        let vms = |world: &World| -> BTreeMap<String, Arc<crate::model::projected::VmView>> {
            let views = world.vms.views.iter();
            views.map(|((namespace, name), view)| (format!("{namespace}/{name}"), view.clone())).collect()
        };
        found.maps("machine", &vms(self), &vms(&fresh));
        found.maps("IPPools of namespace", &*self.pools.by_namespace, &*fresh.pools.by_namespace);
        self.selections.verify(&fresh.selections, found);
        found.maps("pod interfaces", &*self.attachments.pods, &*fresh.attachments.pods);
        self.verify_allocated(found);
        self.usage.verify(&self.ipam, found);
    }

    /// Vips and OvnEips depend on allocations, so their views are recomputed in place.
    fn verify_allocated(&self, found: &mut Differences) {
        let vips =
            self.vips.objects.iter().map(|(name, vip)| (name.clone(), Arc::new(self.view_of_vip(vip))));
        found.maps("Vip", &*self.vips.views, &vips.collect::<BTreeMap<_, _>>());
        let eips =
            self.eips.objects.iter().map(|(name, eip)| (name.clone(), Arc::new(self.view_of_eip(eip))));
        found.maps("OvnEip", &*self.eips.views, &eips.collect::<BTreeMap<_, _>>());
        let peers = self.subnet_views.keys().chain(self.eips.peers.keys());
        let peers = peers.filter_map(|subnet| Some((subnet.clone(), self.eips.ready_peers(subnet)?)));
        found.maps("BFD peers in subnet", &*self.eips.peers, &peers.collect::<BTreeMap<_, _>>());
    }
}

fn views<T, V>(stored: &super::ByName<Stored<T, V>>) -> impl Iterator<Item = (&Arc<str>, &Arc<V>)> {
    stored.iter().map(|(name, stored)| (name, &stored.view))
}
