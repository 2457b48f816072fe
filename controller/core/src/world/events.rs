//! Events about transitions. They need the previous state, which compile does not have. A restart emits none.

use std::sync::Arc;

use crds::{keys, names};

use super::World;
use crate::model::compiled::{EventFact, Gate, Kind, ObjectRef};
use crate::model::projected::{Allocation, UnitKey};
use crate::model::watched::{Pod, Subnet};

/// An event to emit once the unit's rows are committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnitEvent {
    /// The unit.
    pub(crate) unit: UnitKey,
    /// The event to emit.
    pub(crate) event: EventFact,
}

/// The reason of the event for a change of port security.
pub(crate) const SECURITY_UPDATED: &str = "PodSecurityUpdated";

/// An allocation as text for pod events.
pub(crate) fn details(provider: &str, allocation: &Allocation) -> String {
    format!(
        "provider={provider} subnet={} ip={} mac={} logicalSwitchPort={}",
        allocation.subnet,
        allocation.joined(","),
        allocation.mac,
        allocation.port
    )
}

/// The port security annotations of all interfaces.
fn security(pod: &Pod) -> impl Iterator<Item = (&Arc<str>, &Arc<str>)> {
    let names = ["port_security", "port_vips", "security_groups"];
    pod.meta.annotations.iter().filter(move |(key, _)| {
        &***key == keys::AAPS
            || key.split_once(".kubernetes.io/").is_some_and(|(_, name)| names.contains(&name))
    })
}

impl World {
    fn emit(&mut self, object: ObjectRef, uid: &Arc<str>, reason: &str, message: String) {
        let Some(unit) = UnitKey::of(&object) else { return };
        let event = EventFact {
            object,
            uid: Some(uid.clone()),
            warning: false,
            reason: reason.into(),
            message: message.into(),
            gate: Gate::Committed,
        };
        self.events.push(UnitEvent { unit, event });
    }

    /// Emits events for a gateway change. The one for a change to distributed waits until the centralized
    /// routes are gone.
    pub(super) fn emit_gateway_change(&mut self, old: &Subnet, new: &Subnet) {
        if old.meta.uid != new.meta.uid {
            return;
        }
        let mut published = Vec::new();
        let (was, is) = (&old.spec.gateway_type, &new.spec.gateway_type);
        // Defaulting an empty value is not a change.
        if was != is && !was.is_empty() {
            published.push((
                "SubnetGatewayTypeChanged",
                format!("subnet gateway type changes from {was:?} to {is:?}"),
            ));
        }
        let (was, is) = (&old.spec.gateway_node, &new.spec.gateway_node);
        if was != is {
            published
                .push(("SubnetGatewayNodeChanged", format!("gateway node changes from {was:?} to {is:?}")));
        }
        let central = |subnet: &Subnet| {
            !subnet.spec.gateway_node.is_empty() || !subnet.status.activate_gateway.is_empty()
        };
        if new.spec.gateway_type == "distributed" && central(old) && !central(new) {
            published.push(("ChangeToDistributedGw", String::new()));
        }
        for (reason, message) in published {
            self.emit(
                ObjectRef::cluster(Kind::Subnet, new.meta.name.clone()),
                &new.meta.uid,
                reason,
                message,
            );
        }
    }

    /// Emits an event if a running pod's port security changes. Call it before the pod is stored.
    pub(super) fn emit_security_change(&mut self, pod: &Pod) {
        let (namespace, name) = (&pod.meta.namespace, &pod.meta.name);
        let Some(old) = self.stored_pod(namespace, name) else { return };
        let same = old.object.meta.uid == pod.meta.uid && security(&old.object).ne(security(pod));
        if !same || !old.view.wants_network {
            return;
        }
        let interfaces = self.interfaces(namespace, name);
        let others = interfaces.iter().flat_map(|interfaces| &interfaces.list);
        let mut ports = vec![(keys::DEFAULT_PROVIDER.to_owned(), names::pod_port(name, namespace, ""))];
        ports.extend(
            others
                .filter(|other| other.ovn)
                .map(|other| (other.provider.to_string(), other.port.to_string())),
        );
        let published: Vec<String> = ports
            .iter()
            .filter_map(|(provider, port)| Some(details(provider, self.ipam.lease(port)?)))
            .collect();
        if !published.is_empty() {
            let object = ObjectRef::namespaced(Kind::Pod, namespace.clone(), name.clone());
            self.emit(object, &pod.meta.uid, SECURITY_UPDATED, published.join("; "));
        }
    }

    /// Emits the event for the release of a deleted pod's addresses.
    pub(super) fn emit_release(&mut self, allocation: &Allocation) {
        let Some((namespace, name, provider)) = self.allocations.departed.remove(&allocation.port) else {
            return;
        };
        let object = ObjectRef::namespaced(Kind::Pod, namespace, name);
        self.emit(object, &allocation.owner, "PodNetworkReleased", details(&provider, allocation));
    }
}
