//! The Kube-OVN installation as found in the cluster.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde_json::Value;

use crate::cluster::Api;
use crate::util::object::{app, container, env, find, is_ready, items, kind, name, pod_spec, text, words};

pub(super) const CENTRAL: &str = "Deployment/ovn-central";
pub(super) const CONTROLLER: &str = "Deployment/kube-ovn-controller";
pub(super) const OVS: &str = "DaemonSet/ovs-ovn";
pub(super) const OVS_DPDK: &str = "DaemonSet/ovs-ovn-dpdk";
pub(super) const AGENT: &str = "DaemonSet/kube-ovn-cni";
pub(super) const LEASE: &str = "Lease/kube-ovn-controller";

const KINDS: &str = "deployments.apps,daemonsets.apps,services,serviceaccounts,configmaps,pods,nodes,roles,\
    rolebindings,clusterroles,clusterrolebindings,validatingwebhookconfigurations";

/// A snapshot of everything that the migration's decisions depend on.
#[derive(Debug)]
pub(super) struct Installation {
    pub(super) central: Value,
    pub(super) controller: Value,
    pub(super) ovs: Value,
    pub(super) agent: Value,
    /// Objects of [`KINDS`] in the namespace, and the CRDs of kubeovn.io.
    pub(super) objects: Vec<Value>,
    /// All objects of kubeovn.io.
    pub(super) resources: Vec<Value>,
    /// The Deployments, DaemonSets, StatefulSets and CronJobs of all namespaces.
    pub(super) all_workloads: Vec<Value>,
    /// The namespaces, pods, Services and policies of the whole cluster.
    pub(super) consumers: Vec<Value>,
    /// The addresses that are connected to the databases.
    pub(super) database_peers: BTreeSet<IpAddr>,
    /// The Secrets or ConfigMaps in which Helm keeps the release.
    pub(super) release_records: Vec<Value>,
    pub(super) serves_admission_policies: bool,
    /// `br-int` uses the userspace datapath.
    pub(super) userspace: bool,
}

/// What the report says about the installation.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    pub(super) method: &'static str,
    pub(super) version: Option<String>,
    pub(super) release: Option<String>,
    pub(super) members: Vec<String>,
    pub(super) tls: bool,
}

impl Installation {
    pub(super) fn read(api: &Api) -> Result<Self> {
        let namespace = api.cluster.namespace();
        let mut found = Self::of(api.cluster.export(&[KINDS])?)
            .with_context(|| format!("found no complete Kube-OVN installation in namespace {namespace}"))?;
        let names = String::from_utf8(api.run(&["get", "customresourcedefinitions", "--output=name"])?)?;
        let names: Vec<_> = names.lines().filter(|name| name.ends_with(".kubeovn.io")).collect();
        ensure!(!names.is_empty(), "the cluster has no CRDs of kubeovn.io");
        let definitions = api.cluster.export(&names)?;
        let kinds: Vec<_> = definitions.iter().map(name).collect();
        found.resources = api.cluster.export(&[&kinds.join(","), "--all-namespaces"])?;
        found.objects.extend(definitions);
        found.all_workloads = api.cluster.export(&[
            "deployments.apps,daemonsets.apps,statefulsets.apps,cronjobs.batch",
            "--all-namespaces",
        ])?;
        let consumers = api.cluster.list_served(&crate::changes::kubectl_kinds(), &["--all-namespaces"])?;
        found.consumers = consumers.into_iter().map(|object| object.0).collect();
        found.serves_admission_policies = api.serves_admission_policies()?;
        if let Some((release, namespace)) = found.release() {
            let selector = format!("--selector=owner=helm,name={release}");
            found.release_records =
                api.cluster.export(&["secrets,configmaps", "--namespace", namespace, &selector])?;
        }
        Ok(found)
    }

    /// Asks one node for its datapath, which no manifest shows.
    pub(super) fn read_datapath(&mut self, api: &Api) -> Result<()> {
        let Some(pod) = self.pods(&self.ovs).find(|pod| is_ready(pod)) else { return Ok(()) };
        let kind = api.exec(
            name(pod),
            "openvswitch",
            &["ovs-vsctl", "--timeout=30", "get", "Bridge", "br-int", "datapath_type"],
        )?;
        self.userspace = kind.trim_ascii() == b"netdev";
        Ok(())
    }

    /// Asks each member for its clients, since most name the databases only in a configuration file.
    pub(super) fn read_database_peers(&mut self, api: &Api) -> Result<()> {
        let program = ["ss", "-Htn", "state", "established", "( sport = :6641 or sport = :6642 )"];
        let mut peers = BTreeSet::new();
        for pod in self.pods(&self.central).filter(|pod| is_ready(pod)) {
            let sockets = String::from_utf8(api.exec(name(pod), "ovn-central", &program)?)?;
            let ends =
                sockets.lines().filter_map(|line| line.split_whitespace().last()?.parse::<SocketAddr>().ok());
            peers.extend(ends.map(|end| end.ip().to_canonical()));
        }
        self.database_peers = peers;
        Ok(())
    }

