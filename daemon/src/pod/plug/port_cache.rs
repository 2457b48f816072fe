//! A cache of pod ports, to distinguish external removals and edits from the daemon's own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use cni::api::CniRequest;
use ovsdb::Uuid;

use super::origin::Origin;
use super::{ATTACHED, CONTAINER_ID, IF_NAME, NETNS, NETNS_ID, NETWORK, POD_UID, PROVIDER, ROUTES};
use crate::ovs::{Interface, PortSpec, View, qos};

/// The managed external IDs.
const EXTERNAL_IDS: [&str; 15] = [
    "iface-id",
    "vendor",
    "pod_name",
    "pod_namespace",
    NETNS,
    NETNS_ID,
    "ip",
    "encap-ip",
    POD_UID,
    PROVIDER,
    CONTAINER_ID,
    IF_NAME,
    NETWORK,
    ROUTES,
    ATTACHED,
];

/// The daemon's own port changes since the last scan.
#[derive(Debug, Default)]
pub(crate) struct OwnChanges(Mutex<Changes>);

#[derive(Debug, Default)]
struct Changes {
    removed: BTreeSet<String>,
    made: BTreeMap<String, Seen>,
}

impl OwnChanges {
    fn changes(&self) -> std::sync::MutexGuard<'_, Changes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the daemon is about to remove a port.
    pub(super) fn removes(&self, port: &str) {
        let mut changes = self.changes();
        changes.made.remove(port);
        changes.removed.insert(port.to_owned());
    }

    /// Records that the daemon is creating a port.
    pub(super) fn makes(&self, port: &str) {
        self.changes().removed.remove(port);
    }

    /// Records a finished port, so that it is known even if it is changed or removed before the next scan.
    pub(super) fn made(&self, view: &View, spec: &PortSpec, request: &CniRequest) {
        let external_ids = EXTERNAL_IDS.iter().map(|key| spec.external_ids.get(*key).cloned()).collect();
        let row = view.interface(&spec.name).map(|row| row.uuid());
        let seen = Seen { origin: Origin::new(spec, request), row, external_ids };
        self.changes().made.insert(spec.name.clone(), seen);
    }

    pub(super) fn has_removed(&self, port: &str) -> bool {
        self.changes().removed.contains(port)
    }
}

/// A port as it was last seen.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    pub(super) origin: Origin,
    /// The row's UUID; the name may be reused later.
    pub(super) row: Option<Uuid>,
    external_ids: Vec<Option<String>>,
}

fn external_ids(interface: &Interface) -> Vec<Option<String>> {
    EXTERNAL_IDS.iter().map(|key| interface.external_id(key).map(str::to_owned)).collect()
}

/// Pods' ports as they were last seen.
#[derive(Debug, Default)]
pub(crate) struct PortCache(BTreeMap<String, Seen>);

impl PortCache {
    /// Updates the cache from `view`. Returns ports that were removed externally or whose external IDs changed.
    pub(super) fn scan(&mut self, view: &View, own: &OwnChanges) -> BTreeMap<String, Seen> {
        let mut touched = BTreeMap::new();
        let mut now = BTreeMap::new();
        let made = std::mem::take(&mut own.changes().made);
        self.0.extend(made);
        for interface in view.interfaces() {
            let row = Some(interface.uuid());
            let Some(before) = self.0.get(interface.name()) else {
                if let Some(origin) = Origin::of(view, &interface).filter(|_| interface.is_pod_port()) {
                    let seen = Seen { origin, row, external_ids: external_ids(&interface) };
                    now.insert(interface.name().to_owned(), seen);
                }
                continue;
            };
            let mut seen = before.clone();
            let same = before
                .external_ids
                .iter()
                .zip(EXTERNAL_IDS)
                .all(|(was, key)| was.as_deref() == interface.external_id(key));
            if same {
                seen.origin.limits = qos::of(view, interface.name());
            } else {
                touched.insert(interface.name().to_owned(), before.clone());
                seen.external_ids = external_ids(&interface);
                // If an ADD changed it, the row is complete and gives the new origin.
                seen.origin = Origin::of(view, &interface).unwrap_or(seen.origin);
            }
            seen.row = row;
            now.insert(interface.name().to_owned(), seen);
        }
        for (name, seen) in &self.0 {
            if !now.contains_key(name) && !own.has_removed(name) {
                touched.insert(name.clone(), seen.clone());
            }
        }
        own.changes().removed.retain(|name| now.contains_key(name));
        self.0 = now;
        touched
    }

