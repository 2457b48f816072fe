//! The subnets, pods, Services and rules of a stage.

use std::collections::BTreeSet;

use anyhow::Result;
use lab::api;
use serde_json::{Value, json};

use super::rules::{self, Kind, NAMESPACE};
use super::{PEER, Path};
use crate::cluster::{Cluster, PATIENCE};
use crate::manifest::Manifest;
use crate::network::Made;
use crate::servers::server;
use crate::workload::Namespace;

pub(super) fn paths(kinds: &[Kind]) -> Vec<Path> {
    let directions = kinds.iter().flat_map(|kind| [(*kind, true), (*kind, false)]);
    directions.flat_map(|(kind, ingress)| kind.ports().map(|port| Path { kind, ingress, port })).collect()
}

fn cidr_block(cluster: &Cluster, kind: Kind) -> String {
    let [v4, v6] = kind.cidrs();
    cluster.lab.plan.family.join(&v4, &v6)
}

/// The manifest of the rules that close these paths. `logs` is the NetworkPolicy's `enable_log`.
pub(super) fn rules(cluster: &Cluster, kinds: &[Kind], closed: &BTreeSet<Path>, logs: bool) -> String {
    let ports = |kind, ingress| -> Vec<u16> {
        let own = closed.iter().filter(|path| path.kind == kind && path.ingress == ingress);
        own.map(|path| path.port).collect()
    };
    let object = |kind: &Kind| {
        let mut object = kind.object(&cidr_block(cluster, *kind), &ports(*kind, true), &ports(*kind, false));
        if *kind == Kind::NetworkPolicy {
            object["metadata"]["annotations"] = json!({ "ovn.kubernetes.io/enable_log": logs.to_string() });
        }
        object
    };

    let items: Value = kinds.iter().map(object).collect();
    json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
}

/// Runs a test while the objects exist and no path is closed.
pub(super) fn with(
    cluster: &Cluster,
    kinds: &[Kind],
    test: impl FnOnce(&Namespace<'_>) -> Result<()>,
) -> Result<()> {
    let mut made = Made::new(cluster);
    for kind in kinds {
        let mut spec = json!({ "cidrBlock": cidr_block(cluster, *kind) });
        if let Some(vpc) = kind.vpc() {
            made.vpc(vpc, json!({}))?;
            spec["vpc"] = vpc.into();
        }
        made.object("Subnet", "subnets", &kind.name(), spec)?;
    }
    made.object("SecurityGroup", "security-groups", &Kind::SecurityGroup.name(), json!({}))?;

    let namespace = Namespace::create(cluster, NAMESPACE)?;
    let policies = rules(cluster, &[Kind::AdminPolicy, Kind::BaselinePolicy], &BTreeSet::new(), false);
    let _policies = Manifest::apply(cluster, &policies)?;
    api::apply(&cluster.lab, &rules(cluster, kinds, &BTreeSet::new(), false))?;

    let mut objects: Vec<Value> = kinds.iter().map(|kind| pod(&namespace, *kind)).collect();
    objects.push(server(&namespace, PEER, "n2", &json!({})));
    objects.extend(paths(kinds).into_iter().filter(|path| path.kind == Kind::ServiceLink).map(service));
    namespace.apply(&objects)?;
    namespace.wait_ready(kinds.len() + 1, PATIENCE)?;
    cluster.settle_flows()?;

    test(&namespace)
}

fn pod(namespace: &Namespace<'_>, kind: Kind) -> Value {
    let name = kind.name();
    let mut annotations = json!({ "ovn.kubernetes.io/logical_switch": name });
    if kind == Kind::SecurityGroup {
        annotations["ovn.kubernetes.io/security_groups"] = json!(name);
    }
    server(namespace, &name, "n1", &annotations)
}

fn service(path: Path) -> Value {
    let [_, server] = path.ends();
    let ports = ["TCP", "UDP"]
        .map(|protocol| json!({ "name": protocol.to_lowercase(), "protocol": protocol, "port": path.port }));

    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": { "name": rules::service(path.ingress, path.port), "namespace": NAMESPACE },
        "spec": { "ipFamilyPolicy": "PreferDualStack", "selector": { "app": server }, "ports": ports },
    })
}
