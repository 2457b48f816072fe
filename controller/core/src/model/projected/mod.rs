//! Units, and the views that they read.
//!
//! A unit is the smallest thing that is compiled: a pod's ports, a subnet, a node. The engine records each
//! read, also of something absent, and recompiles the unit when the result changes. A field that is in no
//! view, such as a heartbeat, recompiles nothing.

mod addresses;
mod networks;
mod shared;
mod workloads;

use std::sync::Arc;

use serde::Serialize;

use crate::model::compiled::{Kind, ObjectRef};

pub(crate) use addresses::nat_port;
pub(crate) use addresses::{
    Allocation, AllocationStatus, EipType, EipView, FailoverState, IpPoolView, PoolUsage, Usage, VipView,
};
pub(crate) use networks::EXTERNAL_TAKES;
pub(crate) use networks::{
    NodeGate, Overlay, ProviderFold, ProviderNode, ProviderView, SubnetView, VlanView, VpcView,
    is_ovn_provider,
};
pub(crate) use shared::Balancer;
pub(crate) use shared::SharedUnit;
pub(crate) use workloads::Interface;
pub(crate) use workloads::{INSTANCE, Interfaces, MACHINE, Placement, RetainedView, VmView};
pub(crate) use workloads::{NodeView, PodView};

/// The key of a unit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) enum UnitKey {
    /// `NB_Global` options and external_ids that the flags decide.
    Globals,
    /// A Vpc by name: router and default routes.
    Vpc(Arc<str>),
    /// A Subnet by name: switch, router ports, policies, status, defaulting.
    Subnet(Arc<str>),
    /// A Node by name: join port, policies, its port groups, annotations.
    Node(Arc<str>),
    /// A Namespace by name: its annotations.
    Namespace(Arc<str>),
    /// A pod's default interface by namespace and name: port, memberships, IP
    /// object, annotations.
    Pod(Arc<str>, Arc<str>),
    /// An IP object that outlived its owner (its port is gone): finalizer and
    /// deletion.
    Ip(Arc<str>),
    /// An IPPool by name: its address set, status and finalizer.
    IpPool(Arc<str>),
    /// A Vip by name: its port, status and finalizer.
    Vip(Arc<str>),
    /// A ProviderNetwork by name: its status.
    ProviderNetwork(Arc<str>),
    /// An OvnEip by name: its port, labels, status and finalizer.
    OvnEip(Arc<str>),
    /// A Vlan by name: its status.
    Vlan(Arc<str>),
    /// A retained port without a pod: its row and IP object.
    Kept(Arc<str>),
    /// An object of any other kind, which the unit reads from the object store.
    Object(ObjectRef),
    /// Rows that exist while another unit needs them. Sorts last, so it compiles after its users.
    Shared(Arc<SharedUnit>),
}

impl UnitKey {
    /// The unit of an object; `None` for kinds without units.
    pub(crate) fn of(object: &ObjectRef) -> Option<Self> {
        let name = object.name.clone();
        Some(match object.kind {
            Kind::Pod => Self::Pod(object.namespace.clone(), name),
            Kind::Node => Self::Node(name),
            Kind::Namespace => Self::Namespace(name),
            Kind::Subnet => Self::Subnet(name),
            Kind::Vpc => Self::Vpc(name),
            Kind::Ip => Self::Ip(name),
            Kind::IpPool => Self::IpPool(name),
            Kind::Vip => Self::Vip(name),
            Kind::ProviderNetwork => Self::ProviderNetwork(name),
            Kind::OvnEip => Self::OvnEip(name),
            Kind::Vlan => Self::Vlan(name),
            Kind::EndpointSlice
            | Kind::Endpoints
            | Kind::ServiceCidr
            | Kind::ConfigMap
            | Kind::StatefulSet
            | Kind::Deployment
            | Kind::Nad
            | Kind::VirtualMachine
            | Kind::VirtualMachineInstance
            | Kind::Migration => return None,
            _ => Self::Object(object.clone()),
        })
    }

    /// The object that receives the unit's events.
    pub(crate) fn object(&self) -> Option<ObjectRef> {
        let (kind, name) = match self {
            Self::Vpc(name) => (Kind::Vpc, name),
            Self::Subnet(name) => (Kind::Subnet, name),
            Self::Node(name) => (Kind::Node, name),
            Self::Namespace(name) => (Kind::Namespace, name),
            Self::Ip(name) | Self::Kept(name) => (Kind::Ip, name),
            Self::IpPool(name) => (Kind::IpPool, name),
            Self::Vip(name) => (Kind::Vip, name),
            Self::ProviderNetwork(name) => (Kind::ProviderNetwork, name),
            Self::OvnEip(name) => (Kind::OvnEip, name),
            Self::Vlan(name) => (Kind::Vlan, name),
            Self::Pod(namespace, name) => {
                return Some(ObjectRef::namespaced(Kind::Pod, namespace.clone(), name.clone()));
            }
            Self::Object(object) => return Some(object.clone()),
            Self::Globals | Self::Shared(_) => return None,
        };
        Some(ObjectRef::cluster(kind, name.clone()))
    }

    /// A NetworkPolicy or a cluster-wide policy.
    pub(crate) fn is_policy(&self) -> bool {
        self.is_network_policy()
            || matches!(self, Self::Object(object) if Kind::ADMIN_POLICIES.contains(&object.kind))
    }

    pub(crate) fn is_network_policy(&self) -> bool {
        matches!(self, Self::Object(object) if object.kind == Kind::NetworkPolicy)
    }
}

impl std::fmt::Display for UnitKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.object(), self) {
            (Some(object), _) => object.fmt(formatter),
            (None, Self::Shared(shared)) => shared.fmt(formatter),
            (None, _) => formatter.write_str("the global options"),
        }
    }
}

/// The owner of a node selector.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Selecting {
    /// The gateway nodes of a centralized subnet.
    Gateways(Arc<str>),
    /// The hosts of a Vpc's BFD port.
    Bfd(Arc<str>),
    /// The nodes labelled as external gateways.
    External,
}