    /// The key and value of the label by which `ovn-central` selects its nodes.
    pub(super) fn member_label(&self) -> Option<(&str, &str)> {
        let spec = pod_spec(&self.central);
        let selector = spec["nodeSelector"].as_object().into_iter().flatten();
        let selected = selector.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)));
        let affinity = &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        let terms =
            items(&affinity["nodeSelectorTerms"]).iter().flat_map(|term| items(&term["matchExpressions"]));
        let required = terms.filter_map(|term| {
            let key = text(term, "/key");
            let on_node = || self.of_kind("Node").find_map(|node| node["metadata"]["labels"][key].as_str());
            match (text(term, "/operator"), items(&term["values"])) {
                ("In", [value]) => Some((key, value.as_str()?)),
                ("Exists", _) => Some((key, on_node().unwrap_or_default())),
                _ => None,
            }
        });
        selected
            .chain(required)
            .find(|(key, _)| !["kubernetes.io/os", "kubernetes.io/arch"].iter().any(|it| key.ends_with(it)))
    }

    /// Finds the four workloads.
    pub(super) fn of(objects: Vec<Value>) -> Result<Self> {
        let workload = |id| find(&objects, id).cloned().with_context(|| format!("{id} does not exist"));
        let central = workload(CENTRAL)?;
        ensure!(
            words(container(&central)).any(|word| word.contains("start-db.sh")),
            "{CENTRAL} does not run Kube-OVN's start-db.sh; the cluster may already run Weir"
        );
        Ok(Self {
            central,
            controller: workload(CONTROLLER)?,
            ovs: workload(OVS)?,
            agent: workload(AGENT)?,
            objects,
            resources: Vec::new(),
            all_workloads: Vec::new(),
            consumers: Vec::new(),
            database_peers: BTreeSet::new(),
            release_records: Vec::new(),
            serves_admission_policies: true,
            userspace: false,
        })
    }

    pub(super) fn workloads(&self) -> [&Value; 4] {
        [&self.central, &self.controller, &self.ovs, &self.agent]
    }

    pub(super) fn of_kind<'a>(&'a self, wanted: &'a str) -> impl Iterator<Item = &'a Value> {
        self.objects.iter().filter(move |object| kind(object) == wanted)
    }

    /// A workload's pods, except those that were evicted.
    pub(super) fn pods<'a>(&'a self, workload: &'a Value) -> impl Iterator<Item = &'a Value> {
        self.of_kind("Pod").filter(|pod| app(pod) == app(workload) && pod["status"]["phase"] != "Failed")
    }

    pub(super) fn database_pod(&self) -> Result<&str> {
        self.pods(&self.central).find(|pod| is_ready(pod)).map(name).context("no ovn-central pod is ready")
    }

    /// The name and namespace of the Helm release.
    pub(super) fn release(&self) -> Option<(&str, &str)> {
        let annotations = &self.controller["metadata"]["annotations"];
        annotations["meta.helm.sh/release-name"]
            .as_str()
            .zip(annotations["meta.helm.sh/release-namespace"].as_str())
    }

    /// The controller's image tag.
    pub(super) fn version(&self) -> Option<&str> {
        let reference = text(container(&self.controller), "/image").split('@').next()?;
        Some(reference.rsplit('/').next()?.split_once(':')?.1)
    }

    /// The addresses of the database servers. Without `NODE_IPS`, there is one standalone server.
    pub(super) fn members(&self) -> Vec<String> {
        match env(&self.central, "NODE_IPS") {
            Some(list) => list.split(',').map(|address| address.trim().to_owned()).collect(),
            None => self.pods(&self.central).map(|pod| text(pod, "/status/podIP").to_owned()).collect(),
        }
    }

    /// The names of the nodes that have those addresses.
    pub(super) fn member_nodes(&self) -> Vec<String> {
        let members = self.members();
        let is_member = |address: &Value| members.iter().any(|member| address["address"] == **member);
        let nodes =
            self.of_kind("Node").filter(|node| items(&node["status"]["addresses"]).iter().any(is_member));
        nodes.map(|node| name(node).to_owned()).collect()
    }

    pub(super) fn tls(&self) -> bool {
        env(&self.central, "ENABLE_SSL") == Some("true")
    }

    pub(super) fn summary(&self) -> Summary {
        let selects_by_app = self.central["spec"]["selector"]["matchLabels"]["app"].is_string();
        Summary {
            method: match self.release() {
                _ if !selects_by_app => "chart v2",
                Some(_) => "chart v1",
                None => "install.sh",
            },
            version: self.version().map(str::to_owned),
            release: self.release().map(|(name, namespace)| format!("{namespace}/{name}")),
            members: self.members(),
            tls: self.tls(),
        }
    }
}
