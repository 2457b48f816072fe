//! Tags southbound chassis with their nodes and keeps one chassis per node.
//!
//! [`plan`] is pure and runs whenever nodes or chassis change; [`session`] does the I/O.
//!
//! A chassis is deleted only when it is certainly stale: its tag names a deleted node, or its tag or hostname
//! names a node whose current chassis is a different row in the database. Chassis of other zones and vendors,
//! of hosts that are not nodes, and of nodes without a chassis annotation are kept. `addresses` also deletes a
//! stale chassis that keeps its successor from registering.

mod addresses;
pub mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::keys::VENDOR;
use ovsdb::{Operation, Replica, Row, Value};

use crate::telemetry::metrics::Nodes;

/// Table of chassis.
pub(crate) const TABLE: &str = "Chassis";
/// Table of per-chassis state, keyed by chassis name.
pub const PRIVATE: &str = "Chassis_Private";

/// Pending chassis changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Plan {
    /// Chassis to be tagged, with their nodes.
    pub(crate) tags: Vec<(String, Arc<str>)>,
    /// Chassis to be deleted.
    pub(crate) removals: Vec<Removal>,
    /// Chassis claimed by several nodes, as (chassis, owner, other node).
    pub(crate) conflicts: BTreeSet<(Arc<str>, Arc<str>, Arc<str>)>,
}

/// A chassis to be deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Removal {
    /// Its name.
    pub chassis: String,
    /// The node it belonged to.
    pub node: Arc<str>,
    /// The node's current chassis; `None` if the node was deleted or lost its address.
    pub(crate) successor: Option<Arc<str>>,
}

impl Plan {
    /// Nothing to write.
    pub(crate) fn is_empty(&self) -> bool {
        self.tags.is_empty() && self.removals.is_empty()
    }

    /// All changes as one transaction, since ovn-northd does a full recompute after each change to a
    /// chassis's external_ids.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        let tags = self.tags.iter().map(|(chassis, node)| {
            Operation::mutate(TABLE)
                .by("name", Value::string(&**chassis))
                .delete_map_keys("external_ids", ["vendor", "node"])
                .insert_map("external_ids", Value::string_map([("vendor", VENDOR), ("node", &**node)]))
                .build()
        });
        let removals = self.removals.iter().flat_map(|removal| {
            [TABLE, PRIVATE]
                .map(|table| Operation::delete(table).by("name", Value::string(&*removal.chassis)).build())
        });
        tags.chain(removals).collect()
    }
}

/// Whether the chassis belongs to another availability zone or vendor.
fn foreign(row: &Row) -> bool {
    let remote = |column| row.map_get(column, "is-remote") == Some("true");
    remote("other_config")
        || remote("external_ids")
        || row.map_get("external_ids", "vendor").is_some_and(|vendor| vendor != VENDOR)
}

/// The node that a chassis names, by its tag or else its hostname.
fn node_of(row: &Row) -> Option<&str> {
    let id = |key| row.map_get("external_ids", key);
    id("vendor").and(id("node")).or(row.str("hostname")).filter(|name| !name.is_empty())
}

/// Computes the changes needed for all nodes and chassis.
pub(crate) fn plan(nodes: &Nodes, replica: &Replica) -> Plan {
    let mut plan = Plan::default();
    let Some(table) = replica.table(TABLE) else { return plan };
    let rows: BTreeMap<&str, &Row> =
        table.rows().filter_map(|row| Some((row.str("name")?, &**row))).collect();
    // If several nodes claim one chassis (a cloned disk), the tagged one keeps it, or else the first by name.
    let mut owners: BTreeMap<&str, &Arc<str>> = BTreeMap::new();
    let tag = |chassis: Option<&str>| rows.get(chassis?)?.map_get("external_ids", "node");
    let mut claims: Vec<_> = nodes.iter().collect();
    claims.sort_by_cached_key(|(node, at)| tag(at.chassis.as_deref()) != Some(node));
    for (node, at) in claims {
        let Some(chassis) = &at.chassis else { continue };
        match owners.get(&**chassis) {
            None => {
                owners.insert(chassis, node);
            }
            Some(owner) => {
                plan.conflicts.insert((chassis.clone(), (*owner).clone(), node.clone()));
            }
        }
    }
    for (chassis, row) in rows.iter().filter(|(_, row)| !foreign(row)) {
        let id = |key: &str| row.map_get("external_ids", key);
        if let Some(node) = owners.get(chassis) {
            if id("vendor") != Some(VENDOR) || id("node") != Some(node) {
                plan.tags.push(((*chassis).to_owned(), (*node).clone()));
            }
            continue;
        }
        let tagged = id("vendor").and(id("node"));
        let Some(name) = node_of(row) else { continue };
        let remove = |node: Arc<str>, successor| Removal { chassis: (*chassis).to_owned(), node, successor };
        match nodes.get_key_value(name) {
            Some((node, at)) => {
                // Delete only once the node's current chassis is registered.
                let own = at.chassis.clone().filter(|own| rows.contains_key(&**own));
                if let Some(own) = own.filter(|own| owners.get(&**own) == Some(&node)) {
                    plan.removals.push(remove(node.clone(), Some(own)));
                }
            }
            None if tagged.is_some() => plan.removals.push(remove(name.into(), None)),
            None => {}
        }
    }
    plan
}

