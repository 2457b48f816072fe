//! The Deployment and the Service of the routed classes' `weir-dns`.

use crds::routed::DNS;
use serde_json::{Value, json};

use crate::compile::dns::tenant_dns::{LABEL, Server};

pub(super) fn deployment(image: &str, owner_uid: &str, replicas: i32) -> Value {
    let mut deployment = Server { name: DNS, image, account: DNS, owner_uid, replicas }.deployment();

    let pod = &mut deployment["spec"]["template"]["spec"];
    pod["priorityClassName"] = "system-cluster-critical".into();
    pod["tolerations"] = json!([{ "key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule" }]);
    deployment
}

/// Nobody uses its ClusterIP. Its endpoints tell the controller and the daemons which pods serve.
pub(super) fn service() -> Value {
    let ports = json!([
        { "name": "dns", "protocol": "UDP", "port": 53 },
        { "name": "dns-tcp", "protocol": "TCP", "port": 53 },
    ]);
    json!({ "spec": { "ipFamilyPolicy": "PreferDualStack", "selector": { LABEL: DNS }, "ports": ports } })
}
