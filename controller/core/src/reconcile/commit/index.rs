//! An index of the replica by natural key, with each row's parents and claim.
//!
//! It maps replica updates to the affected natural keys and memberships. Policies and static routes have no
//! database index and are identified through their parent, so reference columns are also indexed in reverse.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ovsdb::{AtomSet, Replica, Row, RowChange, Uuid};

use crate::model::compiled::{MEMBER_COLUMNS, MemberFact, PARENT_COLUMNS, RowKey, Table};
use crate::model::config::Config;
use crate::model::verify::Differences;
use crate::reconcile::commit::claims;
use crate::world::PortRow;

/// The column of `parent` that holds rows of `child`.
pub(super) fn child_column(parent: Table, child: Table) -> Option<&'static str> {
    PARENT_COLUMNS.iter().find(|(p, _, c)| *p == parent && *c == child).map(|(_, column, _)| *column)
}

/// A table by its name in the schema.
pub(super) fn table_of(name: &str) -> Option<Table> {
    Table::ALL.into_iter().find(|table| table.name() == name)
}

#[derive(Clone, Debug, PartialEq)]
struct Known {
    table: Table,
    key: Option<Arc<str>>,
    claimed: bool,
}

impl Known {
    fn row_key(&self) -> Option<RowKey> {
        self.key.as_ref().map(|key| RowKey::new(self.table, key.clone()))
    }
}

/// What a replica update affects.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Natural keys of rows that were added, deleted, moved, or changed in more than their children.
    pub rows: BTreeSet<RowKey>,
    /// Elements added to or removed from a member column: holder, column, element.
    pub members: BTreeSet<(RowKey, &'static str, RowKey)>,
    /// Entries that were added, removed or changed: row and key.
    pub entries: BTreeSet<(RowKey, Arc<str>)>,
    /// The columns of `NB_Global` changed.
    pub(crate) globals: bool,
}

/// The index.
#[derive(Default)]
pub(super) struct Index {
    replica: Option<Replica>,
    known: HashMap<Uuid, Known>,
    /// Sorted; almost always one.
    by_key: BTreeMap<RowKey, Vec<Uuid>>,
    parents: HashMap<Uuid, Vec<(Table, Uuid)>>,
    holders: HashMap<Uuid, Vec<(Table, Uuid)>>,
    unclaimed: BTreeMap<Table, usize>,
}

