//! The keys of the dependency graph. The world reports the keys that changed, and the engine knows which
//! units read them.

use std::sync::Arc;

use crate::model::facts::{Kind, ObjectRef, RowKey};
pub use crate::model::links::Link;
use crate::model::objects::Protocol;
use crate::model::view::{Selecting, UnitKey};

/// Namespace and name.
pub(crate) type Name = (Arc<str>, Arc<str>);

/// A container port name in one namespace, or in all.
pub(crate) type PortName = (Option<Arc<str>>, Arc<str>, Protocol);

/// What a unit can read from the stores; see the methods of [`crate::stores::StoreReader`].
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
    Linked(Kind, Link),
    PodsIn(Arc<str>),
}

impl StoreKey {
    /// The key of a value that has no variant, since a released enum cannot grow. `what` is no kind's name.
    pub(crate) fn derived(what: &'static str, name: impl Into<Arc<str>>) -> Self {
        Self::Object(ObjectRef::cluster(Kind::Other(what), name))
    }

    /// See [`crate::compile::View::holder`].
    pub(crate) fn holders(subnet: &str) -> Self {
        Self::derived("address holders", subnet)
    }
}

/// One thing that a unit can read. Each variant stands for a method of [`crate::compile::View`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum ReadKey {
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
    Other(&'static str, Arc<str>, Arc<str>),
    /// [`crate::compile::View::has_column`]: the schema as a whole, which changes
    /// with the server's version only.
    Schema,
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
