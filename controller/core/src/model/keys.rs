//! What compile can read, as keys: the nodes of the dependency graph. The world
//! names the keys whose projection changed, the engine knows who read them.

use std::sync::Arc;

use crate::model::facts::{Kind, ObjectRef, RowKey};
use crate::model::objects::Protocol;
use crate::model::view::{Selecting, UnitKey};

/// Namespace and name.
pub(crate) type Name = (Arc<str>, Arc<str>);

/// A container port name in one namespace, or in all.
pub(crate) type PortName = (Option<Arc<str>>, Arc<str>, Protocol);

/// What a unit can read from the stores; see the methods of [`StoreReader`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum StoreKey {
    Object(ObjectRef),
    List(Kind),
    Endpoints(Name),
    AnyPolicy,
    PortGroupUsers(Arc<str>),
    PortNumbers(PortName),
    Memberships(Name),
    InDatabase(RowKey),
}

/// One readable projection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReadKey {
    /// [`crate::compile::View::pod`].
    Pod(Arc<str>, Arc<str>),
    /// [`crate::compile::View::node`].
    Node(Arc<str>),
    /// [`crate::compile::View::subnet`].
    Subnet(Arc<str>),
    /// [`crate::compile::View::vpc`].
    Vpc(Arc<str>),
    /// [`crate::compile::View::namespace`].
    Namespace(Arc<str>),
    /// [`crate::compile::View::lease`].
    Lease(Arc<str>),
    /// [`crate::compile::View::usage`].
    Usage(Arc<str>),
    /// [`crate::compile::View::node_names`].
    NodeNames,
    /// [`crate::compile::View::vpc_subnets`].
    VpcSubnets(Arc<str>),
    /// [`crate::compile::View::overlays`].
    Overlays,
    /// [`crate::compile::View::node_gate`].
    NodeGate,
    /// [`crate::compile::View::selected_nodes`].
    SelectedNodes(Selecting),
    /// [`crate::compile::View::active_gateway`].
    ActiveGateway(Arc<str>),
    /// [`crate::compile::View::had_querier`].
    HadQuerier(Arc<str>),
    /// [`crate::compile::View::row_uuid`].
    RowUuid(RowKey),
    /// [`crate::compile::View::vip_ports`].
    VipPorts(Arc<str>),
    /// [`crate::compile::View::namespace_subnets`].
    NamespaceSubnets(Arc<str>),
    /// [`crate::compile::View::orphan_ip`].
    OrphanIp(Arc<str>),
    /// [`crate::compile::View::machine`].
    Machine(Arc<str>, Arc<str>),
    /// [`crate::compile::View::interfaces`].
    Interfaces(Arc<str>, Arc<str>),
    /// [`crate::compile::View::ippool`].
    IpPool(Arc<str>),
    /// [`crate::compile::View::pool_usage`].
    PoolUsage(Arc<str>),
    /// [`crate::compile::View::namespace_pools`].
    NamespacePools(Arc<str>),
    /// [`crate::compile::View::vip`].
    Vip(Arc<str>),
    /// [`crate::compile::View::provider_network`].
    ProviderNetwork(Arc<str>),
    /// [`crate::compile::View::ovn_eip`].
    OvnEip(Arc<str>),
    /// [`crate::compile::View::peers`].
    Peers(Arc<str>),
    /// [`crate::compile::View::vlan`].
    Vlan(Arc<str>),
    /// [`crate::compile::View::standing`].
    Standing(Arc<str>),
    /// [`crate::compile::View::router_gateways`].
    RouterGateways(Arc<str>),
    /// [`crate::compile::View::kept`].
    Kept(Arc<str>),
    /// [`crate::compile::View::other`].
    Other(&'static str, Arc<str>, Arc<str>),
    /// [`crate::compile::View::has_column`]: the schema as a whole, which changes
    /// with the server's version only.
    Schema,
    /// [`crate::compile::View::stores`].
    Store(StoreKey),
}

impl ReadKey {
    /// The unit that exists because this object does, if the key is an object's.
    pub fn unit(&self) -> Option<UnitKey> {
        Some(match self {
            Self::Pod(namespace, name) => UnitKey::Pod(namespace.clone(), name.clone()),
            Self::Node(name) => UnitKey::Node(name.clone()),
            Self::Subnet(name) => UnitKey::Subnet(name.clone()),
            Self::Vpc(name) => UnitKey::Vpc(name.clone()),
            Self::Namespace(name) => UnitKey::Namespace(name.clone()),
            Self::OrphanIp(name) => UnitKey::Ip(name.clone()),
            Self::IpPool(name) => UnitKey::IpPool(name.clone()),
            Self::Vip(name) => UnitKey::Vip(name.clone()),
            Self::ProviderNetwork(name) => UnitKey::ProviderNetwork(name.clone()),
            Self::OvnEip(name) => UnitKey::OvnEip(name.clone()),
            Self::Vlan(name) => UnitKey::Vlan(name.clone()),
            Self::Kept(port) => UnitKey::Kept(port.clone()),
            Self::Other(plural, namespace, name) => UnitKey::Other(plural, namespace.clone(), name.clone()),
            Self::Store(StoreKey::Object(object)) => {
                UnitKey::of(object).filter(|unit| matches!(unit, UnitKey::Object(_)))?
            }
            _ => return None,
        })
    }
}
