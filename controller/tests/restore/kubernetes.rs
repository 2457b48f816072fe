//! A dual-stack cluster with as much of Kubernetes as the examples need: ClusterIPs, and a pod for each workload.

use std::collections::{BTreeMap, BTreeSet};

use controller::flags::Flags;
use controller::flags::settings::Settings;
use controller_core::model::compiled::{Kind, ObjectRef};
use controller_core::model::io::Input;
use controller_core::model::resource::Resource;
use controller_core::pipeline::Core;
use crds::keys;
use ovsdb::testing::{Database, northbound};
use serde_json::{Value, json};

use crate::pipeline::{Api, Line, add};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

pub struct Kubernetes {
    api: Api,
    db: Database,
    line: Line,
    services: usize,
}

fn core() -> Core {
    let flags = Flags::parse_from([
        "controller",
        "--default-cidr=10.16.0.0/16,fd00:10:16::/112",
        "--node-switch-cidr=100.64.0.0/16,fd00:100:64::/112",
        "--service-cluster-ip-range=10.96.0.0/12,fd00:10:96::/112",
        "--image=weir",
    ]);
    let environment = |name: &str| match name {
        "POD_NAME" | "POD_NAMESPACE" => Some("kube-system".to_owned()),
        "OVN_DB_IPS" | "POD_IPS" => Some("127.0.0.1".to_owned()),
        _ => None,
    };
    let config = Settings::new(&flags.unwrap(), environment).unwrap().core;
    let mut core = Core::new(config);
    core.handle(0, 0, Input::Listed(Resource::find("Endpoints").unwrap().kind, Vec::new()));
    core
}

impl Kubernetes {
    pub fn new() -> Self {
        let mut api = Api::default();
        for name in ["default", "kube-system"] {
            api.put(&ObjectRef::cluster(Kind::Namespace, name), json!({}));
        }
        for (index, name) in NODES.into_iter().enumerate() {
            let mut node = crate::cluster::node(index + 1);
            node["metadata"]["labels"] = json!({ keys::EXTERNAL_GW_LABEL: "true" });
            api.put(&ObjectRef::cluster(Kind::Node, name), node);
        }
        let coredns =
            json!({ "spec": { "template": { "spec": { "containers": [{ "image": "coredns" }] } } } });
        api.put(&ObjectRef::namespaced(Kind::Deployment, "kube-system", "coredns"), coredns);

        let db = Database::new(northbound());
        let mut line = Line::new();
        line.core = core();
        line.load(&api, &db, "one");
        let mut cluster = Self { api, db, line, services: 0 };
        for (namespace, name) in [("default", "kubernetes"), ("kube-system", "kube-dns")] {
            let body = json!({ "spec": { "ports": [{ "port": 443 }] } });
            cluster.create(&ObjectRef::namespaced(Kind::Service, namespace, name), body);
        }
        cluster.settle();
        cluster
    }

    pub fn run(&mut self) {
        self.line.run(&mut self.api, &mut self.db);
    }

    /// Also collects garbage, and lets retries happen.
    pub fn settle(&mut self) {
        self.run();
        self.collect_garbage();
        self.start_dns_servers();
        self.line.rest(&mut self.api, &mut self.db);
    }

    /// A network's first pods wait for its server.
    fn start_dns_servers(&mut self) {
        let is_server = |it: &ObjectRef| it.kind == Kind::Deployment && it.name.starts_with("weir-dns-");
        for server in self.names().into_iter().filter(is_server) {
            let pod = ObjectRef { kind: Kind::Pod, ..server.clone() };
            if self.api.objects.contains_key(&pod) {
                continue;
            }

            let mut body = self.get(&server)["spec"]["template"].take();
            body["spec"]["nodeName"] = NODES[0].into();
            body["status"] = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
            add(&mut self.line, &mut self.api, pod, body);
        }

        let routed = ObjectRef::namespaced(Kind::Service, "kube-system", crds::routed::DNS);
        if self.api.objects.contains_key(&routed) {
            let labels = json!({ "kubernetes.io/service-name": routed.name });
            let body =
                json!({ "metadata": { "labels": labels }, "endpoints": [{ "addresses": ["10.16.9.9"] }] });
            self.create(&ObjectRef { kind: Kind::EndpointSlice, ..routed }, body);
        }
        self.run();
    }

