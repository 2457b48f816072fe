//! Snapshots for leak checks: database rows, each node's links, namespaces, ipsets and rules, IP objects and
//! subnet counts.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use lab::api;
use lab::progress::{Look, wait_for};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::cluster::{Cluster, Database, PATIENCE};

/// A snapshot, grouped by location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory(BTreeMap<String, BTreeSet<String>>);

impl Inventory {
    /// Takes a snapshot.
    pub fn take(cluster: &Cluster) -> Result<Self> {
        let mut all = BTreeMap::new();
        add_database(&mut all, "NB", &cluster.northbound()?);
        add_database(&mut all, "SB", &cluster.southbound()?);
        for node in cluster.nodes()? {
            let on = |what: &str| format!("{} {what}", node.name);
            add_database(&mut all, &on("OVS"), &cluster.open_vswitch(&node)?);
            let mut lines = |what: &str, script: &str| -> Result<()> {
                let text = cluster.sh(&node, script)?;
                all.insert(on(what), text.lines().map(str::to_owned).collect());
                Ok(())
            };
            // Interface indexes differ between boots.
            lines("links", "ip -o link | sed -E 's/^[0-9]+: ([^:@]+).*/\\1/'")?;
            lines("routes", "ip route; ip -6 route | sed 's/ expires.*//'")?;
            lines("namespaces", NAMESPACES)?;
            // A set that was rebuilt has another random seed.
            lines("sets", "ipset save | grep ovn | sed -E 's/ initval [^ ]+//'")?;
            // Ignore kube-proxy's rules, which follow Services and endpoints.
            let rules = "(iptables-save; ip6tables-save) | grep -E 'OVN|ovn' | grep -v KUBE- || true";
            lines("rules", rules)?;
        }
        let ips = api::list(&cluster.lab, "/apis/kubeovn.io/v1/ips")?;
        all.insert(
            "IP objects".into(),
            ips.iter().map(|ip| api::text(ip, "/metadata/name").to_owned()).collect(),
        );
        let subnets = api::list(&cluster.lab, "/apis/kubeovn.io/v1/subnets")?;
        let counts = subnets.iter().map(|subnet| {
            let status = &subnet["status"];
            // The free ranges rotate, but the counts must not change.
            let numbers: Vec<&Value> = ["v4availableIPs", "v4usingIPs", "v6availableIPs", "v6usingIPs"]
                .iter()
                .map(|key| &status[key])
                .collect();
            format!("{} {numbers:?}", api::text(subnet, "/metadata/name"))
        });
        all.insert("subnet counts".into(), counts.collect());
        Ok(Self(all))
    }

    /// Drops what OVN learns from traffic, and only counts what is named after a sandbox, since a reboot renames it.
    pub fn lasting(mut self) -> Self {
        self.0.retain(|place, _| !["SB MAC_Binding", "SB FDB"].contains(&place.as_str()));
        for entries in self.0.values_mut() {
            let all = entries.len();
            entries.retain(|entry| {
                !entry.ends_with("_h") && !entry.starts_with("wp") && !entry.contains("/cni-")
            });
            entries.insert(format!("a count of {} for pods", all - entries.len()));
            entries.retain(|entry| !entry.starts_with("fe80::/64 "));
        }
        self
    }

    /// Drops the rows and IP objects of these pods, each given as `NAME.NAMESPACE`.
    pub fn without_pods(mut self, pods: &[String]) -> Self {
        self.0.values_mut().for_each(|entries| entries.retain(|entry| !pods.contains(entry)));
        self
    }

    /// The entries that are in only one of the two snapshots.
    pub fn differences(&self, after: &Self) -> Vec<String> {
        let mut differences = Vec::new();
        let places: BTreeSet<&String> = self.0.keys().chain(after.0.keys()).collect();
        let none = BTreeSet::new();
        for place in places {
            let (old, new) = (self.0.get(place).unwrap_or(&none), after.0.get(place).unwrap_or(&none));
            differences.extend(old.difference(new).map(|line| format!("{place}: lost {line}")));
            differences.extend(new.difference(old).map(|line| format!("{place}: leaked {line}")));
        }
        differences
    }

    /// Waits until the cluster matches this snapshot again.
    pub fn wait_restored(&self, cluster: &Cluster) -> Result<()> {
        wait_for("everything to be as before", PATIENCE, || {
            let differences = self.differences(&Self::take(cluster)?);
            Ok(if differences.is_empty() { Look::Ready(()) } else { Look::NotYet(differences.join("\n")) })
        })
    }
}

/// Lists network namespaces with a link besides `lo`. A killed container runtime can leave a plain file or an
/// empty namespace behind, which is not Weir's leak.
const NAMESPACES: &str = r#"
for namespace in $(awk '$3 == "nsfs" {print $2}' /proc/mounts); do
  nsenter --net="$namespace" ip -o link | grep -qv ': lo:' && echo "$namespace"
done || true
"#;

/// Adds rows by name or, in tables without names, by content.
fn add_database(all: &mut BTreeMap<String, BTreeSet<String>>, place: &str, database: &Database<'_>) {
    for table in database.replica.tables() {
        let rows = table.rows().map(|row| {
            let named = ["name", "logical_port"].iter().find_map(|column| row.str(column));
            named.map_or_else(|| content(row), str::to_owned)
        });
        all.insert(format!("{place} {}", table.name()), rows.collect());
    }
}

/// A row's columns, without counters and timestamps.
fn content(row: &ovsdb::Row) -> String {
    let identifying = ["ip_prefix", "nexthop", "priority", "match", "action", "type", "external_ids"];
    let columns = row.columns().filter(|(name, _)| identifying.contains(&&***name));
    columns.map(|(name, value)| format!("{name}={value:?} ")).collect()
}
