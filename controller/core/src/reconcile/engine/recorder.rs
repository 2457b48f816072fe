//! The [`View`] passed to compile functions. It reads from the world and records every read.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use ovsdb::Schema;

use crate::compile::view::View;
use crate::model::compiled::RowKey;
use crate::model::config::Config;
use crate::model::dependencies::{ReadKey, StoreKey};
use crate::model::projected::{
    Allocation, AllocationStatus, EipView, FailoverState, Interfaces, IpPoolView, NodeGate, NodeView,
    Overlay, PodView, PoolUsage, ProviderView, RetainedView, Selecting, SubnetView, Usage, VipView, VlanView,
    VmView, VpcView,
};
use crate::stores::StoreReader;
use crate::world::World;

/// The database schema, as visible to compile functions.
#[derive(Clone, Default)]
pub(crate) struct SchemaFacts(pub Option<Arc<Schema>>);

pub(super) struct Recorder<'a> {
    world: &'a World,
    schema: &'a SchemaFacts,
    /// `None` if reads are not recorded.
    reads: Option<RefCell<Vec<ReadKey>>>,
}

impl<'a> Recorder<'a> {
    pub(super) fn new(world: &'a World, schema: &'a SchemaFacts) -> Self {
        Self { world, schema, reads: Some(RefCell::default()) }
    }

    /// A view that records nothing, for recompiling a unit whose reads are known.
    pub(super) fn unrecorded(world: &'a World, schema: &'a SchemaFacts) -> Self {
        Self { world, schema, reads: None }
    }

    /// Everything that was read, sorted, each once.
    pub(super) fn into_reads(self) -> Vec<ReadKey> {
        let mut reads = self.reads.map(RefCell::into_inner).unwrap_or_default();
        reads.sort_unstable();
        reads.dedup();
        reads
    }

    fn note(&self, key: impl FnOnce() -> ReadKey) {
        if let Some(reads) = &self.reads {
            reads.borrow_mut().push(key());
        }
    }
}