    fn collect_garbage(&mut self) {
        let all: Vec<_> =
            self.names().into_iter().map(|name| (self.get(&name)["metadata"].take(), name)).collect();
        for (metadata, name) in &all {
            let owner = &metadata["ownerReferences"][0]["uid"];
            if !owner.is_null() && all.iter().all(|(other, _)| other["uid"] != *owner) {
                self.line.delete(&mut self.api, name);
            }
        }
    }

    pub fn verify(&self) {
        assert_eq!(self.line.core.verify().first, [""; 0]);
    }

    pub fn names(&self) -> BTreeSet<ObjectRef> {
        self.api.objects.keys().cloned().collect()
    }

    /// `null` if there is no such object.
    pub fn get(&self, object: &ObjectRef) -> Value {
        self.api.objects.get(object).map(|text| serde_json::from_str(text).unwrap()).unwrap_or_default()
    }

    /// Does nothing if the object exists, as a backup tool does.
    pub fn create(&mut self, object: &ObjectRef, mut body: Value) {
        if self.api.objects.contains_key(object) {
            return;
        }
        if object.kind == Kind::Service && body["spec"]["clusterIP"] != "None" {
            self.services += 1;
            let host = self.services;
            body["spec"]["clusterIPs"] = json!([format!("10.96.0.{host}"), format!("fd00:10:96::{host}")]);
        }
        if object.kind == Kind::Pod {
            body["spec"]["nodeName"] = NODES[0].into();
            body["status"] = json!({ "phase": "Pending" });
        }
        add(&mut self.line, &mut self.api, object.clone(), body);
    }

    /// Creates objects and a pod for each workload, and returns those pods.
    pub fn apply(&mut self, objects: &[(ObjectRef, Value)]) -> Vec<ObjectRef> {
        let is_consumer = |object: &ObjectRef| [Kind::Pod, Kind::Service].contains(&object.kind);
        for (object, body) in objects.iter().filter(|(object, _)| !is_consumer(object)) {
            self.create(object, body.clone());
        }
        self.settle();

        let workloads =
            objects.iter().filter(|(it, _)| [Kind::Deployment, Kind::StatefulSet].contains(&it.kind));
        let pod_of = |(workload, body): &(ObjectRef, Value)| {
            let name = format!("{}-0", workload.name);
            (
                ObjectRef::namespaced(Kind::Pod, workload.namespace.clone(), name),
                body["spec"]["template"].clone(),
            )
        };
        let pods: Vec<_> = workloads.map(pod_of).collect();
        let consumers: Vec<_> =
            objects.iter().filter(|(object, _)| is_consumer(object)).chain(&pods).collect();

        // The second round gets other addresses than the first free ones, which a restore would get by chance.
        let names: Vec<_> = consumers.iter().map(|(object, _)| object.clone()).collect();
        for _ in 0..2 {
            self.delete(&names);
            consumers.iter().for_each(|(object, body)| self.create(object, body.clone()));
            self.settle();
        }
        pods.into_iter().map(|(pod, _)| pod).collect()
    }

    pub fn delete(&mut self, objects: &[ObjectRef]) {
        // A generated object comes back while its owner exists.
        for _ in 0..2 {
            objects.iter().for_each(|object| self.line.delete(&mut self.api, object));
            self.settle();
        }
        let left: Vec<_> = objects.iter().filter(|object| self.api.objects.contains_key(object)).collect();
        assert!(left.is_empty(), "{left:?}");
    }

    /// The addresses of a pod's interfaces by provider, as far as a daemon would find them confirmed by IP objects.
    pub fn interfaces(&self, pod: &ObjectRef) -> BTreeMap<String, Value> {
        let annotations = self.get(pod)["metadata"]["annotations"].take();
        let confirmed = |key: &String| {
            let provider = key.strip_suffix(".kubernetes.io/allocated")?;
            let value = |name| &annotations[keys::pod_key(provider, name)];
            let port = crds::names::pod_port(&pod.name, &pod.namespace, provider);
            let spec = self.get(&ObjectRef::cluster(Kind::Ip, port))["spec"].take();
            let agree = spec["ipAddress"] == *value("ip_address")
                && (value("logical_switch").is_null() || spec["subnet"] == *value("logical_switch"));
            agree.then(|| (provider.to_owned(), value("ip_address").clone()))
        };
        annotations.as_object().into_iter().flat_map(|all| all.keys()).filter_map(confirmed).collect()
    }
}
