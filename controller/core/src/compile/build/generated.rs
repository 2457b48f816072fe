//! Kubernetes objects that a unit generates. Each has an owner reference, so Kubernetes deletes it with its
//! owner, and the hash of its content, so it is applied only when that changes.
//!
//! An object of the same name that belongs to someone else is a conflict, and is never overwritten. A Service's Vip
//! and a TenantNetwork's objects are cluster-scoped, so they name their owner in an annotation, and the controller
//! deletes them after it. No finalizer of Weir's can hold up a tenant's namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::keys;
use k8s_openapi::api::core::v1::{Container, SecurityContext};
use serde_json::{Value, json};

use super::report::{self, Outcome, conflict, invalid, pending};
use super::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, KubeFact, ObjectRef};
use crate::model::kinds::Typed;
use crate::model::links::Link;
use crate::model::resource::Resource;
use crate::model::strings::digest;
use crate::model::watched::{AGENT, Meta, Nad, Payload, Pod};

const KINDS: [Kind; 7] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::ConfigMap,
    Kind::Service,
    Kind::Endpoints,
    Kind::Vip,
    Kind::SwitchLbRule,
];

/// The objects of one owner.
pub(in crate::compile) struct Generated<'a> {
    view: &'a dyn View,
    owner: ObjectRef,
    uid: Arc<str>,
    wanted: BTreeSet<ObjectRef>,
}

impl<'a> Generated<'a> {
    pub(in crate::compile) fn new<T: Typed + Payload>(view: &'a dyn View, owner: &T) -> Self {
        Self { view, owner: report::reference(owner), uid: owner.meta().uid.clone(), wanted: BTreeSet::new() }
    }

    /// States an object, unless someone else's has its name.
    pub(in crate::compile) fn apply(
        &mut self,
        facts: &mut Facts,
        object: ObjectRef,
        mut body: Value,
    ) -> Outcome {
        let is_workload = matches!(object.kind, Kind::Deployment | Kind::StatefulSet);
        let namespace = &object.namespace;
        if !namespace.is_empty() {
            report::found(self.view.namespace(namespace), "Namespace", namespace)?;
        }
        if let Some(existing) = self.view.stores().object(&object).map(|existing| existing.meta()) {
            let owned = existing.owners.iter().any(|owner| owner.uid == self.uid);
            // An Endpoints object belongs to the owner of its Service.
            let adoptable =
                object.kind == Kind::Endpoints || (existing.owners.is_empty() && is_generated(existing));
            if !owned && !adoptable {
                return conflict(format!("{object} already exists and does not belong to this object"));
            }
            // Applying would keep the containers and hooks of Kube-OVN's pod template.
            if is_workload && !existing.annotations.contains_key(keys::APPLIED_HASH) {
                rows::kube(facts, &object, &existing.uid, Gate::Now, Fields::Absent);
                return pending(format!("replacing Kube-OVN's {object}"));
            }
        }
        let secrets = &self.view.config().pull_secrets;
        if is_workload && !secrets.is_empty() {
            let references = secrets.iter().map(|name| json!({ "name": name }));
            body["spec"]["template"]["spec"]["imagePullSecrets"] = references.collect();
        }

        let kind = Resource::of(self.owner.kind).name;
        body["metadata"]["ownerReferences"] = json!([{
            "apiVersion": crds::API_VERSION, "kind": kind, "name": self.owner.name, "uid": self.uid, "controller": true,
        }]);
        body["metadata"]["annotations"][keys::APPLIED_HASH] = digest(&body).into();
        self.wanted.insert(object.clone());
        facts.kube.push(KubeFact { object, uid: None, gate: Gate::Now, fields: Fields::Applied(body) });
        Ok(())
    }

    /// Spares an object from [`Self::prune`] without stating it.
    pub(in crate::compile) fn retain(&mut self, object: ObjectRef) {
        self.wanted.insert(object);
    }

    /// Deletes the owner's other objects. Skipping this after an invalid edit keeps them running.
    pub(in crate::compile) fn prune(self, facts: &mut Facts) {
        for kind in KINDS {
            for object in self.view.stores().linked_objects(kind, Link::Owner(self.uid.clone())) {
                if !self.wanted.contains(&object.reference()) {
                    rows::kube(facts, &object.reference(), &object.meta().uid, Gate::Now, Fields::Absent);
                }
            }
        }
    }
}

/// Kube-OVN gives some of its objects no owner, only a label or annotation.
fn is_generated(meta: &Meta) -> bool {
    [keys::VPC_NAT_GW_LABEL, keys::VPC_DNS_LABEL].iter().any(|key| meta.labels.contains_key(key))
        || [keys::APPLIED_HASH, keys::SWITCH_LB_VIP, keys::ROUTER_LB_VIP]
            .iter()
            .any(|key| meta.annotations.contains_key(key))
}

/// The pods that carry the owner's UID and are not terminating, the oldest first.
pub(in crate::compile) fn pods<'a>(view: &'a dyn View, namespace: &str, owner: &Meta) -> Vec<&'a Arc<Pod>> {
    let pods = view.stores().linked::<Pod>(Link::Owner(owner.uid.clone()));
    pods.filter(|pod| *pod.meta.namespace == *namespace && pod.meta.deleting_at.is_none()).collect()
}

/// The init container that sets which families a pod forwards: `none`, `ipv4` or `dual`. It is privileged because
/// kubelets refuse these sysctls by default, and it has exited before anyone can `exec` into the pod's containers.
pub(in crate::compile) fn forwarding(image: &str, families: &str) -> Container {
    Container {
        name: "forwarding".into(),
        image: Some(image.into()),
        image_pull_policy: Some("IfNotPresent".into()),
        command: Some(vec![AGENT.into(), "forward".into(), families.into()]),
        security_context: Some(SecurityContext { privileged: Some(true), ..SecurityContext::default() }),
        ..Container::default()
    }
}

/// The NetworkAttachmentDefinition, as `NAMESPACE/NAME`, by which a pod joins an OVN subnet beside another plugin.
pub(in crate::compile) fn network_of(view: &dyn View, subnet: &str) -> Outcome<String> {
    let provider = &report::subnet(view, subnet)?.spec.provider;
    let [name, namespace, "ovn"] = provider.split('.').collect::<Vec<_>>()[..] else {
        return invalid(format!(
            "Weir is a secondary CNI, so Subnet {subnet} needs a provider of the form NAME.NAMESPACE.ovn"
        ));
    };
    let (network, nad) =
        (format!("{namespace}/{name}"), view.stores().get::<Nad>(&namespace.into(), &name.into()));
    report::found(nad, "NetworkAttachmentDefinition", &network)?;
    Ok(network)
}

/// A workload's name must be a DNS label, with room for the suffix of its pods' labels.
pub(in crate::compile) fn check_name(name: &str, longest: usize) -> Outcome {
    if name.len() > longest || name.contains('.') {
        return invalid(format!(
            "the generated name {name} must have at most {longest} characters and no dot"
        ));
    }
    Ok(())
}

/// Parses the `key:value` or `key=value` entries of a selector.
pub(in crate::compile) fn selector(entries: &[String]) -> Outcome<BTreeMap<&str, &str>> {
    let pairs = entries.iter().map(|entry| match entry.split([':', '=']).collect::<Vec<_>>()[..] {
        [key, value] if !key.ends_with('!') => Ok((key.trim(), value.trim())),
        _ => invalid(format!("selector: {entry:?} is not of the form key:value or key=value")),
    });
    pairs.collect()
}
