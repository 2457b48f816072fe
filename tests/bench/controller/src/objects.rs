//! The cluster's objects. An app has pods, and may have a Service and a NetworkPolicy. Pod `N` belongs to
//! app `N % apps`, and all pods of an app run on one node.

use serde_json::{Value, json};

pub(crate) const NODES: usize = 50;
pub(crate) const APPS_PER_NAMESPACE: usize = 10;

/// An object and the collection to create it in.
pub(crate) type Manifest = (String, Value);

pub(crate) fn node_name(node: usize) -> String {
    format!("node-{node:02}")
}

pub(crate) fn node_ip(node: usize) -> String {
    format!("172.20.{}.{}", node / 250, node % 250 + 2)
}

pub(crate) fn node(node: usize) -> Manifest {
    let name = node_name(node);
    let object = json!({
        "metadata": {
            "name": name,
            "labels": { "kubernetes.io/hostname": name, "kubernetes.io/os": "linux" },
            "annotations": { crds::keys::CHASSIS: name },
        },
        "status": {
            "addresses": [{ "type": "InternalIP", "address": node_ip(node) }],
            "conditions": [{ "type": "Ready", "status": "True" }],
        },
    });
    ("/api/v1/nodes".into(), object)
}

/// A cluster-scoped object of kubeovn.io.
pub(crate) fn custom(kind: &str, name: &str, spec: &Value) -> Manifest {
    let plural = crds::KINDS.iter().find(|it| it.kind == kind).map_or(kind, |it| it.plural);
    let object =
        json!({ "apiVersion": crds::API_VERSION, "kind": kind, "metadata": { "name": name }, "spec": spec });
    (format!("/apis/{}/{plural}", crds::API_VERSION), object)
}

pub(crate) fn namespace_of(app: usize) -> String {
    format!("ns-{:03}", app / APPS_PER_NAMESPACE)
}

/// The namespaces of `apps` apps, and then their service accounts.
pub(crate) fn namespaces(apps: usize) -> [Vec<Manifest>; 2] {
    let names = || (0..apps).step_by(APPS_PER_NAMESPACE).map(namespace_of);
    let named = |name: &str| json!({ "metadata": { "name": name } });
    [
        names().map(|name| ("/api/v1/namespaces".into(), named(&name))).collect(),
        names()
            .map(|name| (format!("/api/v1/namespaces/{name}/serviceaccounts"), named("default")))
            .collect(),
    ]
}

pub(crate) fn app_name(app: usize) -> String {
    format!("app{app:04}")
}

#[derive(Clone, Copy)]
pub(crate) struct Pod {
    pub(crate) number: usize,
    pub(crate) app: usize,
}

impl Pod {
    pub(crate) fn new(number: usize, apps: usize) -> Self {
        Self { number, app: number % apps }
    }

    pub(crate) fn parse(name: &str, apps: usize) -> Option<Self> {
        Some(Self::new(name.strip_prefix("pod-")?.parse().ok()?, apps))
    }

    /// The width is fixed, so that no name contains another.
    pub(crate) fn name(self) -> String {
        format!("pod-{:05}", self.number)
    }

    /// The name of its logical switch port and of its IP object.
    pub(crate) fn port(self) -> String {
        format!("{}.{}", self.name(), namespace_of(self.app))
    }

    fn collection(self) -> String {
        format!("/api/v1/namespaces/{}/pods", namespace_of(self.app))
    }

    pub(crate) fn path(self) -> String {
        format!("{}/{}", self.collection(), self.name())
    }

    pub(crate) fn manifest(self) -> Manifest {
        let object = json!({
            "metadata": { "name": self.name(), "labels": { "app": app_name(self.app) } },
            "spec": {
                "nodeName": node_name(self.app % NODES),
                "containers": [{ "name": "web", "image": "web", "ports": [{ "containerPort": 8080 }] }],
            },
        });
        (self.collection(), object)
    }
}

pub(crate) fn service_ip(app: usize) -> String {
    format!("10.96.{}.{}", 1 + app / 250, 1 + app % 250)
}

/// An app's Service, and an EndpointSlice with its first pod.
pub(crate) fn service(first: Pod, ip: &str) -> Vec<Manifest> {
    numbered_service(first.app, first, ip)
}

/// One of any number of Services, and an EndpointSlice with one pod. The first ones are those of the apps.
pub(crate) fn numbered_service(number: usize, first: Pod, ip: &str) -> Vec<Manifest> {
    let (name, namespace) = (app_name(number), namespace_of(first.app));
    let service = json!({
        "metadata": { "name": name },
        "spec": {
            "clusterIP": service_ip(number),
            "selector": { "app": app_name(first.app) },
            "ports": [{ "name": "http", "port": 80, "targetPort": 8080 }],
        },
    });
    let slice = json!({
        "metadata": { "name": name, "labels": { "kubernetes.io/service-name": name } },
        "addressType": "IPv4",
        "ports": [{ "name": "http", "port": 8080 }],
        "endpoints": [{
            "addresses": [ip],
            "conditions": { "ready": true },
            "nodeName": node_name(first.app % NODES),
            "targetRef": { "kind": "Pod", "namespace": namespace, "name": first.name() },
        }],
    });
    vec![
        (format!("/api/v1/namespaces/{namespace}/services"), service),
        (format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"), slice),
    ]
}

/// A policy that admits the next app of the namespace. Each pod is thus the subject of one policy and the
/// peer of another.
pub(crate) fn policy(app: usize) -> Manifest {
    let next = app - app % APPS_PER_NAMESPACE + (app + 1) % APPS_PER_NAMESPACE;
    let select = |app| json!({ "matchLabels": { "app": app_name(app) } });
    let object = json!({
        "metadata": { "name": app_name(app) },
        "spec": {
            "podSelector": select(app),
            "ingress": [{ "from": [{ "podSelector": select(next) }], "ports": [{ "port": 8080 }] }],
        },
    });
    (format!("/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies", namespace_of(app)), object)
}
