//! Finds what stays after every object has been deleted, and processes that grow.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::inventory::Inventory;
use lab::api;
use lab::progress::{Look, say, wait_for};
use serde_json::Value;

/// Waits for the pods that Weir ran for deleted objects. A tenant's DNS server outlives its network by some seconds.
pub(super) fn wait_for_dependent_pods(cluster: &Cluster) -> Result<()> {
    const LASTING: [&str; 2] = ["coredns-", "kube-ovn-pinger-"];

    wait_for("the pods of deleted objects to be gone", PATIENCE, || {
        let pods = api::list(&cluster.lab, &format!("/api/v1/namespaces/{SYSTEM}/pods"))?;
        let networked = pods.iter().filter(|pod| pod["spec"]["hostNetwork"] != true);
        let names = networked.map(|pod| api::text(pod, "/metadata/name"));
        let left = Vec::from_iter(names.filter(|name| !LASTING.iter().any(|start| name.starts_with(start))));

        Ok(if left.is_empty() { Look::Ready(()) } else { Look::NotYet(left.join(", ")) })
    })
}

/// The cluster without the catalog's objects.
pub(super) struct Baseline {
    inventory: Inventory,
    /// What the inventory lacks: the size of every northbound table, and the nodes' rules, tables and addresses.
    lines: BTreeSet<String>,
}

impl Baseline {
    pub(super) fn take(cluster: &Cluster) -> Result<Self> {
        let dump = ["ovsdb-client", "--format=json", "dump", "unix:/run/ovn/ovnnb_db.sock", "OVN_Northbound"];
        let mut lines = BTreeSet::new();
        for table in cluster.in_central(&dump)?.lines() {
            let table: Value = serde_json::from_str(table)?;
            let rows = table["data"].as_array().context("a table has no data")?;
            lines.insert(format!("{} rows in {}", rows.len(), table["caption"]));
        }
        let script =
            "ip rule; ip -6 rule; nft list tables; ip -o address show scope global | awk '{print $2, $4}'";
        for node in cluster.nodes()? {
            let output = cluster.sh(&node, script)?;
            lines.extend(output.lines().map(|line| format!("{}: {line}", node.name)));
        }
        // Faults and upgrades replace these under new names.
        let pods = api::list(&cluster.lab, &format!("/api/v1/namespaces/{SYSTEM}/pods"))?;
        let pods =
            Vec::from_iter(pods.iter().map(|pod| format!("{}.{SYSTEM}", api::text(pod, "/metadata/name"))));
        Ok(Self { inventory: Inventory::take(cluster)?.lasting().without_pods(&pods), lines })
    }

    pub(super) fn wait_restored(&self, cluster: &Cluster) -> Result<()> {
        wait_for("everything to be as before", PATIENCE, || {
            let now = Self::take(cluster)?;
            let mut differences = self.inventory.differences(&now.inventory);
            differences.extend(self.lines.difference(&now.lines).map(|line| format!("lost {line}")));
            differences.extend(now.lines.difference(&self.lines).map(|line| format!("leaked {line}")));
            Ok(if differences.is_empty() { Look::Ready(()) } else { Look::NotYet(differences.join("\n")) })
        })
    }
}

/// The heap in KiB and the open files of Weir's long-running processes, by node, name and PID.
pub(super) struct Usage(BTreeMap<String, [u64; 2]>);

impl Usage {
    pub(super) fn take(cluster: &Cluster) -> Result<Self> {
        let script = "for pid in $(pidof kube-ovn-controller kube-ovn-daemon kube-ovn-speaker weir-central); do
            echo $(cat /proc/$pid/comm)/$pid $(awk '/^RssAnon/ {print $2}' /proc/$pid/status) $(ls /proc/$pid/fd | wc -l)
        done";
        let mut usage = BTreeMap::new();
        for node in cluster.nodes()? {
            for line in cluster.sh(&node, script)?.lines() {
                // A health check may have ended meanwhile.
                if let [process, heap, files] = Vec::from_iter(line.split(' '))[..] {
                    usage.insert(format!("{}/{process}", node.name), [heap.parse()?, files.parse()?]);
                }
            }
        }
        Ok(Self(usage))
    }

    /// The margins allow for the allocator's fragmentation, and for pods that moved to the node.
    pub(super) fn expect_no_growth(&self, later: &Self) -> Result<()> {
        let mut compared = 0;
        for (process, [heap, files]) in &self.0 {
            let Some([later_heap, later_files]) = later.0.get(process) else { continue };
            let summary =
                format!("{process}: {heap} to {later_heap} KiB, {files} to {later_files} open files");
            ensure!(*later_heap <= heap + heap / 5 + 2048 && *later_files <= files + 16, "{summary}");
            say(summary);
            compared += 1;
        }
        // Each of the three nodes has a controller, a daemon and a database member. Two have a speaker.
        ensure!(compared == 3 * 3 + 2, "only {compared} processes ran throughout");
        Ok(())
    }
}