impl Index {
    /// Applies a new state of the replica.
    pub(super) fn apply(&mut self, config: &Config, replica: Replica, changes: &[RowChange]) -> Effects {
        let mut effects = Effects::default();
        self.replica = Some(replica);
        let mut affected: BTreeSet<(Table, Uuid)> = BTreeSet::new();
        for change in changes {
            let Some(table) = table_of(&change.table) else { continue };
            // The entries of a row that is new under its key are all compared anyway.
            let known = self.key(&change.uuid);
            let entries = known.as_ref().and_then(RowKey::entry_column);
            if let Some((row, column)) = known.zip(entries) {
                let keys = super::entries::changed_in(change, column);
                effects.entries.extend(keys.into_iter().map(|key| (row.clone(), key)));
            }
            if !only_links(table, change, entries) {
                affected.insert((table, change.uuid));
            }
            effects.globals |= table == Table::NbGlobal;
            let renamed = name_of(change.old.as_ref()) != name_of(change.new.as_ref());
            for (_, column, child) in PARENT_COLUMNS.iter().filter(|(parent, ..)| *parent == table) {
                let (removed, added) = difference(change, column);
                relate(&mut self.parents, (table, change.uuid), &removed, &added);
                affected.extend(removed.into_iter().chain(added).map(|uuid| (*child, uuid)));
                if renamed {
                    let children = change.new.iter().filter_map(|row| row.set(column)).flat_map(references);
                    affected.extend(children.map(|uuid| (*child, uuid)));
                }
            }
        }
        // Keys of the rows deleted in this batch, for the groups that lose them.
        let mut vanished: HashMap<Uuid, RowKey> = HashMap::new();
        for (table, uuid) in affected {
            let before = self.known.get(&uuid).cloned();
            let after = self.identify(config, table, uuid);
            if let Some(before) = &before {
                if let Some(key) = before.row_key() {
                    self.forget(&key, uuid);
                    if after.is_none() {
                        vanished.insert(uuid, key.clone());
                    }
                    effects.rows.insert(key);
                }
                if !before.claimed && table != Table::NbGlobal {
                    let count = self.unclaimed.entry(before.table).or_default();
                    *count = count.saturating_sub(1);
                }
            }
            match after {
                Some(after) => {
                    if let Some(key) = after.row_key() {
                        let uuids = self.by_key.entry(key.clone()).or_default();
                        if let Err(at) = uuids.binary_search(&uuid) {
                            uuids.reserve_exact(1);
                            uuids.insert(at, uuid);
                        }
                        effects.rows.insert(key);
                    }
                    if !after.claimed && table != Table::NbGlobal {
                        *self.unclaimed.entry(table).or_default() += 1;
                    }
                    self.known.insert(uuid, after);
                }
                None => {
                    self.known.remove(&uuid);
                }
            }
        }
        for change in changes {
            let Some(table) = table_of(&change.table) else { continue };
            for (_, column, _) in MEMBER_COLUMNS.iter().filter(|(holder, ..)| *holder == table) {
                let (removed, added) = difference(change, column);
                relate(&mut self.holders, (table, change.uuid), &removed, &added);
                let holder = self.key(&change.uuid).or_else(|| vanished.get(&change.uuid).cloned());
                let Some(holder) = holder else { continue };
                for uuid in removed.into_iter().chain(added) {
                    let element = self.key(&uuid).or_else(|| vanished.get(&uuid).cloned());
                    effects.members.extend(element.map(|element| (holder.clone(), *column, element)));
                }
            }
        }
        // Gives memory back after a burst. The margin keeps a steady cluster from rehashing.
        self.known.shrink_to(4 * self.known.len());
        self.parents.shrink_to(4 * self.parents.len());
        self.holders.shrink_to(4 * self.holders.len());
        effects
    }

    fn forget(&mut self, key: &RowKey, uuid: Uuid) {
        if let Some(uuids) = self.by_key.get_mut(key) {
            uuids.retain(|other| *other != uuid);
            if uuids.is_empty() {
                self.by_key.remove(key);
            }
        }
    }

    fn identify(&self, config: &Config, table: Table, uuid: Uuid) -> Option<Known> {
        let row = self.replica.as_ref()?.row(table.name(), &uuid)?;
        let parent = self.holder(&uuid);
        let key = claims::natural_key(table, row, parent);
        let claimed = key.is_some() && claims::claim(config, table, row, parent);
        Some(Known { table, key, claimed })
    }

    /// The replica.
    pub(super) fn replica(&self) -> Option<&Replica> {
        self.replica.as_ref()
    }

    /// A row of the replica.
    pub(super) fn row(&self, table: Table, uuid: &Uuid) -> Option<&Arc<Row>> {
        self.replica.as_ref()?.row(table.name(), uuid)
    }

