//! The settings and the progress of a switch. They are in a ConfigMap, so that any administrator can resume.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::owners::Owner;
use super::plugin::Plugin;
use super::workloads::has_pod_network;
use crate::cluster::wait::Progress;
use crate::cluster::{Api, Cluster, MetaExt, PodExt};
use crate::setup::values::previous_cidrs;

const NAME: &str = "weir-migrate-cni";
const KEY: &str = "record.json";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    #[default]
    Installing,
    /// Nodes may move in either direction.
    Switching,
    Uninstalling,
    Finishing,
}

/// One of the two networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Previous,
    Weir,
}

impl Side {
    /// The network of the node's new pods.
    pub(super) fn of_node(node: &Node) -> Self {
        let label = node.metadata.label(crds::keys::MIGRATED).unwrap_or_default();
        if label.eq_ignore_ascii_case("true") { Self::Weir } else { Self::Previous }
    }

    /// `None` while the pod has no address of its own.
    pub(super) fn of_pod(pod: &Pod) -> Option<Self> {
        let ip = pod.ips().next().filter(|_| has_pod_network(pod))?;
        let allocated = pod.metadata.annotation(crds::keys::IP_ADDRESS).unwrap_or_default();
        Some(if allocated.split(',').any(|own| own == ip) { Self::Weir } else { Self::Previous })
    }

    pub(super) fn other(self) -> Self {
        if self == Self::Weir { Self::Previous } else { Self::Weir }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    pub(super) plugin: Plugin,
    /// The name in the previous plugin's CNI configuration.
    pub(super) network: String,
    pub(super) release: String,
    /// The chart values while both plugins run.
    pub(super) values: Value,
    /// The values that change when the previous plugin is gone.
    pub(super) final_values: Value,
    /// The names given with `--allow`.
    pub(super) allowed: BTreeSet<String>,
    pub(super) phase: Phase,
    /// The node whose move may be incomplete.
    pub(super) node: Option<String>,
    /// How many ready pods the workloads on that node had before its first eviction, by their UIDs.
    pub(super) replicas: BTreeMap<String, usize>,
    /// Those workloads, by their UIDs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) owners: BTreeMap<String, Owner>,
    /// When it was last saved. Any other time in the ConfigMap means that another run has taken over.
    pub(super) saved: Option<String>,
}

impl Record {
    pub(super) fn forget_workloads(&mut self) {
        self.replicas.clear();
        self.owners.clear();
    }

    pub(super) fn load(cluster: &Cluster) -> Result<Option<Self>> {
        cluster.find::<ConfigMap>(cluster.namespace(), NAME)?.as_ref().map(Self::decode).transpose()
    }

    fn decode(map: &ConfigMap) -> Result<Self> {
        let text = map.data.as_ref().and_then(|data| data.get(KEY)).map_or("", String::as_str);
        serde_json::from_str(text).with_context(|| format!("ConfigMap {NAME} is invalid"))
    }

    pub(super) fn save(&mut self, api: &Api) -> Result<()> {
        let before = self.saved.replace(jiff::Timestamp::now().to_string());

        let is_saved = api.wait(&format!("ConfigMap {NAME}"), || {
            let stored = api.cluster.find::<ConfigMap>(api.cluster.namespace(), NAME)?;
            let saved = stored.as_ref().map(Self::decode).transpose()?.and_then(|record| record.saved);
            if saved != before {
                // The reply to an earlier attempt may have been lost.
                return Ok(Progress::Done(saved == self.saved));
            }

            let verb = if stored.is_some() { "replace" } else { "create" };
            let mut map = stored.unwrap_or_default();
            map.metadata.name = Some(NAME.into());
            map.data = Some([(KEY.into(), serde_json::to_string_pretty(self)?)].into());
            api.cluster.pipe(&[verb, "--filename=-"], json!(map).to_string().as_bytes())?;
            Ok(Progress::Done(true))
        })?;
        ensure!(is_saved, "another `weir migrate-cni` has taken over");
        Ok(())
    }

    /// Whether this is still the latest run.
    pub(super) fn is_current(&self, cluster: &Cluster) -> Result<bool> {
        Ok(Self::load(cluster)?.is_some_and(|stored| stored.saved == self.saved))
    }

    pub(super) fn delete(api: &Api) -> Result<()> {
        api.delete_and_wait(&["configmap", NAME])
    }

    /// The previous plugin's pod ranges.
    pub(super) fn ranges(&self) -> Vec<IpNet> {
        previous_cidrs(&self.values)
    }

    /// The chart values with their defaults.
    pub(super) fn effective_values(&self) -> Result<Value> {
        let mut values = crate::manifests::defaults()?;
        json_patch::merge(&mut values, &self.values);
        Ok(values)
    }

    /// The name of Weir's CNI configuration.
    pub(super) fn file_name(&self) -> &str {
        let given = self.values["agent"]["cniConfName"].as_str().filter(|name| !name.is_empty());
        given.unwrap_or("01-kube-ovn.conflist")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_release_0_4_is_read_and_written_unchanged() {
        let stored = serde_json::json!({
            "plugin": "K3s", "network": "cbr0", "release": "weir", "values": {}, "finalValues": {}, "allowed": ["vendor-objects"],
            "phase": "Switching", "node": "n1", "replicas": { "uid": 2 }, "saved": "2026-12-01T00:00:00Z",
        });
        assert_eq!(serde_json::to_value(Record::deserialize(&stored).unwrap()).unwrap(), stored);
    }
}
