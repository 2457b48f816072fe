//! What the Deployments of `weir-dns` have in common, for routed classes and for a service link.

use crds::keys;
use serde_json::{Value, json};

use crate::model::config::Config;
use crate::model::watched::Meta;

/// The label that selects a server's pods.
pub(in crate::compile) const LABEL: &str = "k8s-app";
pub(in crate::compile) const DEFAULT_REPLICAS: i32 = 2;
const NOBODY: u32 = 65534;

/// Whether a pod serves DNS at addresses of its own to tenants: those of routed classes, or of a VpcDns.
pub(crate) fn is_server(config: &Config, pod: &Meta) -> bool {
    let name = pod.labels.get(LABEL).map_or("", |name| name);
    pod.namespace == config.namespace && (name == crds::routed::DNS || name.starts_with("vpc-dns-"))
}

pub(in crate::compile) struct Server<'a> {
    pub(in crate::compile) name: &'a str,
    pub(in crate::compile) image: &'a str,
    pub(in crate::compile) account: &'a str,
    pub(in crate::compile) owner_uid: &'a str,
    pub(in crate::compile) replicas: i32,
}

impl Server<'_> {
    pub(in crate::compile) fn deployment(&self) -> Value {
        let selector = json!({ "matchLabels": { LABEL: self.name } });
        let container = json!({
            "name": "dns", "image": self.image, "imagePullPolicy": "IfNotPresent", "command": ["/kube-ovn/weir-dns"],
            "resources": { "requests": { "cpu": "50m", "memory": "32Mi" } },
            // It listens once it knows all tenants and Services.
            "readinessProbe": { "tcpSocket": { "port": 53 }, "periodSeconds": 2, "timeoutSeconds": 3 },
            "securityContext": {
                "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] },
            },
        });
        let pod = json!({
            "serviceAccountName": self.account,
            "nodeSelector": { "kubernetes.io/os": "linux" },
            "topologySpreadConstraints": [{
                "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": selector,
            }],
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": NOBODY,
                "sysctls": [{ "name": "net.ipv4.ip_unprivileged_port_start", "value": "53" }],
            },
            "containers": [container],
        });

        // The chart's `tenantNetworks.dnsPolicy` selects the second label.
        let labels = json!({ LABEL: self.name, keys::SERVICE_LINK_LABEL: "dns", keys::OWNER_UID_LABEL: self.owner_uid });
        let template = json!({ "metadata": { "labels": labels }, "spec": pod });
        json!({ "spec": { "replicas": self.replicas, "selector": selector, "template": template } })
    }
}
