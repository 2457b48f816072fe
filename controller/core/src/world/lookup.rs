//! Read access to the world: objects for publish, views for compile.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::World;
use super::addresses::querier;
use crate::model::compiled::{Kind, ObjectRef, RowKey};
use crate::model::config::Config;
use crate::model::projected::{
    Allocation, AllocationStatus, EipView, FailoverState, Interfaces, IpPoolView, NodeGate, NodeView,
    Overlay, PodView, PoolUsage, ProviderView, RetainedView, Selecting, SubnetView, Usage, VipView, VlanView,
    VmView, VpcView,
};
use crate::model::watched::{Object, StringMap};

impl World {
    pub(super) fn names(&self, kind: Kind) -> BTreeSet<ObjectRef> {
        match kind {
            Kind::Pod => self
                .pods
                .iter()
                .flat_map(|(ns, pods)| {
                    pods.keys().map(move |name| ObjectRef::namespaced(kind, ns.clone(), name.clone()))
                })
                .collect(),
            Kind::Ip => self.ips.keys().map(|name| ObjectRef::cluster(kind, name.clone())).collect(),
            _ => self.stores.of_kind(kind).map(|(object, _)| object.clone()).collect(),
        }
    }

    /// The object as the watch delivered it last.
    pub(crate) fn object(&self, object: &ObjectRef) -> Option<Object> {
        let name = &object.name;
        match object.kind {
            Kind::Pod => Some(Object::Pod(self.stored_pod(&object.namespace, name)?.object.clone())),
            Kind::Ip => self.ips.get(name).cloned().map(Object::Ip),
            _ => self.stores.find(object),
        }
    }

