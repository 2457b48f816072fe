//! Reads all that the report depends on.

use std::collections::BTreeMap;

use anyhow::Result;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde_json::Value;

use super::plugin::Plugin;
use super::workloads;
use crate::cluster::Api;
use crate::setup::found::Found;
use crate::setup::survey;
use crate::util::json::{decode, field, items};

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) found: Found,
    /// Those that use the pod network.
    pub(super) pods: Vec<Pod>,
    pub(super) budgets: Vec<PodDisruptionBudget>,
    pub(super) policies: Vec<NetworkPolicy>,
    /// The objects of [`is_setting`]'s kinds.
    pub(super) vendor_objects: Vec<Value>,
    /// The ConfigMap `cilium-config`.
    pub(super) cilium: BTreeMap<String, String>,
    /// The pod subnets in the CiliumNodes.
    pub(super) cilium_subnets: Vec<IpNet>,
}

impl Snapshot {
    pub(super) fn read(api: &Api, given: &Value) -> Result<Self> {
        let cluster = api.cluster;
        let mut found = Found::read(cluster)?;
        found.refuse_existing()?;
        eprintln!("Checking {} node(s) of this {} cluster", found.nodes.len(), found.distribution);
        found.surveys = survey::run(cluster, &found, given, api.timeout)?;

        let everywhere = |kind: &str| cluster.export(&[kind, "--all-namespaces"]);
        let definitions =
            String::from_utf8(api.run(&["get", "customresourcedefinitions", "--output=name"])?)?;
        let mut vendor_objects = Vec::new();
        for kind in
            definitions.lines().filter_map(|line| line.rsplit('/').next()).filter(|kind| is_setting(kind))
        {
            vendor_objects.extend(everywhere(kind)?);
        }

        let cilium = match Plugin::Cilium.daemon_set(&found) {
            Some(agents) => {
                cluster.find::<ConfigMap>(field(agents, "/metadata/namespace"), "cilium-config")?
            }
            None => None,
        };
        let cilium_nodes =
            if cilium.is_some() { cluster.export(&["ciliumnodes.cilium.io"])? } else { Vec::new() };
        let subnets = cilium_nodes.iter().flat_map(|node| items(&node["spec"]["ipam"]["podCIDRs"]));

        Ok(Self {
            found,
            pods: workloads::pods(cluster)?,
            budgets: everywhere("poddisruptionbudgets.policy")?.iter().map(decode).collect(),
            policies: everywhere("networkpolicies.networking.k8s.io")?.iter().map(decode).collect(),
            vendor_objects,
            cilium: cilium.and_then(|map| map.data).unwrap_or_default(),
            cilium_subnets: subnets.filter_map(|subnet| subnet.as_str()?.parse().ok()).collect(),
        })
    }
}

/// Whether users configure a plugin with the objects of this CRD. The plugins keep their state in others.
pub(super) fn is_setting(definition: &str) -> bool {
    const WORDS: [&str; 6] =
        ["policies", "pools", "bgppeer", "envoyconfigs", "hostendpoints", "ciliumnodeconfigs"];
    const GROUPS: [&str; 4] =
        ["cilium.io", "crd.projectcalico.org", "projectcalico.org", "policy.networking.k8s.io"];

    let Some((plural, group)) = definition.split_once('.') else { return false };
    GROUPS.contains(&group) && WORDS.iter().any(|word| plural.contains(word))
}