/// Backoff for deleting a chassis that a running ovn-controller keeps recreating.
#[derive(Debug, Default)]
pub(crate) struct RemovalBackoff {
    removed: BTreeMap<String, (u32, u64)>,
}

/// Initial and maximum interval between deletions of one chassis, in milliseconds.
const PAUSE_MS: (u64, u64) = (1_000, 60_000);

impl RemovalBackoff {
    /// Drops removals that are in backoff and returns when the next one is due.
    pub(crate) fn filter(&mut self, now_ms: u64, plan: &mut Plan) -> Option<u64> {
        let mut next: Option<u64> = None;
        plan.removals.retain(|removal| match self.removed.get(&removal.chassis) {
            Some((_, until)) if *until > now_ms => {
                next = Some(next.map_or(*until, |next: u64| next.min(*until)));
                false
            }
            _ => true,
        });
        next
    }

    /// Records that these chassis were deleted.
    pub(crate) fn removed(&mut self, now_ms: u64, removals: &[Removal]) {
        // Reset the backoff of chassis that stayed deleted.
        self.removed.retain(|_, (_, until)| *until + PAUSE_MS.1 > now_ms);
        for removal in removals {
            let (times, until) = self.removed.entry(removal.chassis.clone()).or_default();
            *times += 1;
            *until = now_ms + PAUSE_MS.0.saturating_mul(1 << (*times - 1).min(6)).min(PAUSE_MS.1);
        }
    }
}

#[cfg(test)]
mod tests {
    use ovsdb::testing::{Database, SchemaBuilder, string};
    use rstest::rstest;

    use super::*;
    use crate::telemetry::metrics::NodeChassis;

