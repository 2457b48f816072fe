//! Whether a change may wait, and which part of it must not.

use std::sync::Arc;

use crds::TenantNetworkSpec;

use super::Lane;
use crate::model::compiled::Kind;
use crate::model::watched::{Object, Parsed, Pod, PolicyRule, PolicySpec, ServiceSpec};

/// How far from its former place an edited policy's rule is looked for, which bounds the comparison.
const NEARBY_RULES: usize = 32;

pub(super) enum Class {
    /// It rewrites nothing, or happens only once in a pod's life.
    Free,
    /// It only removes what was paid for, so it applies at once.
    Removal,
    /// It needs credit. Without any, `closing` stands in for the object until its turn.
    Paced { lane: Lane, closing: Option<Object> },
}

impl From<Lane> for Class {
    fn from(lane: Lane) -> Self {
        Self::Paced { lane, closing: None }
    }
}

pub(super) fn is_paced(kind: Kind) -> bool {
    [Kind::Pod, Kind::NetworkPolicy, Kind::Service, Kind::EndpointSlice, Kind::TENANT_NETWORK].contains(&kind)
}

pub(super) fn change(old: Option<&Object>, new: Option<&Object>) -> Class {
    match (old, new) {
        (None, None) => Class::Free,
        (Some(Object::Pod(old)), Some(Object::Pod(new))) => pod(old, new),
        (Some(old), Some(new)) if old.same_input(new) => Class::Free,
        (Some(Object::NetworkPolicy(old)), Some(Object::NetworkPolicy(new))) => policy(old, &new.spec),
        (Some(Object::NetworkPolicy(old)), None) => policy(old, &without_rules(&old.spec)),
        (None, Some(Object::NetworkPolicy(new))) => {
            Class::Paced { lane: Lane::Policies, closing: Some(with_spec(new, without_rules(&new.spec))) }
        }
        (None, Some(_)) => Lane::Backlog.into(),
        (Some(_), None) => Class::Removal,
        (Some(Object::Service(old)), Some(Object::Service(new))) => service(&old.spec, &new.spec),
        (Some(Object::TenantNetwork(old)), Some(Object::TenantNetwork(new))) => network(&old.spec, &new.spec),
        (Some(_), Some(_)) => Lane::Backlog.into(),
    }
}

fn pod(old: &Pod, new: &Pod) -> Class {
    if old.meta.uid != new.meta.uid || old.meta.labels != new.meta.labels {
        return Lane::Restrictions.into();
    }
    // Weir's own first patch must not wait, or it would be sent again.
    let is_allocated = |pod: &Pod| pod.meta.annotations.contains_key(crds::keys::ALLOCATED);
    let is_published = !is_allocated(old) && is_allocated(new);
    let is_same = old.meta.annotations == new.meta.annotations && old.meta.owners == new.meta.owners;
    match (is_same, is_published) {
        (true, _) if old.node != new.node => Lane::Backlog.into(),
        (true, _) | (_, true) => Class::Free,
        _ => Lane::Restrictions.into(),
    }
}

fn service(old: &ServiceSpec, new: &ServiceSpec) -> Class {
    let [before, after] = [old, new].map(|spec| spec.load_balancer.as_ref().map(|it| &it.source_ranges));
    let restricts = (before.is_some() && before != after) || !is_subsequence(&old.ports, &new.ports);
    if restricts { Lane::Restrictions } else { Lane::Backlog }.into()
}

fn network(old: &TenantNetworkSpec, new: &TenantNetworkSpec) -> Class {
    let is_within = |inner: &TenantNetworkSpec, outer: &TenantNetworkSpec| {
        inner.peers.iter().all(|peer| outer.peers.contains(peer))
            && inner.shared_with.iter().all(|namespace| outer.shared_with.contains(namespace))
            && inner.exported_services.iter().all(|name| outer.exported_services.contains(name))
            && inner.external <= outer.external
            && inner.nat_outgoing <= outer.nat_outgoing
    };
    match (is_within(old, new), is_within(new, old)) {
        _ if old == new => Class::Free,
        (true, _) => Lane::Backlog.into(),
        (false, true) => Class::Removal,
        (false, false) => Lane::Restrictions.into(),
    }
}

fn policy(old: &Parsed<PolicySpec>, new: &PolicySpec) -> Class {
    let spec = &*old.spec;
    let closed = PolicySpec {
        ingress: remaining(spec.ingress.as_deref(), new.ingress.as_deref()),
        egress: remaining(spec.egress.as_deref(), new.egress.as_deref()),
        ..spec.clone()
    };
    let closing = (closed != *spec).then(|| with_spec(old, closed));
    let lane = match closing {
        _ if spec.subject != new.subject || spec.lax != new.lax || spec.audit != new.audit => {
            Lane::Restrictions
        }
        Some(_) => Lane::Policies,
        None => Lane::Backlog,
    };
    Class::Paced { lane, closing }
}

/// The rules of one direction that allow nothing beyond the old rules and the new ones, and need no new allowing ACL.
fn remaining(old: Option<&[PolicyRule]>, new: Option<&[PolicyRule]>) -> Option<Box<[PolicyRule]>> {
    let Some(new) = new else { return old.map(Box::from) };
    let stays = |(place, rule): &(usize, &PolicyRule)| {
        let mut nearby = new.iter().skip(place.saturating_sub(NEARBY_RULES)).take(2 * NEARBY_RULES);
        nearby.any(|wider| covers(&wider.peers, &rule.peers) && covers(&wider.ports, &rule.ports))
    };
    Some(old.unwrap_or_default().iter().enumerate().filter(stays).map(|(_, rule)| rule.clone()).collect())
}

/// Whether a rule's list certainly matches all that another does. An empty list matches everything.
fn covers<T: PartialEq>(wider: &[T], narrower: &[T]) -> bool {
    wider.is_empty() || (!narrower.is_empty() && is_subsequence(narrower, wider))
}

fn is_subsequence<T: PartialEq>(part: &[T], whole: &[T]) -> bool {
    let mut rest = whole.iter();
    part.iter().all(|item| rest.any(|other| other == item))
}

fn without_rules(spec: &PolicySpec) -> PolicySpec {
    let [ingress, egress] = [&spec.ingress, &spec.egress].map(|rules| rules.as_ref().map(|_| Box::default()));
    PolicySpec { ingress, egress, ..spec.clone() }
}

fn with_spec(policy: &Parsed<PolicySpec>, spec: PolicySpec) -> Object {
    Object::NetworkPolicy(Arc::new(Parsed { meta: policy.meta.clone(), spec: Arc::new(spec) }))
}
