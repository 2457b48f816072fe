//! The released forms of watched objects.
//!
//! They have no room for later kinds and fields. So that a caller who passes an [`Object`] from the decoder to the core
//! loses nothing, it carries those as JSON, under annotation keys that the API server does not admit.

use std::sync::Arc;

use crds::spec::Extended;
use ipnet::IpNet;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::model::facts::{Kind, ObjectRef};
use crate::model::watched::Object as Own;
pub use crate::model::watched::*;

const SPEC: &str = "spec as JSON";
const STATUS: &str = "status as JSON";
const WARNING: &str = "unknown fields";

/// See [`crds::Subnet`].
pub type Subnet = Custom<crds::SubnetSpec, crds::SubnetStatus>;
/// See [`crds::Vpc`].
pub type Vpc = Custom<crds::VpcSpec, crds::VpcStatus>;
/// See [`crds::IpPool`].
pub type IpPool = Custom<crds::IpPoolSpec, crds::IpPoolStatus>;
/// See [`crds::SecurityGroup`].
pub type SecurityGroup = Custom<crds::SecurityGroupSpec, crds::SecurityGroupStatus>;
/// See [`crds::VpcNatGateway`].
pub type VpcNatGateway = Custom<crds::VpcNatGatewaySpec, crds::VpcNatGatewayStatus>;

macro_rules! objects {
    (unchanged { $($same:ident($payload:ty),)* } extended { $($extended:ident,)* }) => {
        /// Any watched object.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs)]
        pub enum Object {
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
                    $(Own::$same(object) => Self::$same(object),)*
                    $(Own::$extended(object) => Self::$extended(pack_fields(object)),)*
                    Own::Workload(kind, object) => Self::Workload(kind, object),
                    Own::Machine(kind, object) => Self::Machine(kind, object),
                    Own::AdminPolicy(kind, object) => Self::AdminPolicy(kind, object),
                    Own::Other(plural, object) => Self::Other(plural, object),
                    later => pack_kind(&later),
                }
            }
        }

        impl From<Object> for Own {
            fn from(released: Object) -> Self {
                match released {
                    $(Object::$same(object) => Self::$same(object),)*
                    $(Object::$extended(object) => Self::$extended(unpack_fields(object)),)*
                    Object::Workload(kind, object) => Self::Workload(kind, object),
                    Object::Machine(kind, object) => Self::Machine(kind, object),
                    Object::AdminPolicy(kind, object) => Self::AdminPolicy(kind, object),
                    Object::Other(plural, object) => unpack_kind(plural, &object.meta).unwrap_or(Self::Other(plural, object)),
                }
            }
        }
    };
}

objects! {
    unchanged {
        Pod(Pod),
        Node(Node),
        Namespace(Namespace),
        Ip(Ip),
        Vip(Vip),
        ProviderNetwork(ProviderNetwork),
        OvnEip(OvnEip),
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
        VpcEgressGateway(VpcEgressGateway),
    }
    extended {
        Subnet,
        Vpc,
        IpPool,
        SecurityGroup,
        VpcNatGateway,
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