    /// Restores an entry after a failed repair, so that the next scan reports it again.
    pub(super) fn put_back(&mut self, port: &str, seen: Seen) {
        self.0.insert(port.to_owned(), seen);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ovsdb::testing::{Database, SchemaBuilder, string};
    use ovsdb::{Operation, Value};

    fn database() -> Database {
        let schema = SchemaBuilder::new("Open_vSwitch", "8.8.0")
            .table("Interface", |t| {
                t.root().unique(["name"]).scalar("name", string()).scalar("type", string()).map(
                    "external_ids",
                    string(),
                    string(),
                )
            })
            .build();
        Database::new(schema)
    }

    fn insert(database: &mut Database, name: &str, extra: &[(&str, &str)]) {
        let ids = [
            ("iface-id", "a.web"),
            ("vendor", "kube-ovn"),
            ("pod_name", "a"),
            ("pod_namespace", "web"),
            (NETNS, "/n"),
            (CONTAINER_ID, "c"),
            (IF_NAME, "eth0"),
            (PROVIDER, "ovn"),
        ];
        let ids = Value::string_map(ids.into_iter().chain(extra.iter().copied()));
        database
            .must(&[Operation::insert("Interface").column("name", name).column("external_ids", ids).build()]);
    }

    fn delete(database: &mut Database, name: &str) {
        let view = View::new(database.replica());
        let uuid = view.interface(name).unwrap().uuid();
        database.must(&[Operation::delete("Interface").by_uuid(uuid).build()]);
    }

    #[test]
    fn only_external_removals_are_reported() {
        let (mut database, own, mut memory) = (database(), OwnChanges::default(), PortCache::default());
        let scan = |memory: &mut PortCache, database: &Database| {
            let touched = memory.scan(&View::new(database.replica()), &own);
            touched.into_keys().collect::<Vec<_>>()
        };
        insert(&mut database, "a_h", &[]);
        insert(&mut database, "b_h", &[]);
        assert!(scan(&mut memory, &database).is_empty());
        assert!(scan(&mut memory, &database).is_empty(), "nothing happened");
        own.removes("a_h");
        delete(&mut database, "a_h");
        delete(&mut database, "b_h");
        assert_eq!(scan(&mut memory, &database), ["b_h"]);
        assert!(!own.has_removed("a_h"), "a removal is forgotten once it was seen");
        assert!(scan(&mut memory, &database).is_empty(), "reported only once");
        // A new port is removed before the first scan.
        let request = CniRequest { container_id: "d".into(), ..CniRequest::default() };
        let ids = std::collections::BTreeMap::from([("iface-id".to_owned(), "d.web".to_owned())]);
        let spec = PortSpec { name: "d_h".into(), external_ids: ids, ..PortSpec::default() };
        let made = |database: &Database| own.made(&View::new(database.replica()), &spec, &request);
        made(&database);
        assert_eq!(scan(&mut memory, &database), ["d_h"]);
        made(&database);
        own.removes("d_h");
        assert!(scan(&mut memory, &database).is_empty(), "we removed it");
        // Or changed before it.
        made(&database);
        database.must(&[Operation::insert("Interface").column("name", "d_h").build()]);
        assert_eq!(scan(&mut memory, &database), ["d_h"]);
        assert!(scan(&mut memory, &database).is_empty(), "reported only once");
        insert(&mut database, "c_h", &[]);
        scan(&mut memory, &database);
        delete(&mut database, "c_h");
        let seen = memory.scan(&View::new(database.replica()), &own).remove("c_h").unwrap();
        memory.put_back("c_h", seen);
        assert_eq!(scan(&mut memory, &database), ["c_h"], "what failed is tried again");
    }

    #[test]
    fn only_changes_to_managed_external_ids_are_reported() {
        let (mut database, own, mut memory) = (database(), OwnChanges::default(), PortCache::default());
        insert(&mut database, "a_h", &[]);
        memory.scan(&View::new(database.replica()), &own);
        delete(&mut database, "a_h");
        insert(&mut database, "a_h", &[("ovn-installed", "true")]);
        assert!(memory.scan(&View::new(database.replica()), &own).is_empty());
        delete(&mut database, "a_h");
        insert(&mut database, "a_h", &[("iface-id", "other")]);
        let touched = memory.scan(&View::new(database.replica()), &own);
        assert_eq!(touched["a_h"].origin.request.container_id, "c");
        // A row that lost all its external IDs is still known.
        delete(&mut database, "a_h");
        database.must(&[Operation::insert("Interface").column("name", "a_h").build()]);
        assert_eq!(memory.scan(&View::new(database.replica()), &own).len(), 1);
    }
}
