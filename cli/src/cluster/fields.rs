//! Accessors for the optional fields of built-in kinds. A missing string is empty.

use k8s_openapi::api::core::v1::{Container, Event, Node, NodeCondition, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

pub(crate) trait MetaExt {
    fn name(&self) -> &str;
    fn namespace(&self) -> &str;
    fn uid(&self) -> &str;
    /// `NAME` or `NAMESPACE/NAME`.
    fn full_name(&self) -> String;
    fn label(&self, key: &str) -> Option<&str>;
    fn annotation(&self, key: &str) -> Option<&str>;

    /// The kind and `NAMESPACE/NAME` of the Service or TenantNetwork that the controller created it for.
    fn generated_for(&self) -> Option<(&str, String)> {
        let (kind, rest) = self.annotation(crds::keys::GENERATED_FOR)?.split_once('/')?;
        Some((kind, rest.rsplit_once('/')?.0.to_owned()))
    }
}

impl MetaExt for ObjectMeta {
    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }

    fn namespace(&self) -> &str {
        self.namespace.as_deref().unwrap_or_default()
    }

    fn uid(&self) -> &str {
        self.uid.as_deref().unwrap_or_default()
    }

    fn full_name(&self) -> String {
        match self.namespace() {
            "" => self.name().to_owned(),
            namespace => format!("{namespace}/{}", self.name()),
        }
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.labels.as_ref()?.get(key).map(String::as_str)
    }

    fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.as_ref()?.get(key).map(String::as_str)
    }
}

pub(crate) trait PodExt {
    /// The node that it is scheduled to.
    fn node_name(&self) -> &str;
    /// That node, or else the one that its DaemonSet created it for.
    fn target_node(&self) -> &str;
    fn main_container(&self) -> Option<&Container>;
    fn is_host_network(&self) -> bool;
    /// Whether the kubelet has reported an address.
    fn has_ip(&self) -> bool;
    fn ips(&self) -> impl Iterator<Item = &str>;
    fn is_ready(&self) -> bool;
    /// Why it is not ready, such as `ImagePullBackOff`.
    fn unready(&self) -> Option<String>;
}

impl PodExt for Pod {
    fn node_name(&self) -> &str {
        self.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or_default()
    }

    fn target_node(&self) -> &str {
        let Some(spec) = &self.spec else { return "" };
        let pinned = || {
            let affinity = spec.affinity.as_ref()?.node_affinity.as_ref()?;
            let terms =
                &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
            terms.first()?.match_fields.as_ref()?.first()?.values.as_ref()?.first()
        };
        spec.node_name.as_ref().or_else(pinned).map_or("", String::as_str)
    }

    fn main_container(&self) -> Option<&Container> {
        self.spec.as_ref()?.containers.first()
    }

    fn is_host_network(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.host_network == Some(true))
    }

    fn has_ip(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.pod_ip.is_some())
    }

    fn ips(&self) -> impl Iterator<Item = &str> {
        self.status.iter().flat_map(|status| status.pod_ips.iter().flatten()).map(|entry| entry.ip.as_str())
    }

    fn is_ready(&self) -> bool {
        let mut conditions = self.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
    }

    fn unready(&self) -> Option<String> {
        if self.is_ready() {
            return None;
        }
        let status = self.status.clone().unwrap_or_default();
        let conditions = status.conditions.unwrap_or_default();
        let containers =
            status.init_container_statuses.into_iter().chain(status.container_statuses).flatten();
        let waiting = containers.into_iter().find_map(|container| container.state?.waiting?.reason);
        let unscheduled =
            || conditions.into_iter().find(|condition| condition.type_ == "PodScheduled")?.message;
        Some(
            waiting
                .or_else(unscheduled)
                .map_or("not ready".to_owned(), |reason| format!("not ready ({reason})")),
        )
    }
}

pub(crate) trait NodeExt {
    fn condition(&self, kind: &str) -> Option<&NodeCondition>;
    /// Whether its kubelet reports. A node that is merely not ready still starts and stops pods.
    fn is_reachable(&self) -> bool;
    /// The condition `NetworkUnavailable`, if it is true.
    fn network_unavailable(&self) -> Option<&NodeCondition>;

    /// Whether Weir's daemon was the last to write that condition.
    fn has_daemons_condition(&self) -> bool {
        let reason = self.condition("NetworkUnavailable").and_then(|condition| condition.reason.as_deref());
        reason
            .is_some_and(|reason| reason.starts_with("JoinSubnetGateway") || reason == "NodeNetworkNotReady")
    }
}

impl NodeExt for Node {
    fn condition(&self, kind: &str) -> Option<&NodeCondition> {
        self.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == kind)
    }

    fn is_reachable(&self) -> bool {
        self.condition("Ready").is_some_and(|ready| matches!(&*ready.status, "True" | "False"))
    }

    fn network_unavailable(&self) -> Option<&NodeCondition> {
        self.condition("NetworkUnavailable").filter(|condition| condition.status == "True")
    }
}

pub(crate) trait EventExt {
    fn reason(&self) -> &str;
    fn message(&self) -> &str;
    /// Whether the name of the component that reported it contains this text.
    fn is_from(&self, component: &str) -> bool;
}

impl EventExt for Event {
    fn reason(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }

    fn message(&self) -> &str {
        self.message.as_deref().unwrap_or_default()
    }

    fn is_from(&self, component: &str) -> bool {
        let source = self.source.as_ref().and_then(|source| source.component.as_ref());
        source.into_iter().chain(&self.reporting_component).any(|name| name.contains(component))
    }
}