    /// Name, host name, external_ids.
    type Chassis<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)]);

    fn database(rows: &[Chassis<'_>]) -> Database {
        let schema = SchemaBuilder::new("OVN_Southbound", "20.0.0")
            .table(TABLE, |table| {
                table
                    .root()
                    .unique(["name"])
                    .scalar("name", string())
                    .scalar("hostname", string())
                    .map("external_ids", string(), string())
                    .map("other_config", string(), string())
            })
            .table(PRIVATE, |table| table.root().unique(["name"]).scalar("name", string()))
            .build();
        let mut database = Database::new(schema);
        for (name, hostname, ids) in rows {
            let remote = ids.iter().filter(|(key, _)| *key == "is-remote").copied();
            let row = Operation::insert(TABLE)
                .column("name", Value::string(*name))
                .column("hostname", Value::string(*hostname))
                .column("external_ids", Value::string_map(ids.iter().copied()))
                .column("other_config", Value::string_map(remote))
                .build();
            let private = Operation::insert(PRIVATE).column("name", Value::string(*name)).build();
            database.must(&[row, private]);
        }
        database
    }

    fn nodes(all: &[(&str, &str)]) -> Nodes {
        let chassis = |text: &str| (!text.is_empty()).then(|| Arc::from(text));
        all.iter()
            .map(|(name, id)| {
                ((*name).into(), NodeChassis { uid: "u".into(), chassis: chassis(id), join: "".into() })
            })
            .collect()
    }

    const NONE: &[(&str, &str)] = &[];
    const OTHER: &[(&str, &str)] = &[("vendor", "other"), ("node", "n9")];
    const REMOTE: &[(&str, &str)] = &[("is-remote", "true")];
    const TAGGED: &[(&str, &str)] = &[("vendor", "kube-ovn"), ("node", "n1")];

    #[rstest]
    #[case::old_id_of_a_node_by_tag(&[("n1", "new")], &[("new", "n1", NONE), ("old", "x", TAGGED)], &["old"])]
    #[case::old_id_of_a_node_by_host_name(&[("n1", "new")], &[("new", "n1", NONE), ("old", "n1", NONE)], &["old"])]
    #[case::node_gone(&[("n2", "c2")], &[("c1", "n1", TAGGED), ("c2", "n2", NONE)], &["c1"])]
    #[case::new_one_not_there_yet(&[("n1", "new")], &[("old", "n1", TAGGED)], &[])]
    #[case::not_announced_yet(&[("n1", "")], &[("a", "n1", TAGGED), ("b", "n1", NONE)], &[])]
    #[case::host_that_is_no_node(&[("n1", "c1")], &[("c1", "n1", TAGGED), ("gw", "gateway-7", NONE)], &[])]
    #[case::other_vendor(&[("n1", "c1")], &[("c1", "n1", TAGGED), ("x", "n1", OTHER)], &[])]
    #[case::other_zone(&[("n1", "c1")], &[("c1", "n1", TAGGED), ("x", "n1", REMOTE)], &[])]
    #[case::host_name_differs(&[("n1", "c1")], &[("c1", "n1.example", NONE)], &[])]
    #[case::host_name_of_another_node(&[("n1", "c1"), ("n2", "c2")], &[("c1", "n2", NONE), ("c2", "n2", NONE)], &[])]
    fn only_stale_chassis_are_deleted(
        #[case] all: &[(&str, &str)],
        #[case] rows: &[Chassis<'_>],
        #[case] gone: &[&str],
    ) {
        let mut database = database(rows);
        let first = plan(&nodes(all), &database.replica());
        assert_eq!(first.removals.iter().map(|r| &*r.chassis).collect::<Vec<_>>(), gone);
        if !first.is_empty() {
            database.must(&first.operations());
        }
        let replica = database.replica();
        assert!(plan(&nodes(all), &replica).is_empty(), "done in one transaction");
        assert_eq!(replica.table(TABLE).unwrap().len(), rows.len() - gone.len());
        assert_eq!(replica.table(PRIVATE).unwrap().len(), rows.len() - gone.len());
    }

    #[test]
    fn tags_are_written_once_and_other_keys_stay() {
        let mut database = database(&[("c1", "n1", &[("mine", "1"), ("node", "wrong")]), ("c2", "n2", NONE)]);
        let all = nodes(&[("n1", "c1"), ("n2", "c2"), ("n3", "c3")]);
        let first = plan(&all, &database.replica());
        assert_eq!(first.tags.len(), 2);
        database.must(&first.operations());
        let replica = database.replica();
        let row = replica.table(TABLE).unwrap().find_one("name", &Value::string("c1")).unwrap().clone();
        let ids: Vec<_> = row.get("external_ids").unwrap().map_strings().collect();
        assert_eq!(ids, [("mine", "1"), ("node", "n1"), ("vendor", "kube-ovn")]);
        assert!(plan(&all, &replica).is_empty());
    }

    #[test]
    fn a_shared_chassis_is_reported_and_owned_by_the_first_node() {
        let database = database(&[("c1", "n2", NONE)]);
        let found = plan(&nodes(&[("n1", "c1"), ("n2", "c1")]), &database.replica());
        assert_eq!(found.tags, [("c1".to_owned(), "n1".into())]);
        assert_eq!(found.conflicts, [("c1".into(), "n1".into(), "n2".into())].into());
        assert!(found.removals.is_empty());
    }

    #[test]
    fn a_newcomer_does_not_take_a_tagged_chassis() {
        let found = plan(&nodes(&[("a", "c1"), ("n1", "c1")]), &database(&[("c1", "n1", TAGGED)]).replica());
        assert!(found.is_empty());
        assert_eq!(found.conflicts, [("c1".into(), "n1".into(), "a".into())].into());
    }

    #[test]
    fn deleting_a_recreated_chassis_backs_off() {
        let mut backoff = RemovalBackoff::default();
        let removal = Removal { chassis: "old".into(), node: "n1".into(), successor: Some("new".into()) };
        let due = |backoff: &mut RemovalBackoff, now| {
            let mut plan = Plan { removals: vec![removal.clone()], ..Plan::default() };
            let next = backoff.filter(now, &mut plan);
            (plan.removals.len(), next)
        };
        assert_eq!(due(&mut backoff, 0), (1, None));
        let mut now = 0;
        let mut times = 0;
        while now < 300_000 {
            match due(&mut backoff, now) {
                (1, _) => {
                    backoff.removed(now, std::slice::from_ref(&removal));
                    times += 1;
                    now += 1;
                }
                (_, next) => now = next.unwrap(),
            }
        }
        assert_eq!(times, 10, "1, 2, 4 … 60 seconds apart");
    }
}
