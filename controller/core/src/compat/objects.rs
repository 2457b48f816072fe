//! The released forms of watched objects.
//!
//! They have no room for later kinds and fields. So that a caller who passes an [`Object`] from the decoder to the core
//! loses nothing, it carries those as JSON, under annotation keys that the API server does not admit.

use std::sync::Arc;

use crds::spec::Extended;
use ipnet::IpNet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::mirror::{Mirror, released};
use crate::model::facts::{Kind, ObjectRef};
pub use crate::model::watched::*;
use crate::model::watched::{self as own, Object as Own};

const SPEC: &str = "spec as JSON";
const STATUS: &str = "status as JSON";
const WARNING: &str = "unknown fields";

/// See [`crds::Subnet`].
pub type Subnet = Custom<crds::SubnetSpec, crds::SubnetStatus>;
/// See [`crds::Vpc`].
pub type Vpc = Custom<crds::VpcSpec, crds::VpcStatus>;
/// See [`crds::OvnEip`].
pub type OvnEip = Custom<crds::OvnEipSpec, crds::OvnEipStatus>;
/// See [`crds::IpPool`].
pub type IpPool = Custom<crds::IpPoolSpec, crds::IpPoolStatus>;
/// See [`crds::SecurityGroup`].
pub type SecurityGroup = Custom<crds::SecurityGroupSpec, crds::SecurityGroupStatus>;
/// See [`crds::VpcEgressGateway`].
pub type VpcEgressGateway = Custom<crds::VpcEgressGatewaySpec, crds::VpcEgressGatewayStatus>;
/// See [`crds::VpcNatGateway`].
pub type VpcNatGateway = Custom<crds::VpcNatGatewaySpec, crds::VpcNatGatewayStatus>;

mirror_struct! {
    /// A pod.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    Pod {
        meta: Meta,
        node: Arc<str>,
        host_network: bool,
        restart_always: bool,
        restart_never: bool,
        phase: Arc<str>,
        reason: Arc<str>,
        #[serde(default)]
        named_ports: Arc<[NamedPort]>,
        #[serde(default)]
        ready: bool,
        ..Default::default()
    }
}

mirror_struct! {
    /// A node.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    Node {
        meta: Meta,
        internal_ips: Vec<Arc<str>>,
        #[serde(default)]
        external_ips: Vec<Arc<str>>,
        ready: bool,
        ..Default::default()
    }
}

mirror_struct! {
    /// A VirtualMachine or VirtualMachineInstance of KubeVirt.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    Vm {
        meta: Meta,
        node: Arc<str>,
        template: StringMap,
        networks: Vec<(Arc<str>, Arc<str>)>,
        ..Default::default()
    }
}

