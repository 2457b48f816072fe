//! What a compile function may read.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crate::model::compiled::RowKey;
use crate::model::config::Config;
use crate::model::projected::{
    Allocation, AllocationStatus, EipView, FailoverState, Interfaces, IpPoolView, NodeGate, NodeView,
    Overlay, PodView, PoolUsage, ProviderView, RetainedView, Selecting, SubnetView, Usage, VipView, VlanView,
    VmView, VpcView,
};
use crate::stores::StoreReader;

/// The inputs of compile functions. The engine implements it and records every call.
pub(crate) trait View {
    /// The controller's configuration. Constant for the process, not recorded.
    fn config(&self) -> &Config;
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
    /// At least those of [`View::overlays`] that contain an address of the node.
    fn overlays_around(&self, node: &str) -> Arc<Vec<Overlay>>;
    /// The node addresses that private subnets allow.
    fn node_gate(&self) -> Arc<NodeGate>;
    /// The nodes that a selector chooses, by name; all nodes where a Vpc's BFD port has
    /// no selector.
    fn selected_nodes(&self, who: &Selecting) -> Arc<Vec<Arc<str>>>;
    /// The gateway node that a subnet's status names.
    fn active_gateway(&self, subnet: &str) -> Option<Arc<str>>;
    /// Whether a subnet's status shows a multicast querier.
    fn had_querier(&self, subnet: &str) -> bool;
    /// UUID of a row in the database, for statuses that name it (`DHCP_Options` of
    /// subnets only).
    fn row_uuid(&self, row: &RowKey) -> Option<Arc<str>>;
    /// The pod ports that list this virtual IP.
    fn vip_ports(&self, address: &str) -> Arc<BTreeSet<Arc<str>>>;
    /// The UID of a namespace. Labels are visible only through derived values such as
    /// [`View::namespace_subnets`], so an unrelated label causes no recompile.
    fn namespace(&self, name: &str) -> Option<Arc<str>>;
    /// The allocation of a port.
    fn lease(&self, port: &str) -> AllocationStatus;
    /// The port that has an address of a subnet. Every allocation there recompiles the reader.
    fn holder(&self, subnet: &str, ip: IpAddr) -> Option<Arc<str>>;
    /// The IPPool that contains an address of a subnet, likewise.
    fn pool_of(&self, subnet: &str, ip: IpAddr) -> Option<Arc<str>>;
    /// Usage of a subnet.
    fn usage(&self, subnet: &str) -> Arc<Usage>;
    /// The names of all nodes. Changes only when a node is added or deleted.
    fn node_names(&self) -> Arc<BTreeSet<Arc<str>>>;
    /// The subnets bound to a namespace by `spec.namespaces` or selectors, or else the default subnet.
    fn namespace_subnets(&self, namespace: &str) -> Arc<Vec<Arc<str>>>;
    /// UID of the IP object of that name that exists while no port needs it, or
    /// while it is being deleted.
    fn orphan_ip(&self, name: &str) -> Option<Arc<str>>;
    /// A VM that has pods.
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
    /// The BFD failover state of a router port whose primary gateway is that chassis.
    fn standing(&self, port: &str, chassis: &str) -> FailoverState;
    /// A digest of the active router gateways in an external network. It changes whenever one of them moves.
    fn router_gateways(&self, subnet: &str) -> Option<Arc<str>>;
    /// The retained allocation of a port without a pod.
    fn kept(&self, port: &str) -> Option<Arc<RetainedView>>;
    /// The object store and its indexes.
    fn stores(&self) -> StoreReader<'_>;
    /// Whether the northbound schema has that column.
    fn has_column(&self, table: &str, column: &str) -> bool;
}
