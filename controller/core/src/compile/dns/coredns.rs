//! The parts of a CoreDNS Deployment.

use serde_json::{Value, json};

/// A container that reads its Corefile from the volume `config`.
pub(in crate::compile) fn container(image: &str, further_mounts: &[Value]) -> Value {
    let mut mounts = vec![json!({ "name": "config", "mountPath": "/etc/coredns", "readOnly": true })];
    mounts.extend_from_slice(further_mounts);

    json!({
        "name": "coredns",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "args": ["-conf", "/etc/coredns/Corefile"],
        "resources": { "requests": { "cpu": "10m", "memory": "70Mi" } },
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "add": ["NET_BIND_SERVICE"], "drop": ["ALL"] },
        },
        "volumeMounts": mounts,
    })
}

/// A volume with one file, which holds an annotation of the pod.
pub(super) fn annotation_volume(name: &str, file: &str, annotation: &str) -> Value {
    let field = format!("metadata.annotations['{annotation}']");
    json!({ "name": name, "downwardAPI": { "items": [{ "path": file, "fieldRef": { "fieldPath": field } }] } })
}

/// A Deployment that labels its pods `k8s-app=NAME` and spreads them over the Linux nodes.
pub(in crate::compile) fn deployment(
    name: &str,
    labels: &Value,
    replicas: i32,
    mut template: Value,
) -> Value {
    let selector = json!({ "matchLabels": { "k8s-app": name } });
    template["metadata"]["labels"]["k8s-app"] = name.into();
    template["spec"]["nodeSelector"] = json!({ "kubernetes.io/os": "linux" });
    template["spec"]["topologySpreadConstraints"] = json!([{
        "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": selector,
    }]);

    json!({
        "metadata": { "labels": labels },
        "spec": { "replicas": replicas, "selector": selector, "template": template },
    })
}
