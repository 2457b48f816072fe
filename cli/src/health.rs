//! Finds failing objects and address usage in the cluster's objects.

use std::collections::BTreeMap;

use anyhow::Result;
use crds::keys;
use serde::Serialize;
use serde_json::Value;

use crate::kubectl::{Cluster, field, items};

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

/// The addresses of one family in a Subnet or IPPool. IPv6 counts can exceed any integer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Usage {
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) family: &'static str,
    pub(crate) used: f64,
    pub(crate) available: f64,
}

impl Usage {
    /// From 0 to 1.
    pub(crate) fn fraction(&self) -> f64 {
        if self.available == 0.0 { 1.0 } else { self.used / (self.used + self.available) }
    }
}

/// The objects that health is judged by. Its size does not grow with the number of running pods.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// All kubeovn.io objects that have conditions.
    pub(crate) objects: Vec<Value>,
    pub(crate) nodes: Vec<Value>,
    pub(crate) pending_pods: Vec<Value>,
    pub(crate) warnings: Vec<Value>,
}

impl Snapshot {
    pub(crate) fn load(cluster: &Cluster) -> Result<Self> {
        let kinds = crds::KINDS.iter().filter(|kind| kind.has_conditions);
        let kinds: Vec<_> = kinds.map(|kind| format!("{}.kubeovn.io", kind.plural)).collect();
        let all = |arguments: &[&str]| cluster.list(&[arguments, &["--all-namespaces"]].concat());
        let pending_pods = all(&["pods", "--field-selector=status.phase=Pending"])?;
        let warnings = if pending_pods.is_empty() {
            Vec::new()
        } else {
            all(&["events", "--field-selector=type=Warning,involvedObject.kind=Pod"])?
        };
        Ok(Self { objects: all(&[&kinds.join(",")])?, nodes: all(&["nodes"])?, pending_pods, warnings })
    }

    pub(crate) fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.objects.iter().filter(move |object| object["kind"] == kind)
    }

    /// Nodes and objects with a failed condition, and pods that wait for their network. Causes come first.
    pub(crate) fn failing(&self) -> Vec<Failing> {
        let objects = self.objects.iter().filter_map(|object| {
            let mut conditions = items(&object["status"]["conditions"]);
            let failed = conditions.find(|condition| {
                matches!(
                    (field(condition, "/type"), field(condition, "/status")),
                    ("Ready", "False") | ("Error", "True")
                )
            });
            Some(failing(object, failed?))
        });
        let mut events: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for event in &self.warnings {
            events.entry(field(event, "/involvedObject/uid")).or_default().push(event);
        }
        let pods =
            self.pending_pods.iter().filter(|pod| !pod["status"]["podIP"].is_string()).filter_map(|pod| {
                Some(failing(
                    pod,
                    network_warning(pod, events.get(field(pod, "/metadata/uid"))?.iter().copied())?,
                ))
            });
        let nodes = self.nodes.iter().filter_map(|node| {
            let mut conditions = items(&node["status"]["conditions"]);
            Some(failing(
                node,
                conditions.find(|it| it["type"] == "NetworkUnavailable" && it["status"] == "True")?,
            ))
        });
        crate::causes::sorted(nodes.chain(objects).chain(pods).collect())
    }

    /// The fullest first.
    pub(crate) fn usage(&self) -> Vec<Usage> {
        let mut all = Vec::new();
        for (kind, used, available) in
            [("Subnet", "usingIPs", "availableIPs"), ("IPPool", "UsingIPs", "AvailableIPs")]
        {
            for object in self.of_kind(kind) {
                for (prefix, family, mark) in [("v4", "IPv4", '.'), ("v6", "IPv6", ':')] {
                    let count = |key: &str| object["status"][format!("{prefix}{key}")].as_f64();
                    let (used, available) =
                        (count(used).unwrap_or_default(), count(available).unwrap_or_default());
                    // A subnet whose addresses are all excluded has neither.
                    let excluded = field(object, "/spec/cidrBlock").contains(mark) && is_ready(object);
                    if used + available > 0.0 || excluded {
                        all.push(Usage {
                            kind: kind.to_owned(),
                            name: name(object),
                            family,
                            used,
                            available,
                        });
                    }
                }
            }
        }
        all.sort_by(|a, b| b.fraction().total_cmp(&a.fraction()));
        all
    }
}

/// The latest of a pod's warnings that explains why it has no network.
pub(crate) fn network_warning<'a>(pod: &Value, events: impl Iterator<Item = &'a Value>) -> Option<&'a Value> {
    let allocated = pod["metadata"]["annotations"][keys::IP_ADDRESS].is_string();
    let rank = |event: &Value| {
        let source = [field(event, "/source/component"), field(event, "/reportingComponent")].concat();
        // The controller's errors are outdated once there is an address, and the kubelet only repeats Weir's.
        match (source.contains("kube-ovn-controller"), source.contains("kube-ovn-cni")) {
            (true, _) => (!allocated).then_some(2),
            (_, true) => Some(1),
            _ => (event["reason"] == "FailedCreatePodSandBox").then_some(0),
        }
    };
    let ranked = events.filter_map(|event| Some((rank(event)?, field(event, "/lastTimestamp"), event)));
    ranked.max_by_key(|(rank, time, _)| (*rank, *time)).map(|(.., event)| event)
}

/// Whether the condition `Ready` is true.
pub(crate) fn is_ready(object: &Value) -> bool {
    items(&object["status"]["conditions"]).any(|it| it["type"] == "Ready" && it["status"] == "True")
}

fn name(object: &Value) -> String {
    match (field(object, "/metadata/namespace"), field(object, "/metadata/name")) {
        ("", name) => name.to_owned(),
        (namespace, name) => format!("{namespace}/{name}"),
    }
}

/// `cause` is a condition or an event.
fn failing(object: &Value, cause: &Value) -> Failing {
    let node = cause["node"].as_str().map(|node| format!("node {node}: ")).unwrap_or_default();
    Failing {
        kind: field(object, "/kind").to_owned(),
        name: name(object),
        reason: field(cause, "/reason").to_owned(),
        message: node + field(cause, "/message"),
        caused_by: None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_fails_only_for_a_current_network_problem() {
        let pod = |uid: &str, annotations: Value| json!({"kind": "Pod", "metadata": {"namespace": "a", "name": uid, "uid": uid, "annotations": annotations}});
        let event = |uid: &str, component: &str, reason: &str| json!({"involvedObject": {"uid": uid}, "source": {"component": component}, "reason": reason});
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
    fn usage_is_sorted_by_fullness() {
        let subnet = |name: &str, status: Value| json!({"kind": "Subnet", "metadata": {"name": name}, "status": status});
        let objects = vec![
            subnet("roomy", json!({"v6usingIPs": 5, "v6availableIPs": 1.8e19})),
            subnet("full", json!({"v4usingIPs": 5, "v4availableIPs": 0})),
        ];
        let usage = Snapshot { objects, ..Snapshot::default() }.usage();
        let found: Vec<_> = usage.iter().map(|it| (&*it.name, it.family, it.fraction().round())).collect();
        assert_eq!(found, [("full", "IPv4", 1.0), ("roomy", "IPv6", 0.0)]);
    }
}
