//! What the pipeline takes in. These types can gain kinds, fields and variants.

use std::sync::Arc;

use super::compiled::{Kind, ObjectRef};
use super::io::Input;
use super::validate::subnet_in_effect;
use super::watched::{Custom, Ip, Meta, Object};

/// A watched object with everything that the core reads of it. It is cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded(pub(crate) Object);

impl Decoded {
    /// The object's metadata.
    pub fn meta(&self) -> &Meta {
        self.0.meta()
    }

    /// A reference to the object.
    pub fn reference(&self) -> ObjectRef {
        self.0.reference()
    }

    /// The object, if it is an IP.
    pub fn as_ip(&self) -> Option<&Arc<Ip>> {
        let Object::Ip(ip) = &self.0 else { return None };
        Some(ip)
    }

    /// Whether it is a Node with the condition Ready.
    pub fn is_ready_node(&self) -> bool {
        matches!(&self.0, Object::Node(node) if node.ready)
    }

    /// For a Subnet, its status and Kube-OVN's fields of its accepted spec.
    pub fn accepted_subnet(&self) -> Option<Arc<Custom<crds::SubnetSpec, crds::SubnetStatus>>> {
        let Object::Subnet(subnet) = &self.0 else { return None };
        let Custom { meta, spec, status, unknown_fields } = (**subnet).clone();
        Some(subnet_in_effect(&Arc::new(Custom { meta, spec: spec.base, status, unknown_fields })))
    }

    /// For a NAT or egress gateway, the nodes of its pods.
    pub fn gateway_nodes(&self) -> Option<&[String]> {
        match &self.0 {
            Object::VpcNatGateway(gateway) => Some(&gateway.status.workload.nodes),
            Object::VpcEgressGateway(gateway) => Some(&gateway.status.workload.nodes),
            _ => None,
        }
    }

    /// For the Vip of a service link or of an EgressIP's next hop, the node that carries it.
    pub fn link_node(&self) -> Option<Arc<str>> {
        let Object::Vip(vip) = &self.0 else { return None };
        let annotation = |key| vip.meta.annotations.get(key).cloned();
        annotation(crds::keys::SERVICE_LINK_NODE).or_else(|| annotation(crds::keys::EGRESS_NODE))
    }

    /// Shares unchanged strings with the previous version, to save memory.
    pub fn share_with(&mut self, old: &Self) {
        self.0.share_with(&old.0);
    }
}

/// An input of [`crate::pipeline::Core::update`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Update {
    /// A watch delivered a new or changed object.
    Applied(Decoded),
    /// A watch listed a kind. All other objects of the kind are gone.
    Listed(Kind, Vec<Decoded>),
    /// A kind cannot be listed. The pipeline starts without it, and keeps the rows that may belong to its objects.
    Unreadable(Kind),
    /// An input that carries no object.
    Input(Input),
}
