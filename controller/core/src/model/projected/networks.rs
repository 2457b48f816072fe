//! Views of networks: subnets, Vpcs, provider networks and VLANs.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use crds::net::DualNets;

use crate::model::validate::Problem;

/// The requirements of an external network, for messages.
pub(crate) const EXTERNAL_TAKES: &str =
    "it requires spec.vlan and spec.cidrBlock, and neither logicalGateway nor u2oInterconnection";

/// The view of a subnet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SubnetView {
    /// UID.
    pub uid: Arc<str>,
    /// The last accepted spec, normalised and defaulted; the object's own while `invalid`.
    pub spec: Arc<crds::SubnetSpec>,
    /// Being deleted.
    pub deleting: bool,
    /// Pods can use it: every subnet but an external network without a Vlan.
    pub supported: bool,
    /// An external network: its switch reaches the physical network, and OvnEips use its addresses.
    pub external: bool,
    /// Reason and message if it is unusable.
    pub invalid: Option<(Arc<str>, Arc<str>)>,
    /// A conflict with other objects that is reported while the subnet keeps working.
    pub problem: Option<Arc<str>>,
    /// Why the object's spec is not the one in effect: reason and message.
    pub rejected: Option<(Arc<str>, Arc<str>)>,
    /// Problems of the spec in effect, which an earlier release accepted.
    pub tolerated: Arc<[Problem]>,
    /// No spec of this object has ever been in effect.
    pub(crate) never_accepted: bool,
    /// The object names another VPC, but stays pinned to this one while it is in use.
    pub stays: bool,
    /// The interim gateway while a port holds the configured gateway address.
    pub serving: Option<Arc<str>>,
}

impl SubnetView {
    /// The gateway that answers, of each family.
    pub(crate) fn gateway(&self) -> &str {
        self.serving.as_deref().unwrap_or(&self.spec.gateway)
    }

    /// Whether it has a logical switch for pods.
    pub(crate) fn has_switch(&self) -> bool {
        self.supported && self.invalid.is_none() && self.is_ovn()
    }

    /// Its gateway is a port of the VPC's router, not a router on the physical network.
    pub(crate) fn has_logical_gateway(&self) -> bool {
        self.spec.vlan.is_empty() || (self.spec.logical_gateway && !self.is_mac_only())
    }

    /// It has a physical gateway, and the VPC's router has another address in it.
    pub(crate) fn is_u2o(&self) -> bool {
        self.spec.u2o_interconnection && self.is_ovn() && !self.has_logical_gateway() && !self.is_mac_only()
    }

    /// Its ports get only a MAC; a DHCP server on the physical network assigns the IPs.
    pub(crate) fn is_mac_only(&self) -> bool {
        !self.spec.vlan.is_empty() && self.spec.cidr_block.is_empty()
    }

    /// Whether OVN implements it. For other providers Weir only allocates addresses.
    pub(crate) fn is_ovn(&self) -> bool {
        is_ovn_provider(&self.spec.provider)
    }
}

/// `ovn`, or `<nad>.<namespace>.ovn`.
pub(crate) fn is_ovn_provider(provider: &str) -> bool {
    let mut parts = provider.split('.');
    provider == crds::keys::DEFAULT_PROVIDER
        || (parts.clone().count() == 3 && parts.next_back() == Some(crds::keys::DEFAULT_PROVIDER))
}

/// The view of a ProviderNetwork.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ProviderView {
    /// UID.
    pub uid: Arc<str>,
    /// Being deleted.
    pub deleting: bool,
    /// Its member nodes, by name.
    pub nodes: Vec<ProviderNode>,
    /// Vlans that name it.
    pub users: Vec<Arc<str>>,
    /// Spec changes that node annotations request.
    pub fold: ProviderFold,
}

/// The changes that node annotations make to a ProviderNetwork's spec.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ProviderFold {
    /// `excludeNodes`, if it has to change.
    pub(crate) exclude_nodes: Option<Vec<String>>,
    /// `customInterfaces`, if it has to change.
    pub(crate) custom_interfaces: Option<Vec<crds::CustomInterface>>,
    /// Annotations that the spec already reflects: node, UID and key.
    pub done: Vec<(Arc<str>, Arc<str>, Arc<str>)>,
}

/// A member node of a ProviderNetwork.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProviderNode {
    /// Name.
    pub name: Arc<str>,
    /// Its label reports the network ready.
    pub ready: bool,
    /// The error that kube-ovn-cni reports, if any.
    pub error: Arc<str>,
}

/// The view of a Vlan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VlanView {
    /// UID.
    pub uid: Arc<str>,
    /// Being deleted.
    pub deleting: bool,
    /// 0 is untagged.
    pub id: i32,
    /// ProviderNetwork.
    pub provider: Arc<str>,
    /// An older Vlan with the same provider and id.
    pub conflict: Option<Arc<str>>,
    /// Subnets that name it.
    pub subnets: Vec<Arc<str>>,
}

/// The view of a Vpc: what its router depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct VpcView {
    /// UID.
    pub uid: Arc<str>,
    /// Being deleted.
    pub deleting: bool,
    /// It mirrors a router that Weir does not manage (label `vpc_external`), and is ignored.
    pub(crate) mirrored: bool,
    /// The last accepted spec.
    pub spec: Arc<crds::VpcSpec>,
    /// Why the object's spec is not the one in effect.
    pub rejected: Option<Arc<str>>,
    /// No spec of this object has ever been in effect, so it has no router.
    pub(crate) never_accepted: bool,
}

impl VpcView {
    pub(crate) fn new(meta: &crate::model::watched::Meta, spec: &crds::VpcSpec) -> Self {
        let mirrored = meta.labels.get(crds::keys::VPC_EXTERNAL_LABEL);
        Self {
            uid: meta.uid.clone(),
            deleting: meta.deleting_at.is_some(),
            mirrored: mirrored.is_some_and(|value| &**value == "true"),
            spec: Arc::new(crds::AddedFields::without_added(spec.clone())),
            ..Self::default()
        }
    }
}

/// The node InternalIPs that private subnets admit. A family is `None` if no such subnet has it, so that node
/// changes then recompile nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeGate {
    pub v4: Option<BTreeSet<Ipv4Addr>>,
    pub v6: Option<BTreeSet<Ipv6Addr>>,
}

/// A subnet that nodes route for: a served overlay of the default VPC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overlay {
    /// Name of the subnet.
    pub name: Arc<str>,
    /// Its blocks.
    pub nets: DualNets,
    /// Its egress uses each pod's own node.
    pub distributed: bool,
}
