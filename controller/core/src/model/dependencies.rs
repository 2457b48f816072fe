//! The keys of the dependency graph. The world reports the keys that changed, and the engine knows which
//! units read them.

use std::sync::Arc;

use crate::model::compiled::{Kind, ObjectRef, RowKey};
pub(crate) use crate::model::links::Link;
use crate::model::projected::{Selecting, UnitKey};
use crate::model::watched::Protocol;

/// Namespace and name.
pub(crate) type Name = (Arc<str>, Arc<str>);

/// A container port name in one namespace, or in all.
pub(crate) type PortName = (Option<Arc<str>>, Arc<str>, Protocol);

/// What a unit can read from the stores; see the methods of [`crate::stores::StoreReader`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum StoreKey {
    Object(ObjectRef),
    List(Kind),
    Endpoints(Name),
    AnyPolicy,
    /// Whether a kind has at least this many objects.
    AtLeast(Kind, usize),
    PortGroupUsers(Arc<str>),
    PortNumbers(PortName),
    Memberships(Name),
    InDatabase(RowKey),
    Linked(Kind, Link),
    PodsIn(Arc<str>),
    /// The ports that have addresses in a subnet.
    Holders(Arc<str>),
    /// The flow budget of a namespace.
    Budget(Arc<str>),
    /// The ACLs of a port group in the database.
    AclsInForce(Arc<str>),
    BackendsInForce(Arc<str>),
    BlockLists(Arc<str>),
    ClusterSize,
    Enclosed(Arc<str>),
    SubnetsInUse(Arc<str>),
    NetworkSelectors(Arc<str>),
    UnreadableKinds,
    EndpointsListed,
    HostPorts(Arc<str>),
    /// The isolation settings of a namespace.
    Profile(Arc<str>),
    AnyRestricted,
    AnyDomain,
    VpcNamespaces(Arc<str>),
    /// The pods of a namespace on a node, rounded up.
    PodsOnNode(Arc<str>, Arc<str>),
    SmallestConntrackTable,
    AnyOldSwitch,
    OvnLimits,
    NearPortLimit(Arc<str>),
    NearDatapathLimit,
    /// The entries that an address set has in the database.
    EntriesInForce(Arc<str>),
    SubnetDomain(Arc<str>),
    NamespaceDomains(Arc<str>),
    /// The warning about an object's annotations. It recompiles the object's unit without being recorded as a read.
    AnnotationWarning(ObjectRef),
}

/// One thing that a unit can read. Each variant stands for a method of [`crate::compile::View`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ReadKey {
    Pod(Arc<str>, Arc<str>),
    Node(Arc<str>),
    Subnet(Arc<str>),
    Vpc(Arc<str>),
    Namespace(Arc<str>),
    Lease(Arc<str>),
    Usage(Arc<str>),
    NodeNames,
    VpcSubnets(Arc<str>),
    Overlays,
    NodeGate,
    SelectedNodes(Selecting),
    ActiveGateway(Arc<str>),
    HadQuerier(Arc<str>),
    RowUuid(RowKey),
    VipPorts(Arc<str>),
    NamespaceSubnets(Arc<str>),
    OrphanIp(Arc<str>),
    Machine(Arc<str>, Arc<str>),
    Interfaces(Arc<str>, Arc<str>),
    IpPool(Arc<str>),
    PoolUsage(Arc<str>),
    NamespacePools(Arc<str>),
    Vip(Arc<str>),
    ProviderNetwork(Arc<str>),
    OvnEip(Arc<str>),
    Peers(Arc<str>),
    Vlan(Arc<str>),
    Standing(Arc<str>),
    RouterGateways(Arc<str>),
    Kept(Arc<str>),
    /// [`crate::compile::view::View::has_column`]: the schema as a whole, which changes
    /// with the server's version only.
    Schema,
    Store(StoreKey),
}

impl ReadKey {
    /// The unit that exists because this object does, if the key is an object's.
    pub(crate) fn unit(&self) -> Option<UnitKey> {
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
            Self::Store(StoreKey::Object(object)) => {
                UnitKey::of(object).filter(|unit| matches!(unit, UnitKey::Object(_)))?
            }
            Self::Store(StoreKey::AnnotationWarning(object)) => UnitKey::of(object)?,
            _ => return None,
        })
    }
}
