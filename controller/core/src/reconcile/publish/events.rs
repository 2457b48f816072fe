//! Kubernetes events, each emitted once per cause. Normal events are emitted only after a write, so a restart
//! does not repeat them. Warnings are always emitted.

use std::collections::VecDeque;

use super::Publish;
use crate::model::compiled::{EventFact, Gate, Kind, ObjectRef};
use crate::model::io::KubeWrite;
use crate::model::projected::UnitKey;
use crate::model::reasons::{ADDRESS_REPLACED, MAC_REPLACED};
use crate::model::watched::Object;
use crate::reconcile::engine::{Statement, event_fingerprint};
use crate::world::{SECURITY_UPDATED, UnitEvent, World};

impl Publish {
    pub(super) fn unit_events(&mut self, unit: &UnitKey, statement: &Statement) {
        let Statement { objects_before, events_before, facts } = statement;
        for object in objects_before {
            // These announce a write that ends their cause, and the watch may deliver it before its reply arrives.
            let is_writing = self.states.get(object).is_some_and(|state| state.in_flight.is_some());
            let awaits_reply =
                |event: &EventFact| is_writing && [ADDRESS_REPLACED, MAC_REPLACED].contains(&&*event.reason);
            if let Some(unsent_events) = self.unsent_events.get_mut(object) {
                unsent_events
                    .retain(|(by, event)| by != unit || facts.events.contains(event) || awaits_reply(event));
                if unsent_events.is_empty() {
                    self.unsent_events.remove(object);
                }
            }
        }
        for event in facts.events.iter().filter(|e| !events_before.contains(&event_fingerprint(e))) {
            self.unsent_events.entry(event.object.clone()).or_default().push((unit.clone(), event.clone()));
            if event.gate == Gate::Now {
                self.mark(event.object.clone());
            }
        }
    }

    /// Emits an object's events after a write to it was acknowledged.
    pub(super) fn emit_events(&mut self, object: &ObjectRef) {
        self.emit_matching(object, |_| true);
    }

    /// Nothing had to be written, so drops the object's Normal events: an earlier leader emitted them, or
    /// nothing happened. Warnings are still emitted.
    pub(super) fn drop_normal_events(&mut self, object: &ObjectRef) {
        self.emit_matching(object, |event| event.warning);
        let Some(unsent_events) = self.unsent_events.get_mut(object) else { return };
        unsent_events.retain(|(unit, _)| self.open.contains(unit));
        if unsent_events.is_empty() {
            self.unsent_events.remove(object);
        }
    }

    fn emit_matching(&mut self, object: &ObjectRef, which: impl Fn(&EventFact) -> bool) {
        let Some(unsent_events) = self.unsent_events.get_mut(object) else { return };
        unsent_events.retain(|(unit, event)| {
            let due = which(event) && (event.gate == Gate::Now || !self.open.contains(unit));
            if due {
                self.outbox.push(event.clone());
            }
            !due
        });
        if unsent_events.is_empty() {
            self.unsent_events.remove(object);
        }
    }
}

/// The maximum number of events that wait for their unit. The oldest is dropped beyond that.
const MAX_PENDING_EVENTS: usize = 4096;

impl Publish {
    /// Queues an event from the world. Only the leader emits them.
    pub(crate) fn tell(&mut self, event: UnitEvent) {
        if self.active {
            self.pending_events.push_back(event);
            if self.pending_events.len() > MAX_PENDING_EVENTS {
                self.pending_events.pop_front();
            }
        }
    }

    /// Emits the queued events whose rows are committed.
    pub(super) fn emit_committed(&mut self) {
        let (due, later) =
            std::mem::take(&mut self.pending_events).into_iter().partition(|n| !self.open.contains(&n.unit));
        self.pending_events = later;
        let due: VecDeque<UnitEvent> = due;
        self.outbox.extend(due.into_iter().map(|pending| pending.event));
    }

    /// Whether a change of the pod's port security is pending.
    pub(super) fn changes_port_security(&self, unit: &UnitKey) -> bool {
        self.pending_events
            .iter()
            .any(|pending| pending.unit == *unit && &*pending.event.reason == SECURITY_UPDATED)
    }

    /// Emits a warning that the API server rejected a write.
    pub(super) fn refused_event(&mut self, write: &KubeWrite, message: &str) {
        let (object, uid) = match write {
            KubeWrite::Apply { object, body, .. } => {
                return self.outbox.extend(rejected(object, body, message));
            }
            KubeWrite::Patch { object, uid, .. } if object.kind == Kind::Pod => {
                (object.clone(), Some(uid.clone()))
            }
            KubeWrite::Create { object, body } if object.kind == Kind::Ip => {
                let text = |field: &str| body["spec"][field].as_str().unwrap_or_default();
                if text("namespace").is_empty() || text("podType") == "VirtualMachine" {
                    return;
                }
                (ObjectRef::namespaced(Kind::Pod, text("namespace"), text("podName")), None)
            }
            _ => return,
        };
        let message = format!("API server rejected the update of {object}: {message}");
        self.outbox.push(EventFact {
            object,
            uid,
            warning: true,
            reason: "PodNetworkAllocationFailed".into(),
            message: message.into(),
            gate: Gate::Now,
        });
    }
}

