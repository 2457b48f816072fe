//! The Deployment and the Service of `weir-dns`.

use crds::keys;
use crds::routed::DNS;
use serde_json::{Value, json};

/// The label that selects its pods.
pub(super) const LABEL: &str = "k8s-app";
const NOBODY: u32 = 65534;

pub(super) fn deployment(image: &str, owner_uid: &str, replicas: i32) -> Value {
    let selector = json!({ "matchLabels": { LABEL: DNS } });
    let container = json!({
        "name": "dns", "image": image, "imagePullPolicy": "IfNotPresent", "command": ["/kube-ovn/weir-dns"],
        "resources": { "requests": { "cpu": "50m", "memory": "32Mi" } },
        // It listens once it knows all tenants.
        "readinessProbe": { "tcpSocket": { "port": 53 }, "periodSeconds": 2, "timeoutSeconds": 3 },
        "securityContext": {
            "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] },
        },
    });
    let pod = json!({
        "serviceAccountName": DNS,
        "priorityClassName": "system-cluster-critical",
        "nodeSelector": { "kubernetes.io/os": "linux" },
        "tolerations": [{ "key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule" }],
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
    let labels = json!({ LABEL: DNS, keys::SERVICE_LINK_LABEL: "dns", keys::OWNER_UID_LABEL: owner_uid });
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    json!({ "spec": { "replicas": replicas, "selector": selector, "template": template } })
}

/// Nobody uses its ClusterIP. Its endpoints tell the controller and the daemons which pods serve.
pub(super) fn service() -> Value {
    let ports = json!([
        { "name": "dns", "protocol": "UDP", "port": 53 },
        { "name": "dns-tcp", "protocol": "TCP", "port": 53 },
    ]);
    json!({ "spec": { "ipFamilyPolicy": "PreferDualStack", "selector": { LABEL: DNS }, "ports": ports } })
}
