//! What a namespace's settings mean for its pods' ports. Annotations can change at any time, so these rules also
//! apply to running pods.

use std::sync::Arc;

use crds::keys;

use super::{rows, vip};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::isolation::{NOT_ADMITTED, POD_SECURITY, RESTRICTED};
use crate::model::port_options::{self, PortVip};
use crate::model::projected::{Allocation, PodView, SubnetView};
use crate::model::watched::StringMap;
use crate::stores::Refusal;

/// The annotations that bypass routing or filtering, beside those of port security.
const BYPASSES: [&str; 4] = [keys::LAYER2_FORWARD, keys::NORTH_GATEWAY, keys::EIP, keys::SNAT];

/// The pod without what a restricted namespace may not ask for; `None` in other namespaces. A port in a routed class's
/// segment stays confined after its namespace has lost the label.
pub(super) fn confine(
    view: &dyn View,
    object: &ObjectRef,
    pod: &PodView,
    allocation: &Allocation,
    facts: &mut Facts,
) -> Option<PodView> {
    if !view.stores().is_restricted(&object.namespace) && !crds::routed::is_segment(&allocation.subnet) {
        return None;
    }
    let is_off = |key| port_options::flag(&pod.requests, key).map(|flag| flag == Ok(false));
    let mut ignored: Vec<&str> = BYPASSES.into_iter().filter(|key| is_off(key) == Some(false)).collect();
    ignored.extend((is_off(keys::PORT_SECURITY) == Some(true)).then_some(keys::PORT_SECURITY));
    let granted = vip::granted(view, object, allocation);
    let (vips, others): (Vec<PortVip>, Vec<PortVip>) = port_options::vips(&pod.requests)
        .flatten()
        .partition(|vip| vip.address().is_some_and(|ip| granted.contains(&ip)));
    ignored.extend((!others.is_empty()).then_some(keys::PORT_VIPS));
    if !ignored.is_empty() {
        let message =
            format!("these annotations have no effect in a restricted namespace: {}", ignored.join(", "));
        rows::warning(facts, object, &pod.uid, RESTRICTED, &message);
    }
    let kept = pod.requests.iter().filter(|(key, _)| !BYPASSES.contains(&&***key));
    let mut requests: StringMap = kept.map(|(key, value)| (key.clone(), value.clone())).collect();
    requests.insert(keys::PORT_SECURITY.into(), "true".into());
    requests.insert(
        keys::PORT_VIPS.into(),
        vips.iter().map(ToString::to_string).collect::<Vec<_>>().join(",").into(),
    );
    Some(PodView { requests, ..pod.clone() })
}

/// The most tracked connections of a port. The namespace replaces the flag, and the pod can only lower the result.
pub(super) fn conntrack_limit(view: &dyn View, namespace: &Arc<str>, pod: &PodView) -> Option<u32> {
    let number = |text: Option<&Arc<str>>| port_options::conntrack_limit(text?).ok();
    let of_namespace =
        view.stores().profile(namespace).and_then(|profile| number(profile.conntrack_limit.as_ref()));
    let given = of_namespace.unwrap_or(view.stores().isolation().conntrack_limit);
    number(pod.requests.get(keys::CONNTRACK_LIMIT))
        .into_iter()
        .chain([given])
        .filter(|limit| *limit > 0)
        .min()
}

/// Warns about a port in a subnet that its namespace may not use, and says whether it stays. The owner of a
/// TenantNetwork cannot delete another namespace's pods, so those lose their ports when it stops sharing.
pub(super) fn check_admitted(
    view: &dyn View,
    (object, uid): (&ObjectRef, &Arc<str>),
    (name, subnet): (&Arc<str>, &SubnetView),
    facts: &mut Facts,
) -> bool {
    let (pod, bound) = ((&object.namespace, &*object.name), || view.namespace_subnets(&object.namespace));
    let Some(refusal) = view.stores().pod_refusal(view.config(), pod, (name, &subnet.spec), bound) else {
        return true;
    };
    let stays = view.stores().tenant_of(Kind::Subnet, name).is_none();
    let effect =
        if stays { "this pod keeps its port, but a new one gets none" } else { "this pod is disconnected" };
    report_refusal(object, uid, &refusal, effect, facts);
    stays
}

/// Reports a refusal with the `effect` that it has if it is enforced.
pub(super) fn report_refusal(
    object: &ObjectRef,
    uid: &Arc<str>,
    refusal: &Refusal,
    effect: &str,
    facts: &mut Facts,
) {
    let effect = if refusal.enforced { effect } else { "--vpc-namespaces=enforce would refuse this" };
    rows::warning(facts, object, uid, NOT_ADMITTED, &format!("{}; {effect}", refusal.message));
}

/// Warns about the settings of a namespace.
pub(super) fn check_namespace(view: &dyn View, object: &ObjectRef, uid: &Arc<str>, facts: &mut Facts) {
    let Some(profile) = view.stores().profile(&object.name) else { return };
    if let Some(Err(message)) = profile.conntrack_limit.as_deref().map(port_options::conntrack_limit) {
        rows::warning(facts, object, uid, rows::NO_EFFECT, &message);
    }
    let Some(labels) = &profile.restricted else { return };
    let label = |key| labels.get(key).map_or("", |value| &**value);
    if !label(keys::ISOLATION_LABEL).eq_ignore_ascii_case("restricted") {
        let message = format!(
            "label {} is neither restricted nor privileged, so the namespace is restricted",
            keys::ISOLATION_LABEL
        );
        rows::warning(facts, object, uid, RESTRICTED, &message);
    }
    if !matches!(label(POD_SECURITY), "baseline" | "restricted") {
        let message = format!(
            "a pod on the host network bypasses all restrictions; add the label {POD_SECURITY}=baseline"
        );
        rows::warning(facts, object, uid, RESTRICTED, &message);
    }
}