/// The event on the owner of a generated object that the API server rejected.
fn rejected(object: &ObjectRef, body: &serde_json::Value, message: &str) -> Option<EventFact> {
    let text = |field: &str| body["metadata"]["ownerReferences"][0][field].as_str();
    let owner = crate::model::resource::Resource::find(text("kind")?)?;
    let namespace = if owner.namespaced { object.namespace.clone() } else { Default::default() };
    Some(EventFact {
        object: ObjectRef::namespaced(owner.kind, namespace, text("name")?),
        uid: text("uid").map(Into::into),
        warning: true,
        reason: "InvalidSpec".into(),
        message: format!("API server rejected {object}: {message}").into(),
        gate: Gate::Now,
    })
}

/// The event for a unit whose rows cannot be written, with Kube-OVN's reason. `secured`: a change of the
/// pod's port security is pending.
pub(super) fn failure_event(unit: &UnitKey, error: &str, secured: bool, world: &World) -> Option<EventFact> {
    let object = unit.object()?;
    let found = world.object(&object);
    let reason = match (unit, &found) {
        (UnitKey::Node(_), _) => "CreateOVNPortFailed",
        (UnitKey::Pod(..), Some(pod)) if allocated(pod) => {
            if secured {
                "PodSecurityUpdateFailed"
            } else {
                "PodNetworkUpdateFailed"
            }
        }
        (UnitKey::Pod(..), _) => "CreateOVNPortFailed",
        (UnitKey::Subnet(_), Some(Object::Subnet(subnet))) => match &subnet.spec {
            spec if spec.private => "SetPrivateLogicalSwitchFailed",
            spec if !spec.acls.is_empty() => "SetLogicalSwitchAclsFailed",
            _ => "ResetLogicalSwitchAclFailed",
        },
        (UnitKey::IpPool(_), _) => "ReconcileAddressSetFailed",
        (UnitKey::Object(_), _) => "CommitFailed",
        _ => return None,
    };
    let message = format!("failed to write the OVN rows of {object}: {error}");
    Some(EventFact {
        uid: found.map(|object| object.meta().uid.clone()),
        object,
        warning: true,
        reason: reason.into(),
        message: message.into(),
        gate: Gate::Now,
    })
}

/// Whether the pod's address is published.
fn allocated(pod: &Object) -> bool {
    pod.meta().annotations.get(crds::keys::ALLOCATED).is_some_and(|value| &**value == "true")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::model::watched::{Meta, Pod};

    fn world(allocated: &str) -> World {
        let mut world = World::new(Arc::new(crate::tests::sim::config()));
        let annotations =
            crate::model::watched::StringMap::from([(crds::keys::ALLOCATED.into(), allocated.into())]);
        let meta = Meta {
            name: "a".into(),
            namespace: "web".into(),
            uid: "u".into(),
            annotations,
            ..Meta::default()
        };
        world.insert(0, Object::Pod(Arc::new(Pod { meta, ..Pod::default() })));
        world
    }

    #[test]
    fn pod_failure_reasons_follow_the_operation() {
        let unit = UnitKey::Pod("web".into(), "a".into());
        for (allocated, secured, reason) in [
            ("", false, "CreateOVNPortFailed"),
            ("true", false, "PodNetworkUpdateFailed"),
            ("true", true, "PodSecurityUpdateFailed"),
        ] {
            let event = failure_event(&unit, "no", secured, &world(allocated)).expect("an event");
            assert_eq!((&*event.reason, event.uid.as_deref()), (reason, Some("u")));
        }
        assert_eq!(failure_event(&UnitKey::Globals, "no", false, &world("")), None);
    }

    #[test]
    fn a_rejected_write_is_reported_on_the_pod() {
        let mut publish = Publish::default();
        let pod = ObjectRef::namespaced(Kind::Pod, "web", "a");
        let patch =
            KubeWrite::Patch { object: pod.clone(), uid: "u".into(), status: false, patch: json!({}) };
        publish.refused_event(&patch, "too long");
        let body =
            |pod_type: &str| json!({ "spec": { "podName": "a", "namespace": "web", "podType": pod_type } });
        let ip = ObjectRef::cluster(Kind::Ip, "a.web");
        for kind in ["", "VirtualMachine"] {
            publish.refused_event(&KubeWrite::Create { object: ip.clone(), body: body(kind) }, "too long");
        }
        assert_eq!(publish.outbox.len(), 2, "a VM is not a pod");
        for event in &publish.outbox {
            assert_eq!((&event.object, &*event.reason), (&pod, "PodNetworkAllocationFailed"));
        }
    }
}