impl View for Recorder<'_> {
    fn config(&self) -> &Config {
        &self.world.config
    }
    fn pod(&self, namespace: &str, name: &str) -> Option<Arc<PodView>> {
        let (namespace, name) = self.world.pod_name(namespace, name);
        let view = self.world.pod_view(&namespace, &name);
        self.note(|| ReadKey::Pod(namespace, name));
        view
    }
    fn node(&self, name: &str) -> Option<Arc<NodeView>> {
        self.note(|| ReadKey::Node(name.into()));
        self.world.node_view(name)
    }
    fn subnet(&self, name: &str) -> Option<Arc<SubnetView>> {
        self.note(|| ReadKey::Subnet(name.into()));
        self.world.subnet(name)
    }
    fn vpc(&self, name: &str) -> Option<Arc<VpcView>> {
        self.note(|| ReadKey::Vpc(name.into()));
        self.world.vpc(name)
    }
    fn vpc_subnets(&self, vpc: &str) -> Arc<BTreeSet<Arc<str>>> {
        self.note(|| ReadKey::VpcSubnets(vpc.into()));
        self.world.vpc_subnets(vpc)
    }
    fn holder(&self, subnet: &str, ip: std::net::IpAddr) -> Option<Arc<str>> {
        self.note(|| ReadKey::Store(StoreKey::Holders(subnet.into())));
        self.world.holder(subnet, ip)
    }
    fn pool_of(&self, subnet: &str, ip: std::net::IpAddr) -> Option<Arc<str>> {
        self.note(|| ReadKey::Store(StoreKey::Holders(subnet.into())));
        self.world.pool_of(subnet, ip)
    }
    fn overlays(&self) -> Arc<Vec<Overlay>> {
        self.note(|| ReadKey::Overlays);
        self.world.overlays()
    }
    fn overlays_around(&self, node: &str) -> Arc<Vec<Overlay>> {
        self.note(|| ReadKey::Node(node.into()));
        self.world.overlays()
    }
    fn node_gate(&self) -> Arc<NodeGate> {
        self.note(|| ReadKey::NodeGate);
        self.world.node_gate()
    }
    fn selected_nodes(&self, who: &Selecting) -> Arc<Vec<Arc<str>>> {
        self.note(|| ReadKey::SelectedNodes(who.clone()));
        self.world.selected_nodes(who)
    }
    fn active_gateway(&self, subnet: &str) -> Option<Arc<str>> {
        self.note(|| ReadKey::ActiveGateway(subnet.into()));
        self.world.active_gateway(subnet)
    }
    fn had_querier(&self, subnet: &str) -> bool {
        self.note(|| ReadKey::HadQuerier(subnet.into()));
        self.world.had_querier(subnet)
    }
    fn row_uuid(&self, row: &RowKey) -> Option<Arc<str>> {
        self.note(|| ReadKey::RowUuid(row.clone()));
        self.world.uuid_of(row)
    }
    fn vip_ports(&self, address: &str) -> Arc<BTreeSet<Arc<str>>> {
        self.note(|| ReadKey::VipPorts(address.into()));
        self.world.vip_ports(address)
    }
    fn namespace(&self, name: &str) -> Option<Arc<str>> {
        self.note(|| ReadKey::Namespace(name.into()));
        self.world.namespace(name).map(|namespace| namespace.0.clone())
    }
    fn lease(&self, port: &str) -> AllocationStatus {
        let state = self.world.lease(port);
        let port = match &state {
            AllocationStatus::Held(allocation) => allocation.port.clone(),
            _ => port.into(),
        };
        self.note(|| ReadKey::Lease(port));
        state
    }
    fn usage(&self, subnet: &str) -> Arc<Usage> {
        self.note(|| ReadKey::Usage(subnet.into()));
        self.world.usage(subnet)
    }
    fn node_names(&self) -> Arc<BTreeSet<Arc<str>>> {
        self.note(|| ReadKey::NodeNames);
        self.world.node_names()
    }
    fn namespace_subnets(&self, namespace: &str) -> Arc<Vec<Arc<str>>> {
        self.note(|| ReadKey::NamespaceSubnets(namespace.into()));
        self.world.namespace_subnets(namespace)
    }
    fn orphan_ip(&self, name: &str) -> Option<Arc<str>> {
        self.note(|| ReadKey::OrphanIp(name.into()));
        self.world.orphan_ip(name)
    }
    fn machine(&self, namespace: &str, name: &str) -> Option<Arc<VmView>> {
        self.note(|| ReadKey::Machine(namespace.into(), name.into()));
        self.world.machine(namespace, name)
    }
    fn interfaces(&self, namespace: &str, name: &str) -> Option<Arc<Interfaces>> {
        self.note(|| ReadKey::Interfaces(namespace.into(), name.into()));
        self.world.interfaces(namespace, name)
    }
    fn ippool(&self, name: &str) -> Option<Arc<IpPoolView>> {
        self.note(|| ReadKey::IpPool(name.into()));
        self.world.ippool(name)
    }
    fn pool_usage(&self, name: &str) -> Arc<PoolUsage> {
        self.note(|| ReadKey::PoolUsage(name.into()));
        self.world.pool_usage(name)
    }
    fn namespace_pools(&self, namespace: &str) -> Arc<Vec<Arc<str>>> {
        self.note(|| ReadKey::NamespacePools(namespace.into()));
        self.world.namespace_pools(namespace)
    }
    fn provider_network(&self, name: &str) -> Option<Arc<ProviderView>> {
        self.note(|| ReadKey::ProviderNetwork(name.into()));
        self.world.provider_network(name)
    }
    fn vip(&self, name: &str) -> Option<Arc<VipView>> {
        self.note(|| ReadKey::Vip(name.into()));
        self.world.vip(name)
    }
    fn ovn_eip(&self, name: &str) -> Option<Arc<EipView>> {
        self.note(|| ReadKey::OvnEip(name.into()));
        self.world.ovn_eip(name)
    }
    fn peers(&self, subnet: &str) -> Arc<Vec<Arc<Allocation>>> {
        self.note(|| ReadKey::Peers(subnet.into()));
        self.world.peers(subnet)
    }
    fn vlan(&self, name: &str) -> Option<Arc<VlanView>> {
        self.note(|| ReadKey::Vlan(name.into()));
        self.world.vlan(name)
    }
    fn standing(&self, port: &str, chassis: &str) -> FailoverState {
        self.note(|| ReadKey::Standing(port.into()));
        self.world.standing(port, chassis)
    }
    fn router_gateways(&self, subnet: &str) -> Option<Arc<str>> {
        self.note(|| ReadKey::RouterGateways(subnet.into()));
        self.world.router_gateways(subnet)
    }
    fn kept(&self, port: &str) -> Option<Arc<RetainedView>> {
        self.note(|| ReadKey::Kept(port.into()));
        self.world.kept(port)
    }
    fn stores(&self) -> StoreReader<'_> {
        self.world.stores().recording(self.reads.as_ref())
    }
    fn has_column(&self, table: &str, column: &str) -> bool {
        self.note(|| ReadKey::Schema);
        self.schema.0.as_ref().is_some_and(|schema| schema.column(table, column).is_some())
    }
}

/// Calls a function with a view that records nothing.
pub(crate) fn look<T>(world: &World, schema: &SchemaFacts, function: impl FnOnce(&dyn View) -> T) -> T {
    function(&Recorder::unrecorded(world, schema))
}