    /// Rows with that natural key; more than one only in tables without an index.
    pub(super) fn find(&self, key: &RowKey) -> impl Iterator<Item = Uuid> + '_ {
        self.by_key.get(key).into_iter().flatten().copied()
    }

    /// All natural keys.
    pub(super) fn keys(&self) -> impl Iterator<Item = &RowKey> {
        self.by_key.keys()
    }

    /// All memberships whose holder and element have natural keys.
    pub(super) fn members(&self) -> Vec<MemberFact> {
        let tables: BTreeSet<Table> = MEMBER_COLUMNS.iter().map(|(table, ..)| *table).collect();
        let keys = tables.into_iter().flat_map(|table| {
            self.by_key.range(RowKey::new(table, "")..).take_while(move |(key, _)| key.table == table)
        });
        keys.flat_map(|(key, _)| self.members_of(key)).collect()
    }

    /// The memberships in the sets of the rows with that natural key.
    pub(super) fn members_of(&self, row: &RowKey) -> Vec<MemberFact> {
        let mut members = Vec::new();
        for (table, column, _) in MEMBER_COLUMNS.iter().filter(|(table, ..)| *table == row.table) {
            for uuid in self.find(row) {
                let set = self.row(*table, &uuid).and_then(|row| row.set(column));
                let elements = set.into_iter().flat_map(references).filter_map(|uuid| self.key(&uuid));
                members.extend(elements.map(|element| MemberFact { row: row.clone(), column, element }));
            }
        }
        members
    }

    /// Natural key of a row.
    pub(super) fn key(&self, uuid: &Uuid) -> Option<RowKey> {
        self.known.get(uuid)?.row_key()
    }

    /// Whether the row belongs to a class that Weir manages.
    pub(super) fn claimed(&self, uuid: &Uuid) -> bool {
        self.known.get(uuid).is_some_and(|known| known.claimed)
    }

    /// The condition under which Weir manages a row without external_ids.
    pub(super) fn governor(&self, table: Table, uuid: &Uuid) -> Option<claims::Governor> {
        let row = self.row(table, uuid)?;
        claims::governor(table, row, self.holder(uuid))
    }

    /// The natural keys of a table that have this prefix.
    pub(super) fn with_prefix(&self, table: Table, start: &str) -> Vec<RowKey> {
        let keys = self.by_key.range(RowKey::new(table, start)..).map(|(key, _)| key);
        keys.take_while(|key| key.table == table && key.key.starts_with(start)).cloned().collect()
    }

    fn holder(&self, uuid: &Uuid) -> Option<claims::Holder<'_>> {
        let (table, uuid) = self.parent(uuid)?;
        let name = self.row(table, &uuid)?.str("name")?;
        Some(claims::Holder { table, name })
    }

    /// The row that holds the strong reference; the first of several.
    pub(super) fn parent(&self, uuid: &Uuid) -> Option<(Table, Uuid)> {
        self.parents.get(uuid)?.first().copied()
    }

    /// All rows that hold a strong reference to it.
    pub(super) fn parents(&self, uuid: &Uuid) -> &[(Table, Uuid)] {
        self.parents.get(uuid).map_or(&[], Vec::as_slice)
    }

    /// Memberships of the rows with that natural key.
    pub(super) fn memberships(&self, key: &RowKey) -> Vec<(RowKey, &'static str)> {
        let holders = self.find(key).filter_map(|uuid| self.holders.get(&uuid)).flatten();
        let columns = holders.filter_map(|(table, uuid)| {
            let (_, column, _) = MEMBER_COLUMNS
                .iter()
                .find(|(holder, _, element)| holder == table && *element == key.table)?;
            Some((self.key(uuid)?, *column))
        });
        columns.collect()
    }

    /// Natural keys of the rows of a table whose `external_ids` have that pair.
    pub(super) fn marked(&self, table: Table, name: &str, value: &str) -> Vec<RowKey> {
        let keys = self.by_key.range(RowKey::new(table, "")..).take_while(|(key, _)| key.table == table);
        let marked = keys.filter(|(_, uuids)| {
            uuids.iter().any(|uuid| {
                self.row(table, uuid).is_some_and(|row| row.map_get("external_ids", name) == Some(value))
            })
        });
        marked.map(|(key, _)| key.clone()).collect()
    }

    /// `element` is in `holder.column`.
    pub(super) fn has(&self, holder: (Table, &Uuid), column: &str, element: Uuid) -> bool {
        self.row(holder.0, holder.1)
            .and_then(|row| row.set(column))
            .is_some_and(|set| set.contains(&element.into()))
    }

    /// Port rows with their addresses, by name, for restoring allocations.
    pub(super) fn ports(&self) -> Vec<PortRow> {
        let first = RowKey::new(Table::LogicalSwitchPort, "");
        let ports = self.by_key.range(first..).take_while(|(key, _)| key.table == Table::LogicalSwitchPort);
        ports.filter_map(|(key, uuids)| self.port(&key.key, uuids.first()?)).collect()
    }

    pub(super) fn port(&self, name: &Arc<str>, uuid: &Uuid) -> Option<PortRow> {
        let (table, parent) = self.parent(uuid)?;
        let switch = self.row(table, &parent)?.str("name")?.into();
        // Router and localnet ports have no address of their own.
        let row = self.row(Table::LogicalSwitchPort, uuid)?;
        row.str("type").filter(|kind| kind.is_empty())?;
        let addresses = row.get("addresses")?.set_strings().map(Arc::from).collect();
        Some(PortRow { name: name.clone(), switch, addresses })
    }

    /// Compares with an index rebuilt from the same replica.
    pub(super) fn verify(&self, fresh: &Index, found: &mut Differences) {
        fn sorted<V>(map: &HashMap<Uuid, V>) -> BTreeMap<&Uuid, &V> {
            map.iter().collect()
        }
        let (kept, rebuilt) = (sorted(&self.known), sorted(&fresh.known));
        found.maps(
            "identity of row",
            kept.iter().map(|(k, v)| (*k, *v)),
            rebuilt.iter().map(|(k, v)| (*k, *v)),
        );
        found.maps("rows of key", &self.by_key, &fresh.by_key);
        for (what, kept, rebuilt) in [
            ("parents of", &self.parents, &fresh.parents),
            ("groups that hold", &self.holders, &fresh.holders),
        ] {
            let (kept, rebuilt) = (sorted(kept), sorted(rebuilt));
            found.maps(what, kept.iter().map(|(k, v)| (*k, *v)), rebuilt.iter().map(|(k, v)| (*k, *v)));
        }
        let counts = |index: &Index| -> BTreeMap<Table, usize> {
            index
                .unclaimed
                .iter()
                .filter(|(_, count)| **count > 0)
                .map(|(table, count)| (*table, *count))
                .collect()
        };
        found.same(|| "unclaimed rows".into(), &counts(self), &counts(fresh));
    }

    /// The number of unclaimed rows in each known table.
    pub(super) fn unclaimed(&self) -> &BTreeMap<Table, usize> {
        &self.unclaimed
    }
}

