//! What a compile function may read.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::facts::{Facts, RowKey};
use crate::model::view::{
    Allocation, AllocationStatus, EipView, FailoverState, Interfaces, IpPoolView, NodeGate, NodeView,
    Overlay, PodView, PoolUsage, ProviderView, RetainedView, Selecting, SubnetView, UnitKey, Usage, VipView,
    VlanView, VmView, VpcView,
};
use crate::stores::StoreReader;

/// Reads of compile. Implemented by the engine; every call is recorded.
pub trait View {
    /// The controller's configuration. Constant for the process, not recorded.
    fn config(&self) -> &crate::model::io::Config;
    /// A pod.
    fn pod(&self, namespace: &str, name: &str) -> Option<Arc<PodView>>;
    /// A node.
    fn node(&self, name: &str) -> Option<Arc<NodeView>>;
    /// A subnet.
    fn subnet(&self, name: &str) -> Option<Arc<SubnetView>>;
    /// A Vpc.
    fn vpc(&self, name: &str) -> Option<Arc<VpcView>>;
    /// Names of the subnets whose spec names the VPC.
    fn vpc_subnets(&self, vpc: &str) -> Arc<BTreeSet<Arc<str>>>;
    /// The served overlay subnets of the default VPC, by name.
    fn overlays(&self) -> Arc<Vec<Overlay>>;
    /// Addresses of nodes that private subnets let in.
    fn node_gate(&self) -> Arc<NodeGate>;
    /// The nodes that a selector chooses, by name; all nodes where a Vpc's BFD port has
    /// no selector.
    fn selected_nodes(&self, who: &Selecting) -> Arc<Vec<Arc<str>>>;
    /// The gateway node that a subnet's status names.
    fn active_gateway(&self, subnet: &str) -> Option<Arc<str>>;
    /// A subnet's status says that it has a multicast querier.
    fn had_querier(&self, subnet: &str) -> bool;
    /// UUID of a row in the database, for statuses that name it (`DHCP_Options` of
    /// subnets only).
    fn row_uuid(&self, row: &RowKey) -> Option<Arc<str>>;
    /// Ports of pods that list the address among their virtual ones.
    fn vip_ports(&self, address: &str) -> Arc<BTreeSet<Arc<str>>>;
    /// UID of a namespace. Its labels decide by [`View::namespace_subnets`] and its like,
    /// so that an unrelated label compiles nothing.
    fn namespace(&self, name: &str) -> Option<Arc<str>>;
    /// The lease of a port.
    fn lease(&self, port: &str) -> AllocationStatus;
    /// Usage of a subnet.
    fn usage(&self, subnet: &str) -> Arc<Usage>;
    /// Names of all nodes (an index, changes only when a node comes or goes).
    fn node_names(&self) -> Arc<BTreeSet<Arc<str>>>;
    /// Names of the subnets bound to a namespace by `spec.namespaces` or selectors,
    /// or the default subnet when there is none (contract §2.2).
    fn namespace_subnets(&self, namespace: &str) -> Arc<Vec<Arc<str>>>;
    /// UID of the IP object of that name that exists while no port needs it, or
    /// while it is being deleted.
    fn orphan_ip(&self, name: &str) -> Option<Arc<str>>;
    /// A virtual machine that has pods.
    fn machine(&self, namespace: &str, name: &str) -> Option<Arc<VmView>>;
    /// Interfaces of a pod that names networks.
    fn interfaces(&self, namespace: &str, name: &str) -> Option<Arc<Interfaces>>;
    /// An IPPool.
    fn ippool(&self, name: &str) -> Option<Arc<IpPoolView>>;
    /// Usage of an IPPool.
    fn pool_usage(&self, name: &str) -> Arc<PoolUsage>;
    /// Names of the IPPools that pods of a namespace must use, by name.
    fn namespace_pools(&self, namespace: &str) -> Arc<Vec<Arc<str>>>;
    /// A Vip.
    fn vip(&self, name: &str) -> Option<Arc<VipView>>;
    /// A ProviderNetwork.
    fn provider_network(&self, name: &str) -> Option<Arc<ProviderView>>;
    /// An OvnEip.
    fn ovn_eip(&self, name: &str) -> Option<Arc<EipView>>;
    /// OvnEips of type `lsp` of an external subnet whose nodes are ready for them, by name.
    fn peers(&self, subnet: &str) -> Arc<Vec<Arc<Allocation>>>;
    /// A Vlan.
    fn vlan(&self, name: &str) -> Option<Arc<VlanView>>;
    /// What BFD sessions say of a router port whose first gateway is that chassis.
    fn standing(&self, port: &str, chassis: &str) -> FailoverState;
    /// Which gateways serve the routers' ports in an external network, in short: it changes whenever one of them moves.
    fn router_gateways(&self, subnet: &str) -> Option<Arc<str>>;
    /// What a port without a pod is kept for.
    fn kept(&self, port: &str) -> Option<Arc<RetainedView>>;
    /// An object of a kind that is not acted on: its UID and whether its schema
    /// has conditions.
    fn other(&self, plural: &'static str, namespace: &str, name: &str) -> Option<Arc<str>>;
    /// The object store and its indexes.
    fn stores(&self) -> StoreReader<'_> {
        StoreReader::empty()
    }
    /// Whether the northbound schema has that column.
    fn has_column(&self, table: &str, column: &str) -> bool;
}

/// The signature of a compile function.
pub type Compile = fn(&dyn View, &UnitKey) -> Facts;
