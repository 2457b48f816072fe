//! The JSON shapes that the decoder reads.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::model::watched::{NadKind, NamedPort, Privilege};

#[derive(Deserialize)]
pub(super) struct Wire<'a> {
    pub(super) metadata: WireMeta,
    #[serde(borrow)]
    pub(super) spec: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) status: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct WireMeta {
    pub(super) namespace: Option<String>,
    pub(super) name: Option<String>,
    pub(super) uid: Option<String>,
    pub(super) resource_version: Option<String>,
    pub(super) generation: Option<i64>,
    pub(super) creation_timestamp: Option<String>,
    pub(super) labels: Option<BTreeMap<String, Option<String>>>,
    pub(super) annotations: Option<BTreeMap<String, Option<String>>>,
    pub(super) finalizers: Option<Vec<String>>,
    pub(super) deletion_timestamp: Option<String>,
    pub(super) deletion_grace_period_seconds: Option<i64>,
    pub(super) owner_references: Option<Vec<WireOwner>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct WireOwner {
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) uid: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct WirePodSpec {
    pub(super) node_name: Option<String>,
    pub(super) host_network: Option<bool>,
    pub(super) restart_policy: Option<String>,
    containers: Option<Vec<WireContainer>>,
    init_containers: Option<Vec<WireContainer>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WireContainer {
    ports: Option<Vec<NamedPort>>,
    restart_policy: Option<String>,
    startup_probe: Option<WireHandler>,
    liveness_probe: Option<WireHandler>,
    readiness_probe: Option<WireHandler>,
    lifecycle: Option<WireLifecycle>,
    security_context: Option<WireSecurityContext>,
}

#[derive(Deserialize)]
struct WireSecurityContext {
    privileged: Option<bool>,
    capabilities: Option<WireCapabilities>,
}

#[derive(Deserialize)]
struct WireCapabilities {
    add: Option<Vec<String>>,
}

impl WireSecurityContext {
    fn privilege(&self) -> Privilege {
        if self.privileged == Some(true) {
            return Privilege::Node;
        }

        // Container runtimes take any letter case.
        let mut added = self.capabilities.iter().flat_map(|capabilities| &capabilities.add).flatten();
        let grants = |name: &String| {
            ["NET_ADMIN", "CAP_NET_ADMIN", "ALL"].iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        if added.any(grants) { Privilege::Network } else { Privilege::None }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WireLifecycle {
    post_start: Option<WireHandler>,
    pre_stop: Option<WireHandler>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WireHandler {
    http_get: Option<IgnoredAny>,
    tcp_socket: Option<IgnoredAny>,
    grpc: Option<IgnoredAny>,
}

impl WirePodSpec {
    /// Init containers count, since they can set up addresses and routes.
    pub(super) fn privilege(&self) -> Privilege {
        let containers = self.containers.iter().chain(&self.init_containers).flatten();
        let contexts = containers.filter_map(|container| container.security_context.as_ref());
        contexts.map(WireSecurityContext::privilege).max().unwrap_or_default()
    }

    /// Whether the kubelet connects to the pod for a probe or a hook.
    pub(super) fn is_probed(&self) -> bool {
        let containers = self.containers.iter().chain(&self.init_containers).flatten();
        let handlers = containers.flat_map(|it| {
            let hooks = it.lifecycle.iter().flat_map(|hooks| [&hooks.post_start, &hooks.pre_stop]);
            hooks.chain([&it.startup_probe, &it.liveness_probe, &it.readiness_probe])
        });
        handlers.flatten().any(|it| it.http_get.or(it.tcp_socket).or(it.grpc).is_some())
    }

    /// The ports of containers and sidecars that have a name or a `hostPort`.
    pub(super) fn named_ports(&self) -> impl Iterator<Item = &NamedPort> {
        let sidecars = self
            .init_containers
            .iter()
            .flatten()
            .filter(|init| init.restart_policy.as_deref() == Some("Always"));
        let containers = self.containers.iter().flatten().chain(sidecars);
        containers
            .flat_map(|container| container.ports.iter().flatten())
            .filter(|port| !port.name.is_empty() || port.on_node.is_some())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WirePodStatus {
    pub(super) phase: Option<String>,
    pub(super) reason: Option<String>,
    #[serde(rename = "podIPs")]
    pod_ips: Option<Vec<WirePodIp>>,
}

#[derive(Deserialize)]
struct WirePodIp {
    ip: Option<String>,
}

impl WirePodStatus {
    /// The pod's address of one family.
    pub(super) fn ip<Address: FromStr>(&self) -> Option<Address> {
        self.pod_ips.iter().flatten().find_map(|entry| entry.ip.as_deref()?.parse().ok())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireWorkload {
    pub(super) replicas: Option<u64>,
    pub(super) ordinals: Option<WireOrdinals>,
    pub(super) strategy: Option<WireStrategy>,
    pub(super) template: Option<WireTemplate>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireOrdinals {
    pub(super) start: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct WireStrategy {
    pub(super) r#type: Option<String>,
    pub(super) rolling_update: Option<WireRolling>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct WireRolling {
    pub(super) max_surge: Option<serde_json::Value>,
    pub(super) max_unavailable: Option<serde_json::Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireTemplate {
    pub(super) metadata: Option<WireMeta>,
    pub(super) spec: Option<WireTemplateSpec>,
}

#[derive(Deserialize)]
pub(super) struct WireTemplateSpec {
    pub(super) containers: Option<Vec<WireImage>>,
}

#[derive(Deserialize)]
pub(super) struct WireImage {
    pub(super) image: Option<String>,
}

#[derive(Default, Deserialize)]
pub(super) struct WireConfigMap {
    pub(super) data: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireNad {
    pub(super) config: Option<String>,
}

/// Classifies a CNI configuration or configuration list.
pub(super) fn nad_kind(config: &str) -> NadKind {
    let config = crate::model::strings::json_ignoring_case(config).unwrap_or_default();
    let listed = config.get("plugins").and_then(|plugins| plugins.as_array());
    let plugins: Vec<&serde_json::Value> = listed.map_or_else(|| vec![&config], |list| list.iter().collect());
    let is = |value: Option<&serde_json::Value>| value.is_some_and(|value| value == "kube-ovn");
    if plugins.iter().any(|plugin| is(plugin.get("type"))) {
        NadKind::Ovn
    } else if plugins.iter().any(|plugin| is(plugin.pointer("/ipam/type"))) {
        NadKind::Ipam
    } else {
        NadKind::Other
    }
}

/// A number of pods, or a share of the replicas (Kubernetes' default is 25%).
pub(super) fn pods(value: Option<&serde_json::Value>, replicas: u64, up: bool) -> u64 {
    let share = |percent: u64| {
        let parts = replicas.saturating_mul(percent);
        if up { parts.div_ceil(100) } else { parts / 100 }
    };
    match value {
        None => share(25),
        Some(value) => match value.as_u64() {
            Some(number) => number,
            None => {
                let text = value.as_str().unwrap_or_default();
                text.strip_suffix('%').and_then(|text| text.trim().parse().ok()).map_or(0, share)
            }
        },
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireNodeStatus {
    pub(super) addresses: Option<Vec<WireTyped>>,
    pub(super) conditions: Option<Vec<WireTyped>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireTyped {
    pub(super) r#type: Option<String>,
    pub(super) address: Option<String>,
    pub(super) status: Option<String>,
}

impl WireTyped {
    pub(super) fn is(&self, name: &str) -> bool {
        self.r#type.as_deref() == Some(name)
    }
}

impl WireNodeStatus {
    /// Pods have the same condition.
    pub(super) fn is_ready(&self) -> bool {
        self.is_true("Ready")
    }

    pub(super) fn is_true(&self, condition: &str) -> bool {
        self.conditions
            .iter()
            .flatten()
            .any(|typed| typed.is(condition) && typed.status.as_deref() == Some("True"))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WireConditions {
    pub(super) conditions: Option<Vec<crds::Condition>>,
}