macro_rules! objects {
    (unchanged { $($same:ident($payload:ty),)* } extended { $($extended:ident,)* }) => {
        /// Any watched object.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs)]
        pub enum Object {
            Pod(Arc<Pod>),
            Node(Arc<Node>),
            $($same(Arc<$payload>),)*
            $($extended(Arc<$extended>),)*
            /// [`Kind::StatefulSet`] or [`Kind::Deployment`].
            Workload(Kind, Arc<Workload>),
            /// [`Kind::VirtualMachine`] or [`Kind::VirtualMachineInstance`].
            Machine(Kind, Arc<Vm>),
            /// One of [`Kind::ADMIN_POLICIES`].
            AdminPolicy(Kind, Arc<AdminPolicy>),
            Other(&'static str, Arc<Other>),
        }

        impl Object {
            fn kind_and_meta(&self) -> (Kind, &Meta) {
                match self {
                    Self::Pod(object) => (Kind::Pod, &object.meta),
                    Self::Node(object) => (Kind::Node, &object.meta),
                    $(Self::$same(object) => (Kind::$same, &object.meta),)*
                    $(Self::$extended(object) => (Kind::$extended, &object.meta),)*
                    Self::Workload(kind, object) => (*kind, &object.meta),
                    Self::Machine(kind, object) => (*kind, &object.meta),
                    Self::AdminPolicy(kind, object) => (*kind, &object.meta),
                    Self::Other(plural, object) => (Kind::Other(plural), &object.meta),
                }
            }
        }

        impl From<Own> for Object {
            fn from(own: Own) -> Self {
                match own {
                    Own::Pod(object) => Self::Pod(pack_added(&*object, |it: &mut Pod| &mut it.meta)),
                    Own::Node(object) => Self::Node(pack_added(&*object, |it: &mut Node| &mut it.meta)),
                    $(Own::$same(object) => Self::$same(object),)*
                    $(Own::$extended(object) => Self::$extended(pack_fields(object)),)*
                    Own::Workload(kind, object) => Self::Workload(kind, object),
                    Own::Machine(kind, object) => Self::Machine(kind, pack_added(&*object, |it: &mut Vm| &mut it.meta)),
                    Own::AdminPolicy(kind, object) => Self::AdminPolicy(kind, object),
                    Own::Other(plural, object) => Self::Other(plural, object),
                    later => pack_kind(&later),
                }
            }
        }

        impl From<Object> for Own {
            fn from(released: Object) -> Self {
                match released {
                    Object::Pod(object) => Self::Pod(unpack_added(&*object, &object.meta)),
                    Object::Node(object) => Self::Node(unpack_added(&*object, &object.meta)),
                    $(Object::$same(object) => Self::$same(object),)*
                    $(Object::$extended(object) => Self::$extended(unpack_fields(object)),)*
                    Object::Workload(kind, object) => Self::Workload(kind, object),
                    Object::Machine(kind, object) => Self::Machine(kind, unpack_added(&*object, &object.meta)),
                    Object::AdminPolicy(kind, object) => Self::AdminPolicy(kind, object),
                    Object::Other(plural, object) => unpack_kind(plural, &object.meta).unwrap_or(Self::Other(plural, object)),
                }
            }
        }
    };
}

objects! {
    unchanged {
        Namespace(Namespace),
        Ip(Ip),
        Vip(Vip),
        ProviderNetwork(ProviderNetwork),
        Vlan(Vlan),
        Nad(Nad),
        Migration(Migration),
        Service(Parsed<ServiceSpec>),
        EndpointSlice(Parsed<Endpoints>),
        ServiceCidr(Parsed<Vec<IpNet>>),
        NetworkPolicy(Parsed<PolicySpec>),
        ConfigMap(ConfigMap),
        SwitchLbRule(SwitchLbRule),
        RouterLbRule(RouterLbRule),
        VpcDns(VpcDns),
        OvnFip(OvnFip),
        OvnSnatRule(OvnSnatRule),
        OvnDnatRule(OvnDnatRule),
        IptablesEip(IptablesEip),
        IptablesFipRule(IptablesFipRule),
        IptablesDnatRule(IptablesDnatRule),
        IptablesSnatRule(IptablesSnatRule),
        QosPolicy(QosPolicy),
    }
    extended {
        Subnet,
        Vpc,
        IpPool,
        SecurityGroup,
        VpcEgressGateway,
        VpcNatGateway,
        OvnEip,
    }
}

impl Object {
    /// The object's kind.
    pub fn kind(&self) -> Kind {
        self.kind_and_meta().0
    }

    /// The object's metadata.
    pub fn meta(&self) -> &Meta {
        self.kind_and_meta().1
    }

    /// A reference to it.
    pub fn reference(&self) -> ObjectRef {
        ObjectRef::namespaced(self.kind(), self.meta().namespace.clone(), self.meta().name.clone())
    }

    /// Shares unchanged strings with the previous version of a pod or an IP.
    pub fn share_with(&mut self, old: &Self) {
        let meta = match self {
            Self::Pod(pod) => Arc::get_mut(pod).map(|pod| &mut pod.meta),
            Self::Ip(ip) => Arc::get_mut(ip).map(|ip| &mut ip.meta),
            _ => None,
        };
        if let Some(meta) = meta {
            meta.share_with(old.meta());
        }
    }
}

fn fields_of(object: &impl Serialize) -> Map<String, Value> {
    serde_json::from_value(json!(object)).unwrap_or_default()
}

/// Converts a mirrored object, and packs the fields that only the core's type has.
fn pack_added<O, T>(own: &O, meta: fn(&mut T) -> &mut Meta) -> Arc<T>
where
    O: PartialEq + Serialize,
    T: Mirror<O> + Default + Serialize,
{
    let mut object: T = released(own);
    if object.own() != *own {
        let known = fields_of(&object);
        let mut added = fields_of(own);
        added.retain(|name, _| !known.contains_key(name));
        meta(&mut object).annotations.insert(SPEC.into(), json!(added).to_string().into());
    }
    Arc::new(object)
}

fn unpack_added<O: DeserializeOwned>(object: &(impl Mirror<O> + Serialize), meta: &Meta) -> Arc<O> {
    let whole = packed(meta, SPEC).and_then(|mut fields: Map<String, Value>| {
        fields.extend(fields_of(object));
        fields.insert("meta".into(), json!(without_packed(meta)));
        serde_json::from_value(fields.into()).ok()
    });
    Arc::new(whole.unwrap_or_else(|| object.own()))
}

fn pack_fields<B: Clone, A, T: Clone>(object: Arc<Custom<Extended<B, A>, T>>) -> Arc<Custom<B, T>>
where
    A: Clone + Default + PartialEq + Serialize,
{
    let Custom { mut meta, spec, status, unknown_fields } = Arc::unwrap_or_clone(object);
    if spec.added != A::default() {
        meta.annotations.insert(SPEC.into(), json!(spec.added).to_string().into());
    }
    Arc::new(Custom { meta, spec: spec.base, status, unknown_fields })
}

fn unpack_fields<B: Clone, A, T: Clone>(object: Arc<Custom<B, T>>) -> Arc<Custom<Extended<B, A>, T>>
where
    A: Default + DeserializeOwned,
{
    let Custom { meta, spec, status, unknown_fields } = Arc::unwrap_or_clone(object);
    let spec = Extended::new(spec, packed(&meta, SPEC).unwrap_or_default());
    Arc::new(Custom { meta: without_packed(&meta), spec, status, unknown_fields })
}

fn pack_kind(object: &Own) -> Object {
    let mut meta = object.meta().clone();
    let [spec, status] = object.payload().content().map(Option::unwrap_or_default);
    for (key, value) in
        [(SPEC, &spec), (STATUS, &status), (WARNING, &json!(object.payload().unknown_fields()))]
    {
        meta.annotations.insert(key.into(), value.to_string().into());
    }
    let plural = object.kind().plural();
    let conditions = serde_json::from_value(status["conditions"].clone()).unwrap_or_default();
    let other = Other { plural: plural.into(), meta, conditions, ovn_eip: Arc::default(), nat_address: None };
    Object::Other(plural, Arc::new(other))
}

fn unpack_kind(plural: &'static str, meta: &Meta) -> Option<Own> {
    let custom = Custom {
        meta: without_packed(meta),
        spec: packed(meta, SPEC)?,
        status: packed(meta, STATUS)?,
        unknown_fields: packed(meta, WARNING),
    };
    Own::from_untyped(Kind::Other(plural), custom)
}

fn packed<T: DeserializeOwned>(meta: &Meta, key: &str) -> Option<T> {
    serde_json::from_str(meta.annotations.get(key)?).ok()
}

fn without_packed(meta: &Meta) -> Meta {
    let real = meta.annotations.iter().filter(|(key, _)| ![SPEC, STATUS, WARNING].contains(&&***key));
    Meta { annotations: real.map(|(key, value)| (key.clone(), value.clone())).collect(), ..meta.clone() }
}
