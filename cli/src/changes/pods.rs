//! Pods that will send from other source addresses than before, or may no longer do so.

use std::collections::BTreeSet;

use crds::{keys, spelling};
use serde_json::Value;

use super::rules::addresses;
use super::snapshot::{Snapshot, annotation, is_generated, label, selects};
use super::{Change, names};
use crate::util::object::{items, name, namespace, text};

const PORT_SECURITY_FLAG: &str = "enable-port-security";

pub(super) fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["spec"]["containers"]).iter().chain(items(&pod["spec"]["initContainers"]))
}

fn adds_net_admin(pod: &Value) -> bool {
    let mut added = containers(pod).flat_map(|it| items(&it["securityContext"]["capabilities"]["add"]));
    added.any(|entry| {
        ["NET_ADMIN", "ALL"].contains(&text(entry, "").to_uppercase().trim_start_matches("CAP_"))
    })
}

/// Whether a pod will have no port security, unless its annotation asks for it.
fn is_exempt(pod: &Value) -> bool {
    containers(pod).any(|container| container["securityContext"]["privileged"] == true)
        || adds_net_admin(pod)
        || annotation(pod, keys::LAYER2_FORWARD).is_some_and(|value| value.eq_ignore_ascii_case("true"))
        || items(&pod["metadata"]["ownerReferences"]).iter().any(|it| it["kind"] == "VirtualMachineInstance")
}

/// The pods for which the default decides about port security.
fn with_default_security(cluster: &Snapshot) -> impl Iterator<Item = &Value> {
    cluster.pods().filter(|pod| {
        annotation(pod, keys::PORT_SECURITY).is_none()
            && annotation(pod, keys::LOGICAL_SWITCH).is_some()
            && !cluster.is_restricted(namespace(pod))
            && !is_generated(pod)
    })
}

pub(super) fn port_security(cluster: &Snapshot) -> Change {
    let routes = cluster
        .all("Vpc")
        .flat_map(|vpc| ["staticRoutes", "policyRoutes"].map(|list| items(&vpc["spec"][list])))
        .flatten()
        .map(|route| text(route, "/nextHopIP"));
    let gateways = cluster.pods().filter_map(|pod| annotation(pod, keys::NORTH_GATEWAY));
    let next_hops: BTreeSet<_> = routes.chain(gateways).flat_map(spelling::entries).collect();

    let may_forward = |pod: &Value| addresses(pod).any(|address| next_hops.contains(address));
    let is_affected =
        |pod: &&Value| !cluster.flags.is_on(PORT_SECURITY_FLAG) && !is_exempt(pod) && may_forward(pod);

    Change {
        name: "port-security",
        consequence: "these pods are the next hops of routes, and will be able to send only from their own addresses",
        remedy: "set their annotation ovn.kubernetes.io/port_security to false",
        objects: names(with_default_security(cluster).filter(is_affected)),
    }
}

pub(super) fn exempt_pods(cluster: &Snapshot) -> Change {
    let is_affected = |pod: &&Value| cluster.flags.is_on(PORT_SECURITY_FLAG) && is_exempt(pod);

    Change {
        name: "exempt-pods",
        consequence: "these pods are privileged, have NET_ADMIN or run a VM, and will lose port security",
        remedy: "set their annotation ovn.kubernetes.io/port_security to true",
        objects: names(with_default_security(cluster).filter(is_affected)),
    }
}

pub(super) fn has_egress_ip(cluster: &Snapshot, pod: &Value) -> bool {
    let Some(home) = cluster.get("Namespace", "", namespace(pod)) else { return false };
    let mut specs = cluster.all("EgressIP").map(|object| &object["spec"]);
    specs.any(|spec| selects(&spec["namespaceSelector"], home) && selects(&spec["podSelector"], pod))
}

/// The pods with one of these annotations, which have no effect in restricted namespaces.
fn annotated<'a>(cluster: &'a Snapshot, keys: &'a [&str]) -> impl Iterator<Item = &'a Value> {
    let has_any = |pod: &Value| keys.iter().any(|key| annotation(pod, key).is_some());
    cluster.pods().filter(move |pod| has_any(pod) && !cluster.is_restricted(namespace(pod)))
}

pub(super) fn egress_annotations(cluster: &Snapshot) -> Change {
    let pods = annotated(cluster, &[keys::NORTH_GATEWAY, keys::EIP, keys::SNAT]);

    Change {
        name: "egress-annotations",
        consequence: "these pods will leave by their EgressIP instead of their annotation north_gateway, eip or snat",
        remedy: "exclude them from the EgressIP's selectors",
        objects: names(pods.filter(|pod| has_egress_ip(cluster, pod))),
    }
}

pub(super) fn unserved_eips(cluster: &Snapshot) -> Change {
    let is_unserved = |pod: &&Value| {
        let record = cluster.get("IP", "", &format!("{}.{}", name(pod), namespace(pod)));
        cluster.runs_weir()
            && cluster.subnet_of(pod).is_some_and(|subnet| cluster.vpc_of(subnet) == cluster.default_vpc())
            && record.is_some_and(|record| label(record, keys::REROUTED_LABEL) != Some("nat"))
    };

    Change {
        name: "unserved-eips",
        consequence: "the annotation eip or snat of these pods is not served, so their traffic to the outside will be dropped",
        remedy: "correct or remove the annotation",
        objects: names(annotated(cluster, &[keys::EIP, keys::SNAT]).filter(is_unserved)),
    }
}
