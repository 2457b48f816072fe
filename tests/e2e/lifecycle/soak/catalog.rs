//! Reads `features.yaml`.
//!
//! An object there needs no `apiVersion`, and a workload no selector. Any value may be `{oneOf: [...]}`, which is
//! chosen anew each time that the object is applied. A choice of `null` leaves the field out.

use std::net::IpAddr;

use anyhow::Result;
use lab::api;
use lab::plan::{Net, Plan};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Feature {
    pub(super) name: String,
    /// Its objects are edited, but are deleted only when a seed ends.
    #[serde(default)]
    pub(super) permanent: bool,
    /// The last release does not have it.
    #[serde(default)]
    unreleased: bool,
    pub(super) objects: Vec<Value>,
    #[serde(default)]
    pub(super) paths: Vec<Path>,
    /// Pairs of servers. No datagram may ever pass from the first to the second.
    #[serde(default)]
    pub(super) never: Vec<[String; 2]>,
}

/// A TCP connection that works while all objects of its feature exist, in both families.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Path {
    /// A server, or a host of the lab.
    pub(super) from: String,
    pub(super) to: Target,
    pub(super) port: Option<u16>,
    /// How the answer begins.
    pub(super) answer: String,
    /// The connection must fail while the feature's object of this kind does not exist.
    pub(super) opened_by: Option<String>,
    /// The connection must fail while the feature's object of this kind exists, and work otherwise.
    pub(super) closed_by: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Target {
    /// Every replica of a server.
    Pod(String),
    #[serde(rename = "clusterIP")]
    ClusterIp(String),
    LoadBalancer(String),
    Addresses(Vec<IpAddr>),
    Nodes,
    Out,
}

pub(super) fn read(plan: &Plan) -> Result<Vec<Feature>> {
    const FREE_HOST: u8 = 200;
    const EGRESS_HOST: u8 = 230;
    let text = include_str!("features.yaml")
        .replace("@NODE_CIDRS@", &plan.prefixes(Net::Management, 0).join(","))
        .replace("@FREE_IPV4@", &plan.v4(Net::Management, FREE_HOST).to_string())
        .replace("@FREE_IPV6@", &plan.v6(Net::Management, FREE_HOST).to_string())
        .replace("@EGRESS_IPV4@", &plan.v4(Net::Management, EGRESS_HOST).to_string())
        .replace("@EGRESS_IPV6@", &plan.v6(Net::Management, EGRESS_HOST).to_string());
    let mut yaml: serde_json::Value = serde_saphyr::from_str(&text)?;
    let mut features: Vec<Feature> = serde_json::from_value(yaml["features"].take())?;
    features.iter_mut().flat_map(|feature| &mut feature.objects).for_each(complete);
    ensure_every_kind(&features)?;
    Ok(features)
}

/// The features that the last release can serve.
pub(super) fn read_released(plan: &Plan) -> Result<Vec<Feature>> {
    let mut features = read(plan)?;
    features.retain(|feature| !feature.unreleased);
    Ok(features)
}

fn ensure_every_kind(features: &[Feature]) -> Result<()> {
    // The controller creates these for the policy with domain names.
    const GENERATED: &str = "DNSNameResolver";
    for kind in crds::KINDS.iter().map(|info| info.kind).filter(|kind| *kind != GENERATED) {
        let is_used = features.iter().flat_map(|feature| &feature.objects).any(|it| it["kind"] == kind);
        anyhow::ensure!(is_used, "features.yaml has no {kind}");
    }
    Ok(())
}

fn complete(object: &mut Value) {
    let labels = json!({"app": object["metadata"]["name"]});
    let kind = api::text(object, "/kind").to_owned();
    object["apiVersion"] = json!(match kind.as_str() {
        "Namespace" | "Pod" | "Service" | "ConfigMap" | "ServiceAccount" => "v1",
        "ClusterRole" | "ClusterRoleBinding" => "rbac.authorization.k8s.io/v1",
        "Deployment" | "StatefulSet" => "apps/v1",
        "NetworkPolicy" => "networking.k8s.io/v1",
        "AdminNetworkPolicy" | "BaselineAdminNetworkPolicy" => "policy.networking.k8s.io/v1alpha1",
        "ClusterNetworkPolicy" => "policy.networking.k8s.io/v1alpha2",
        "NetworkAttachmentDefinition" => "k8s.cni.cncf.io/v1",
        _ => crds::API_VERSION,
    });
    if kind == "Pod" {
        object["metadata"]["labels"] = labels;
    } else if object["apiVersion"] == "apps/v1" {
        object["spec"]["selector"] = json!({"matchLabels": labels});
        object["spec"]["template"]["metadata"]["labels"] = labels;
    }
}

/// Resolves every `oneOf`.
pub(super) fn variant(value: &Value, random: &mut StdRng) -> Value {
    if let Some(choice) = value["oneOf"].as_array().and_then(|choices| choices.choose(random)) {
        return variant(choice, random);
    }
    match value {
        Value::Array(items) => items.iter().map(|item| variant(item, random)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, field)| (key.clone(), variant(field, random)))
            .filter(|(_, field)| !field.is_null())
            .collect(),
        other => other.clone(),
    }
}

/// `KIND NAMESPACE/NAME`, or `KIND NAME`.
pub(super) fn name(object: &Value) -> String {
    let namespace = object["metadata"]["namespace"].as_str().map(|namespace| format!("{namespace}/"));
    let kind = api::text(object, "/kind");
    format!("{kind} {}{}", namespace.unwrap_or_default(), api::text(object, "/metadata/name"))
}
