//! The decisions of the admission webhook. They read the live state and compile one unit, so their cost does not grow
//! with the cluster.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;

use super::Core;
use crate::compile;
use crate::model::compiled::{Fields, Kind, ObjectRef};
use crate::model::review::{Cause, Finding, Missing, Severity};
use crate::model::settings::{PoolSettings, access};
use crate::model::validate::fields;
use crate::model::watched::Object;
use crate::reconcile::engine::look;
use crate::world::review;

/// The answer to an admission request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Review {
    /// Why it is refused.
    pub refusals: Vec<String>,
    /// Problems that may pass.
    pub warnings: Vec<String>,
    /// The refusals and warnings that hold only while something is missing.
    pub missing: BTreeMap<String, Missing>,
    /// For each interface of a new pod that not all nodes can serve, the alternative requirements for its node.
    pub placement: Vec<Vec<Vec<LabelSelectorRequirement>>>,
}

/// Whether it is a SwitchLBRule whose VPC follows from pods and subnets, which may come later in the manifest.
fn has_derived_vpc(object: &Object) -> bool {
    object.kind() == Kind::SwitchLbRule && !object.meta().annotations.contains_key(crds::keys::LOGICAL_ROUTER)
}

/// The fields that have no effect whatever else the cluster has, although traffic would depend on them.
fn ineffective(object: &Object) -> Vec<String> {
    let owned = |notes: &[&str]| notes.iter().map(ToString::to_string).collect();
    let of_pool = |namespaces: &[String]| {
        let joined = PoolSettings::of(object, false).namespaces().joined_names();
        fields::namespaces(namespaces).chain(joined).collect()
    };

    match object {
        Object::Subnet(subnet) => of_pool(&subnet.spec.namespaces),
        Object::IpPool(pool) => of_pool(&pool.spec.namespaces),
        Object::Vpc(vpc) => fields::namespaces(&vpc.spec.namespaces).collect(),
        Object::SecurityGroup(group) => access::group_namespaces(group).joined_names().into_iter().collect(),
        Object::BgpConf(conf) => access::bgp_vpcs(conf).joined_names().into_iter().collect(),
        Object::EvpnConf(conf) => access::evpn_vpcs(conf).joined_names().into_iter().collect(),
        Object::Vip(vip) => owned(compile::vip::ineffective(&vip.spec).as_slice()),
        Object::VpcNatGateway(gateway) => {
            owned(compile::external::gateway::nat::ineffective(gateway).as_slice())
        }
        Object::VpcEgressGateway(gateway) => owned(&compile::external::gateway::egress::ineffective(gateway)),
        _ => Vec::new(),
    }
}

impl Core {
    /// Reviews a creation, an update or a deletion. Problems that the old object has too are left out, and everything
    /// passes until the controller has loaded.
    ///
    /// A missing reference and the deletion of an object in use get only warnings, since a manifest can have any order.
    pub fn review(&self, old: Option<&Object>, new: Option<&Object>) -> Review {
        let mut review = Review::default();
        let findings = match (old, new) {
            _ if !self.started => return review,
            (_, Some(new)) if new.meta().deleting_at.is_some() => return review,
            // Refusing it would fail the restore of a backup.
            (None, Some(new)) if self.is_orphan(new) => {
                let message =
                    format!("{} will be deleted: it was generated for a former object", new.reference());
                [Severity::Warning.of(message)].into()
            }
            (old, Some(new)) => {
                &self.findings_of(new) - &old.map(|old| self.findings_of(old)).unwrap_or_default()
            }
            (old, None) => {
                old.and_then(|old| review::deletion_objection(&self.world, old)).into_iter().collect()
            }
        };
        for Finding { message, severity, missing } in findings {
            review.missing.extend(missing.map(|missing| (message.clone(), missing)));
            if severity == Severity::Warning { &mut review.warnings } else { &mut review.refusals }
                .push(message);
        }
        review.refusals.dedup();
        review.warnings.dedup();
        review.warnings.retain(|message| !review.refusals.contains(message));
        if let (None, Some(Object::Pod(pod))) = (old, new) {
            review.placement = review::node_requirements(&self.world, pod);
            review.placement.retain(|terms| !terms.is_empty() && terms.iter().all(|term| !term.is_empty()));
        }
        review
    }

    fn is_orphan(&self, object: &Object) -> bool {
        look(&self.world, &self.schema, |view| compile::orphans::is_orphan(view, object))
    }

    /// Whether a Service lacks an address only for want of its namespace or that namespace's network. They decide its
    /// pools, and may have been created a moment ago.
    fn awaits_pools(&self, service: &ObjectRef, cause: Option<&Cause>) -> bool {
        let namespace = ObjectRef::cluster(Kind::Namespace, service.namespace.clone());
        self.world.stores().object(&namespace).is_none() || cause == Some(&Cause::AwaitedNetwork)
    }

    fn findings_of(&self, object: &Object) -> BTreeSet<Finding> {
        let (reference, mut found) =
            (object.reference(), BTreeSet::from_iter(review::objections(&self.world, object)));
        found.extend(ineffective(object).into_iter().map(|message| Severity::Refusal.of(message)));
        let facts = look(&self.world, &self.schema, |view| compile::candidate(view, object));
        let conditions =
            facts.kube.iter().filter(|fact| fact.object == reference).filter_map(|fact| match &fact.fields {
                Fields::Condition { r#type, status: false, reason, message } if &**r#type == "Ready" => {
                    Some((reason, message))
                }
                _ => None,
            });
        let events = facts.events.iter().filter(|event| event.warning && event.object == reference);
        let awaits_class = self.world.stores().class(&reference.namespace).is_none();
        // If the watch has not yet delivered the deletion of an object with this name, that one would count as a rival.
        let stored = self.world.stores().object(&reference);
        let replaces = stored.is_some_and(|stored| stored.meta().uid != object.meta().uid);
        for (reason, message) in conditions.chain(events.map(|event| (&event.reason, &event.message))) {
            let cause = facts.explanation.as_ref().filter(|it| it.message == *message).map(|it| &it.cause);
            let severity = match &**reason {
                "Pending" | "LoadBalancerNotAnnounced" => continue,
                "LoadBalancerNotAllocated" if self.awaits_pools(&reference, cause) => continue,
                "Conflict" | "QuotaExceeded" if replaces => continue,
                "InvalidSpec" if matches!(cause, Some(Cause::Inherited(_))) => Severity::Warning,
                "NotAllowed" if awaits_class => Severity::Warning,
                "Conflict" if has_derived_vpc(object) => Severity::Warning,
                "InvalidSpec" | "Conflict" | "NotAllowed" | "QuotaExceeded" => Severity::Refusal,
                // The schema refuses these too, except in a new object on Kubernetes 1.29.
                "UnknownField" if stored.is_none() => Severity::Refusal,
                _ => Severity::Warning,
            };
            found.insert(severity.of(message).because(cause.and_then(Cause::missing)));
        }
        found
    }
}
