//! What the API server says about a cluster, before Weir is installed.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result, bail, ensure};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use regex::Regex;
use serde_json::{Value, json};

use super::survey::Survey;
use crate::cluster::workloads::DAEMON;
use crate::cluster::{Cluster, MetaExt, NodeExt};
use crate::util::json::{field, items};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Distribution {
    K3s,
    Rke2,
    Talos,
    #[default]
    Other,
}

impl Distribution {
    pub(crate) fn of(nodes: &[Node]) -> Self {
        let mut systems = nodes.iter().filter_map(|node| node.status.as_ref()?.node_info.as_ref());
        let known = systems.find_map(|system| match &system.kubelet_version {
            version if version.contains("+k3s") => Some(Self::K3s),
            version if version.contains("+rke2") => Some(Self::Rke2),
            _ => system.os_image.starts_with("Talos").then_some(Self::Talos),
        });
        known.unwrap_or_default()
    }
}

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::K3s => "k3s",
            Self::Rke2 => "RKE2",
            Self::Talos => "Talos",
            Self::Other => "Kubernetes",
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) distribution: Distribution,
    /// The Linux nodes, by name.
    pub(crate) nodes: Vec<Node>,
    /// Those of all namespaces.
    pub(crate) daemon_sets: Vec<Value>,
    /// The pods and the DNS Services of kube-system, and kube-proxy's ConfigMap.
    pub(crate) system: Vec<Value>,
    /// Empty if the API server did not tell.
    pub(crate) service_cidrs: Vec<IpNet>,
    /// Whether Weir's namespace has NetworkPolicies.
    pub(crate) has_policies: bool,
    /// By node.
    pub(crate) surveys: BTreeMap<String, Survey>,
}

impl Found {
    /// Reads all but the surveys.
    pub(crate) fn read(cluster: &Cluster) -> Result<Self> {
        let nodes: Vec<Node> =
            cluster.list(&["--selector=kubernetes.io/os=linux"]).context("failed to list the nodes")?;
        let daemon_sets = cluster.export(&["daemonsets.apps", "--all-namespaces"])?;

        let in_system =
            |arguments: &[&str]| cluster.export(&[arguments, &["--namespace=kube-system"]].concat());
        let mut system = in_system(&["pods"])?;
        system.extend(in_system(&["services", "--selector=k8s-app=kube-dns"])?);
        system.extend(in_system(&["configmaps", "kube-proxy"])?);

        let found = Self {
            distribution: Distribution::of(&nodes),
            nodes,
            daemon_sets,
            system,
            service_cidrs: service_cidrs(cluster),
            has_policies: !cluster.export(&["networkpolicies.networking.k8s.io"])?.is_empty(),
            surveys: BTreeMap::new(),
        };
        ensure!(found.reachable_nodes().next().is_some(), "the cluster has no running Linux node");
        Ok(found)
    }

    pub(crate) fn refuse_existing(&self) -> Result<()> {
        let Some(daemon) = self.daemon_sets.iter().find(|it| it["metadata"]["name"] == DAEMON.name) else {
            return Ok(());
        };
        let namespace = field(daemon, "/metadata/namespace");

        if field(daemon, "/metadata/annotations/kubernetes.io~1description").starts_with("Weir") {
            bail!(
                "Weir is already installed in namespace {namespace}; see `weir status`, and change it with `helm upgrade`"
            );
        }
        bail!("Kube-OVN runs in namespace {namespace}; switch the cluster with `weir migrate`")
    }

