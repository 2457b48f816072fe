//! Finds failing objects and address usage in the cluster's objects.

mod causes;
pub(crate) mod ipsec;
pub(crate) mod routing;
mod usage;

use std::collections::BTreeMap;

use anyhow::Result;
use crds::{Condition, keys};
use k8s_openapi::api::core::v1::{Event, Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, EventExt, MetaExt, NodeExt, Object, PodExt, of_kind};
pub(crate) use usage::Usage;

/// An object that does not work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Failing {
    pub(crate) kind: String,
    /// `NAME` or `NAMESPACE/NAME`.
    pub(crate) name: String,
    pub(crate) reason: String,
    pub(crate) message: String,
    /// The failing object that this one waits for, as `KIND NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) caused_by: Option<String>,
}

impl Failing {
    pub(crate) fn new(kind: &str, name: String, reason: &str, message: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            name,
            reason: reason.to_owned(),
            message: message.to_owned(),
            caused_by: None,
        }
    }
}

/// The objects that determine the cluster's health. Its size does not grow with the number of running pods.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// All kubeovn.io objects that have conditions.
    pub(crate) objects: Vec<Object>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) pending_pods: Vec<Pod>,
    pub(crate) warnings: Vec<Event>,
}

impl Snapshot {
    pub(crate) fn load(cluster: &Cluster) -> Result<Self> {
        let kinds = Vec::from_iter(crds::KINDS.iter().filter(|kind| kind.has_conditions));
        let pending_pods = cluster.select_all("fieldSelector", "status.phase=Pending")?;
        let warnings = if pending_pods.is_empty() {
            Vec::new()
        } else {
            cluster.select_all("fieldSelector", "type=Warning,involvedObject.kind=Pod")?
        };
        Ok(Self { objects: cluster.list_custom(&kinds)?, nodes: cluster.list_all()?, pending_pods, warnings })
    }

    /// Nodes and objects with a failed condition, and pods that wait for their network. Causes come first.
    pub(crate) fn failing(&self) -> Vec<Failing> {
        let mut events: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for event in &self.warnings {
            events.entry(event.involved_object.uid.as_deref().unwrap_or_default()).or_default().push(event);
        }
        let pods =
            self.pending_pods.iter().filter(|pod| !pod.has_ip()).filter_map(|Pod { metadata, .. }| {
                let event = network_warning(metadata, events.get(metadata.uid())?.iter().copied())?;
                Some(Failing::new("Pod", metadata.full_name(), event.reason(), event.message()))
            });
        let nodes = self.nodes.iter().filter_map(|node| {
            let condition = node.network_unavailable()?;
            let [reason, message] =
                [&condition.reason, &condition.message].map(|it| it.as_deref().unwrap_or_default());
            Some(Failing::new("Node", node.metadata.full_name(), reason, message))
        });
        causes::sorted(nodes.chain(self.objects.iter().filter_map(failed_condition)).chain(pods).collect())
    }

    pub(crate) fn near_ovn_limits(&self) -> Vec<Failing> {
        let is_near = |it: &Condition| it.r#type == keys::NEAR_OVN_LIMIT && it.status == "True";
        self.objects.iter().filter_map(|object| first_condition(object, is_near)).collect()
    }

    /// The fullest first.
    pub(crate) fn usage(&self) -> Vec<Usage> {
        usage::of(&of_kind(&self.objects), &of_kind(&self.objects))
    }
}