    /// See [`crate::compile::view::View::config`].
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }
    /// See [`crate::compile::view::View::pod`].
    pub(crate) fn pod_view(&self, namespace: &str, name: &str) -> Option<Arc<PodView>> {
        self.stored_pod(namespace, name).map(|s| s.view.clone())
    }
    /// The interned namespace and name of a pod.
    pub(crate) fn pod_name(&self, namespace: &str, name: &str) -> (Arc<str>, Arc<str>) {
        match self.stored_pod(namespace, name) {
            Some(stored) => (stored.object.meta.namespace.clone(), stored.object.meta.name.clone()),
            None => (namespace.into(), name.into()),
        }
    }
    /// See [`crate::compile::view::View::node`].
    pub(crate) fn node_view(&self, name: &str) -> Option<Arc<NodeView>> {
        self.nodes.get(name).map(|s| s.view.clone())
    }
    /// See [`crate::compile::view::View::provider_network`].
    pub(crate) fn provider_network(&self, name: &str) -> Option<Arc<ProviderView>> {
        self.providers.views.get(name).cloned()
    }
    /// See [`crate::compile::view::View::subnet`].
    pub(crate) fn subnet(&self, name: &str) -> Option<Arc<SubnetView>> {
        self.subnet_views.get(name).cloned()
    }
    /// See [`crate::compile::view::View::vpc`].
    pub(crate) fn vpc(&self, name: &str) -> Option<Arc<VpcView>> {
        self.vpcs.get(name).map(|s| s.view.clone())
    }
    /// See [`crate::compile::view::View::vpc_subnets`].
    pub(crate) fn vpc_subnets(&self, vpc: &str) -> Arc<BTreeSet<Arc<str>>> {
        self.vpc_subnets.get(vpc).cloned().unwrap_or_default()
    }
    /// See [`crate::compile::view::View::overlays`].
    pub(crate) fn overlays(&self) -> Arc<Vec<Overlay>> {
        self.overlays.clone()
    }
    /// See [`crate::compile::view::View::node_gate`].
    pub(crate) fn node_gate(&self) -> Arc<NodeGate> {
        self.node_index.gate().clone()
    }
    /// See [`crate::compile::view::View::selected_nodes`].
    pub(crate) fn selected_nodes(&self, who: &Selecting) -> Arc<Vec<Arc<str>>> {
        self.selections.get(who)
    }
    /// See [`crate::compile::view::View::active_gateway`].
    pub(crate) fn active_gateway(&self, subnet: &str) -> Option<Arc<str>> {
        let active = &*self.subnets.get(subnet)?.status.activate_gateway;
        (!active.is_empty()).then(|| active.into())
    }
    /// See [`crate::compile::view::View::had_querier`].
    pub(crate) fn had_querier(&self, subnet: &str) -> bool {
        self.subnets.get(subnet).is_some_and(|subnet| querier::has(subnet))
    }
    /// See [`crate::compile::view::View::row_uuid`].
    pub(crate) fn uuid_of(&self, row: &RowKey) -> Option<Arc<str>> {
        self.rows.uuid(row)
    }
    /// See [`crate::compile::view::View::vip_ports`].
    pub(crate) fn vip_ports(&self, address: &str) -> Arc<BTreeSet<Arc<str>>> {
        Arc::new(self.port_vips.ports(address))
    }
    /// UID and labels of a namespace, see [`crate::compile::view::View::namespace`].
    pub(crate) fn namespace(&self, name: &str) -> Option<Arc<(Arc<str>, StringMap)>> {
        self.namespaces.get(name).map(|s| s.view.clone())
    }
    /// See [`crate::compile::view::View::lease`].
    pub(crate) fn lease(&self, port: &str) -> AllocationStatus {
        self.allocations.state(&self.ipam, port)
    }
    /// See [`crate::compile::view::View::holder`].
    pub(crate) fn holder(&self, subnet: &str, ip: std::net::IpAddr) -> Option<Arc<str>> {
        self.ipam.holder(subnet, ip).cloned()
    }
    /// See [`crate::compile::view::View::pool_of`].
    pub(crate) fn pool_of(&self, subnet: &str, ip: std::net::IpAddr) -> Option<Arc<str>> {
        self.ipam.pool_of(subnet, ip).cloned()
    }
    /// See [`crate::compile::view::View::usage`].
    pub(crate) fn usage(&self, subnet: &str) -> Arc<Usage> {
        self.usage.get(subnet)
    }
    /// See [`crate::compile::view::View::node_names`].
    pub(crate) fn node_names(&self) -> Arc<BTreeSet<Arc<str>>> {
        self.node_index.names().clone()
    }
    /// See [`crate::compile::view::View::namespace_subnets`].
    pub(crate) fn namespace_subnets(&self, namespace: &str) -> Arc<Vec<Arc<str>>> {
        self.bindings.get(namespace).cloned().unwrap_or_default()
    }
    /// See [`crate::compile::view::View::orphan_ip`].
    pub(crate) fn orphan_ip(&self, name: &str) -> Option<Arc<str>> {
        self.rows.orphan(name)
    }
    /// See [`crate::compile::view::View::machine`].
    pub(crate) fn machine(&self, namespace: &str, name: &str) -> Option<Arc<VmView>> {
        self.vms.view(namespace, name)
    }
    /// See [`crate::compile::view::View::interfaces`].
    pub(crate) fn interfaces(&self, namespace: &str, name: &str) -> Option<Arc<Interfaces>> {
        if self.attachments.pods.is_empty() {
            return None;
        }
        self.attachments.pods.get(&(namespace.into(), name.into())).cloned()
    }
    /// See [`crate::compile::view::View::ippool`].
    pub(crate) fn ippool(&self, name: &str) -> Option<Arc<IpPoolView>> {
        self.pools.views.get(name).cloned()
    }
    /// See [`crate::compile::view::View::pool_usage`].
    pub(crate) fn pool_usage(&self, name: &str) -> Arc<PoolUsage> {
        self.pools.usage.get(name).cloned().unwrap_or_default()
    }
    /// See [`crate::compile::view::View::namespace_pools`].
    pub(crate) fn namespace_pools(&self, namespace: &str) -> Arc<Vec<Arc<str>>> {
        self.pools.by_namespace.get(namespace).cloned().unwrap_or_default()
    }
    /// See [`crate::compile::view::View::vip`].
    pub(crate) fn vip(&self, name: &str) -> Option<Arc<VipView>> {
        self.vips.views.get(name).cloned()
    }
    /// See [`crate::compile::view::View::ovn_eip`].
    pub(crate) fn ovn_eip(&self, name: &str) -> Option<Arc<EipView>> {
        self.eips.views.get(name).cloned()
    }
    /// See [`crate::compile::view::View::peers`].
    pub(crate) fn peers(&self, subnet: &str) -> Arc<Vec<Arc<Allocation>>> {
        self.eips.peers.get(subnet).cloned().unwrap_or_default()
    }
    /// See [`crate::compile::view::View::vlan`].
    pub(crate) fn vlan(&self, name: &str) -> Option<Arc<VlanView>> {
        self.vlans.views.get(name).cloned()
    }
    /// See [`crate::compile::view::View::standing`].
    pub(crate) fn standing(&self, port: &str, chassis: &str) -> FailoverState {
        self.sessions.state(port, chassis)
    }
    /// See [`crate::compile::view::View::router_gateways`].
    pub(crate) fn router_gateways(&self, subnet: &str) -> Option<Arc<str>> {
        self.active_gateways.digest(subnet)
    }
    /// See [`crate::compile::view::View::kept`].
    pub(crate) fn kept(&self, port: &str) -> Option<Arc<RetainedView>> {
        self.retention.kept.get(port).cloned()
    }
}
