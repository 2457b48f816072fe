//! The released forms of unit keys and views.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use serde::Serialize;

use super::mirror::Mirror;
use crate::model::compiled::ObjectRef;
use crate::model::projected as own;
pub use crate::model::projected::*;
use crate::model::strings::StringMap;

mirror_enum! {
    /// The key of a unit.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    UnitKey {
        Globals,
        Vpc(a: Arc<str>),
        Subnet(a: Arc<str>),
        Node(a: Arc<str>),
        Namespace(a: Arc<str>),
        Pod(a: Arc<str>, b: Arc<str>),
        Ip(a: Arc<str>),
        IpPool(a: Arc<str>),
        Vip(a: Arc<str>),
        ProviderNetwork(a: Arc<str>),
        OvnEip(a: Arc<str>),
        Vlan(a: Arc<str>),
        Kept(a: Arc<str>),
        Other(a: &'static str, b: Arc<str>, c: Arc<str>),
        Object(a: ObjectRef),
        Shared(a: Arc<SharedUnit>),
    }
}

mirror_enum! {
    /// A unit that exists while others list it in [`super::facts::Facts::needs`].
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    SharedUnit {
        LoadBalancer(a: Balancer),
        ClusterIps(a: Arc<str>),
        ChassisVariables(a: Arc<str>),
        AddressSets(a: Arc<str>),
        U2o(a: Arc<str>),
        DenyAll,
        FloatingIps(a: Arc<str>),
        Announce(a: Arc<str>, b: Arc<str>),
    }
}

mirror_struct! {
    /// The view of a pod: what its port depends on.
    #[derive(Clone, Debug, PartialEq, Eq)]
    PodView {
        uid: Arc<str>,
        node: Arc<str>,
        wants_network: bool,
        terminating: bool,
        requests: StringMap,
        owner: Option<(Arc<str>, Arc<str>)>,
        kept: StringMap,
        networks: bool,
        ..Default::default()
    }
}

mirror_struct! {
    /// The view of a node.
    #[derive(Clone, Debug, PartialEq, Eq)]
    NodeView {
        uid: Arc<str>,
        ipv4: Option<Ipv4Addr>,
        ipv6: Option<Ipv6Addr>,
        chassis: Option<Arc<str>>,
        ready: bool,
        silent: bool,
        namesake: Option<Arc<str>>,
        ..Default::default()
    }
}

impl UnitKey {
    /// The unit of an object; `None` for kinds without units.
    pub fn of(object: &ObjectRef) -> Option<Self> {
        Self::released(&own::UnitKey::of(object)?)
    }
}

impl PodView {
    /// The VM that the pod runs, after which its ports are named with `--keep-vm-ip`.
    pub fn machine(&self, config: &crate::model::io::Config) -> Option<&Arc<str>> {
        let (kind, name) = self.owner.as_ref()?;
        (config.keep_vm_ip && &**kind == INSTANCE).then_some(name)
    }
}