/// What all kinds with conditions have in common.
#[derive(Default, Deserialize)]
#[serde(default)]
struct WithConditions {
    metadata: ObjectMeta,
    status: Conditions,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Conditions {
    conditions: Vec<Condition>,
}

fn failed_condition(object: &Object) -> Option<Failing> {
    first_condition(object, |it| {
        matches!((&*it.r#type, &*it.status), ("Ready" | "ServicesLinked", "False") | ("Error", "True"))
    })
}

fn first_condition(object: &Object, is_wanted: impl Fn(&Condition) -> bool) -> Option<Failing> {
    let WithConditions { metadata, status } = object.decode();
    let Condition { node, reason, message, .. } = status.conditions.into_iter().find(is_wanted)?;
    let message = if node.is_empty() { message } else { format!("node {node}: {message}") };
    Some(Failing::new(object.kind(), metadata.full_name(), &reason, &message))
}

/// The latest of a pod's warnings that explains why it has no network.
pub(crate) fn network_warning<'a>(
    pod: &ObjectMeta,
    events: impl Iterator<Item = &'a Event>,
) -> Option<&'a Event> {
    let allocated = pod.annotation(keys::IP_ADDRESS).is_some();
    // The controller's errors are outdated once there is an address, and the kubelet only repeats Weir's.
    let rank = |event: &Event| match (event.is_from("kube-ovn-controller"), event.is_from("kube-ovn-cni")) {
        (true, _) => (!allocated).then_some(2),
        (_, true) => Some(1),
        _ => (event.reason() == "FailedCreatePodSandBox").then_some(0),
    };
    let ranked = events.filter_map(|event| Some((rank(event)?, &event.last_timestamp, event)));
    ranked.max_by_key(|(rank, time, _)| (*rank, *time)).map(|(.., event)| event)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::util::json::decode;

    #[test]
    fn a_pod_fails_only_for_a_current_network_problem() {
        let pod = |uid: &str, annotations: Value| {
            decode(
                &json!({"kind": "Pod", "metadata": {"namespace": "a", "name": uid, "uid": uid, "annotations": annotations}}),
            )
        };
        let event = |uid: &str, component: &str, reason: &str| {
            decode(
                &json!({"involvedObject": {"uid": uid}, "source": {"component": component}, "reason": reason}),
            )
        };
        let snapshot = Snapshot {
            objects: Vec::new(),
            nodes: Vec::new(),
            pending_pods: vec![
                pod("starved", json!({})),
                pod("recovered", json!({keys::IP_ADDRESS: "10.0.0.2"})),
                pod("unscheduled", json!({})),
            ],
            warnings: vec![
                event("starved", "kube-ovn-controller", "AcquireAddressFailed"),
                event("starved", "kubelet", "FailedCreatePodSandBox"),
                event("recovered", "kube-ovn-controller", "AcquireAddressFailed"),
                event("unscheduled", "default-scheduler", "FailedScheduling"),
            ],
        };
        let failing: Vec<_> = snapshot.failing().into_iter().map(|it| it.name + " " + &it.reason).collect();
        assert_eq!(failing, ["a/starved AcquireAddressFailed"]);
    }

    #[test]
    fn an_object_with_an_invalid_spec_is_reported() {
        let objects = vec![Object(json!({
            "kind": "Subnet", "metadata": {"name": "odd"}, "spec": {"mtu": -1},
            "status": {"v4usingIPs": 1, "conditions": [{"type": "Ready", "status": "False", "message": "bad MTU"}]},
        }))];
        let snapshot = Snapshot { objects, ..Snapshot::default() };
        assert_eq!(snapshot.failing(), [Failing::new("Subnet", "odd".into(), "", "bad MTU")]);
        assert_eq!(snapshot.usage().len(), 1);
    }

    #[test]
    fn usage_is_sorted_by_fullness() {
        let subnet = |name: &str, status: Value| {
            Object(json!({"kind": "Subnet", "metadata": {"name": name}, "status": status}))
        };
        let objects = vec![
            subnet("large", json!({"v6usingIPs": 5, "v6availableIPs": 1.8e19})),
            subnet("full", json!({"v4usingIPs": 5, "v4availableIPs": 0})),
        ];
        let usage = Snapshot { objects, ..Snapshot::default() }.usage();
        let found: Vec<_> = usage.iter().map(|it| (&*it.name, it.family, it.fraction().round())).collect();
        assert_eq!(found, [("full", "IPv4", 1.0), ("large", "IPv6", 0.0)]);
    }
}
