//! The released keys of the dependency graph.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::mirror::Mirror;
use crate::model::dependencies::{self as own, Name, PortName};
use crate::model::facts::{Kind, ObjectRef, RowKey};
use crate::model::view::{Selecting, UnitKey};
use crate::model::watched::Protocol;
use crate::world::World;

mirror_enum! {
    /// Something that an object refers to or claims.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    Link {
        Owner(a: Arc<str>),
        Eip(a: Arc<str>),
        EipPort(a: Arc<str>, b: Protocol, c: u16),
        Gateway(a: Arc<str>),
        Qos(a: Arc<str>),
        Vpc(a: Arc<str>),
        Address(a: IpAddr),
        DotForm(a: Arc<str>),
    }
}

mirror_enum! {
    /// What a unit can read from the stores.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    StoreKey {
        Object(a: ObjectRef),
        List(a: Kind),
        Endpoints(a: Name),
        AnyPolicy,
        PortGroupUsers(a: Arc<str>),
        PortNumbers(a: PortName),
        Memberships(a: Name),
        InDatabase(a: RowKey),
        Linked(a: Kind, b: Link),
        PodsIn(a: Arc<str>),
    }
}

mirror_enum! {
    /// One thing that a unit can read.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    ReadKey {
        Pod(a: Arc<str>, b: Arc<str>),
        Node(a: Arc<str>),
        Subnet(a: Arc<str>),
        Vpc(a: Arc<str>),
        Namespace(a: Arc<str>),
        Lease(a: Arc<str>),
        Usage(a: Arc<str>),
        NodeNames,
        VpcSubnets(a: Arc<str>),
        Overlays,
        NodeGate,
        SelectedNodes(a: Selecting),
        ActiveGateway(a: Arc<str>),
        HadQuerier(a: Arc<str>),
        RowUuid(a: RowKey),
        VipPorts(a: Arc<str>),
        NamespaceSubnets(a: Arc<str>),
        OrphanIp(a: Arc<str>),
        Machine(a: Arc<str>, b: Arc<str>),
        Interfaces(a: Arc<str>, b: Arc<str>),
        IpPool(a: Arc<str>),
        PoolUsage(a: Arc<str>),
        NamespacePools(a: Arc<str>),
        Vip(a: Arc<str>),
        ProviderNetwork(a: Arc<str>),
        OvnEip(a: Arc<str>),
        Peers(a: Arc<str>),
        Vlan(a: Arc<str>),
        Standing(a: Arc<str>),
        RouterGateways(a: Arc<str>),
        Kept(a: Arc<str>),
        Other(a: &'static str, b: Arc<str>, c: Arc<str>),
        Schema,
        Store(a: StoreKey),
    }
}

/// The kind under which a key without a released variant appears, with its description as the name.
pub(super) const OPAQUE: Kind = Kind::Other("dependency");

impl ReadKey {
    /// The unit that exists because this object does, if the key is an object's.
    pub fn unit(&self) -> Option<UnitKey> {
        UnitKey::released(&self.own().unit()?)
    }

    pub(super) fn of(key: &own::ReadKey) -> Self {
        Self::released(key)
            .unwrap_or_else(|| Self::Store(StoreKey::Object(ObjectRef::cluster(OPAQUE, format!("{key:?}")))))
    }
}

impl World {
    /// Projections that changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<ReadKey> {
        self.take_changed_keys().iter().map(ReadKey::of).collect()
    }
}