/// Keeps a reverse index of references.
fn relate(
    index: &mut HashMap<Uuid, Vec<(Table, Uuid)>>,
    holder: (Table, Uuid),
    removed: &[Uuid],
    added: &[Uuid],
) {
    for uuid in removed {
        if let Some(holders) = index.get_mut(uuid) {
            holders.retain(|other| *other != holder);
            if holders.is_empty() {
                index.remove(uuid);
            }
        }
    }
    for uuid in added {
        let holders = index.entry(*uuid).or_default();
        if let Err(place) = holders.binary_search(&holder) {
            holders.reserve_exact(1);
            holders.insert(place, holder);
        }
    }
}

/// Whether only the row's children or elements changed, which are compared separately. This is the case for a
/// switch whenever a pod is added.
fn only_links(table: Table, change: &RowChange, entries: Option<&str>) -> bool {
    let (Some(old), Some(new)) = (&change.old, &change.new) else { return false };
    let link = |name: &str| {
        let links = PARENT_COLUMNS.iter().chain(&MEMBER_COLUMNS);
        entries == Some(name)
            || links.into_iter().any(|(holder, column, _)| *holder == table && *column == name)
    };
    let count = old.columns().count();
    count == new.columns().count()
        && old
            .columns()
            .zip(new.columns())
            .all(|((name, before), (other, after))| name == other && (link(name) || before == after))
}

fn name_of(row: Option<&Arc<Row>>) -> Option<&str> {
    row.and_then(|row| row.str("name"))
}

fn references(set: &AtomSet) -> impl Iterator<Item = Uuid> + '_ {
    set.iter().filter_map(ovsdb::Atom::as_uuid)
}

/// References that a change removed from and added to a column.
fn difference(change: &RowChange, column: &str) -> (Vec<Uuid>, Vec<Uuid>) {
    let empty = AtomSet::new();
    let of = |row: &Option<Arc<Row>>| row.as_ref().and_then(|row| row.set(column)).cloned();
    let (old, new) = (of(&change.old), of(&change.new));
    let (removed, added) = old.as_ref().unwrap_or(&empty).delta(new.as_ref().unwrap_or(&empty));
    let uuids = |atoms: Vec<ovsdb::Atom>| atoms.iter().filter_map(ovsdb::Atom::as_uuid).collect();
    (uuids(removed), uuids(added))
}