    pub(crate) fn reachable_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_reachable())
    }

    /// The names of the nodes whose survey has a property.
    pub(crate) fn nodes_where(&self, holds: impl Fn(&Survey) -> bool) -> Vec<&str> {
        self.surveys.iter().filter(|(_, survey)| holds(survey)).map(|(node, _)| node.as_str()).collect()
    }

    /// The arguments of a k3s or RKE2 server, with its configuration file. `None` if no server is a node.
    pub(crate) fn server_arguments(&self) -> Option<Vec<String>> {
        let recorded = |node: &Node| {
            let text = ["k3s.io/node-args", "rke2.io/node-args"].map(|key| node.metadata.annotation(key));
            serde_json::from_str::<Vec<String>>(text.into_iter().flatten().next()?).ok()
        };
        self.nodes.iter().filter_map(recorded).find(|all| all.first().is_some_and(|it| it == "server"))
    }

    /// The values of one of those arguments.
    pub(crate) fn server_option(&self, name: &str) -> Vec<String> {
        let arguments = self.server_arguments().unwrap_or_default();
        let pairs = arguments.windows(2).filter(|pair| pair[0] == name);
        pairs.flat_map(|pair| pair[1].split(',')).map(|value| value.trim().to_owned()).collect()
    }

    /// Whether those arguments leave k3s's policy controller on.
    pub(crate) fn has_policy_controller(&self) -> bool {
        const FLAG: &str = "--disable-network-policy";
        let is_given = self.server_arguments().unwrap_or_default().iter().any(|argument| argument == FLAG);
        !is_given || self.server_option(FLAG).iter().any(|value| value == "false")
    }

    /// The CIDRs in a flag of Kubernetes' own programs, where they run as pods.
    pub(crate) fn cidr_flag(&self, name: &str) -> Vec<IpNet> {
        let containers = self.system.iter().flat_map(|pod| items(&pod["spec"]["containers"]));
        let words = containers.flat_map(|it| items(&it["command"]).chain(items(&it["args"])));
        let value =
            words.filter_map(Value::as_str).find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        cidrs(value.unwrap_or_default())
    }

    /// The CIDRs that kube-proxy and the controller manager take for the pods'; empty if they were given none.
    pub(crate) fn pod_cidrs(&self) -> Vec<IpNet> {
        let mut settings = self.system.iter().flat_map(|object| field(object, "/data/config.conf").lines());
        let of_proxy = settings.find_map(|line| line.strip_prefix("clusterCIDR:")).unwrap_or_default();
        let is_rancher = matches!(self.distribution, Distribution::K3s | Distribution::Rke2);

        let sources = [
            cidrs(of_proxy),
            self.cidr_flag("--cluster-cidr"),
            cidrs(&self.server_option("--cluster-cidr").join(",")),
            cidrs(if is_rancher { "10.42.0.0/16" } else { "" }),
        ];
        sources.into_iter().find(|cidrs| !cidrs.is_empty()).unwrap_or_default()
    }

    /// The ClusterIPs of the Services with the DNS label.
    pub(crate) fn dns_addresses(&self) -> impl Iterator<Item = &str> {
        self.system.iter().flat_map(|service| items(&service["spec"]["clusterIPs"])).filter_map(Value::as_str)
    }
}

/// The CIDRs in a list, IPv4 first.
pub(crate) fn cidrs(text: &str) -> Vec<IpNet> {
    let mut all: Vec<IpNet> = text.split([',', ' ', '"', '\'']).flat_map(str::parse).collect();
    all.sort_by_key(|net| net.addr().is_ipv6());
    all
}

/// Kubernetes before 1.33 has no ServiceCIDRs, but names its range when it refuses an address.
fn service_cidrs(cluster: &Cluster) -> Vec<IpNet> {
    let listed = cluster.export(&["servicecidrs.networking.k8s.io", "kubernetes"]).unwrap_or_default();
    if let Some(default) = listed.first() {
        let texts: Vec<_> = items(&default["spec"]["cidrs"]).filter_map(Value::as_str).collect();
        return cidrs(&texts.join(","));
    }

    let range_beside = |address: &str| {
        let spec = json!({"clusterIP": address, "ports": [{"port": 1}]});
        let service =
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "weir-check"}, "spec": spec});
        let arguments = ["create", "--namespace=default", "--dry-run=server", "--filename=-"];
        named_range(&cluster.pipe(&arguments, service.to_string().as_bytes()).err()?.to_string())
    };
    ["192.0.2.1", "2001:db8::1"].into_iter().filter_map(range_beside).collect()
}

pub(crate) fn named_range(refusal: &str) -> Option<IpNet> {
    let pattern = Regex::new(r"range of valid IPs is ([0-9a-f.:]+/\d+)").ok()?;
    pattern.captures(refusal)?[1].parse().ok()
}
