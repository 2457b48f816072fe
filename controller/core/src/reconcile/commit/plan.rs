//! Turns pending groups into a wave of transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ovsdb::{Operation, Schema, Uuid, Value};

use super::MEMBER_COLUMNS;
use super::build::Builder;
use super::diff;
use super::index::child_column;
use super::northd::{Change, detach_balancers, global_key, has_balancers};
use super::pending::{Group, Item, Phase};
use super::{Commit, InFlight, epoch};
use crate::model::compiled::{Column, MemberFact, RowFact, RowKey, Table};
use crate::model::io::Output;
use crate::reconcile::desired::Desired;

/// Rows per transaction: enough to amortize the fixed costs of northd and the server, and few enough to keep
/// latency low.
const ROWS_PER_TRANSACTION: usize = 100;
/// Operations per wave (rows, where one operation changes many), and the share that bulk repair may use. A
/// new pod waits for at most one wave.
const WAVE: usize = 2000;
const BULK_OF_WAVE: usize = 600;
/// Stale groups are pruned when more than this many wait for one row.
const FORGET_BLOCKED: usize = 1024;
/// Transactions of isolated groups per wave.
const ISOLATED_PER_WAVE: usize = 20;

#[derive(Default)]
struct Draft {
    builder: Builder,
    groups: Vec<Group>,
    rows: usize,
    class: u8,
    after: BTreeSet<usize>,
}

impl Draft {
    fn size(&self) -> usize {
        self.rows.max(self.builder.operations_len())
    }
}

struct Planner<'a> {
    commit: &'a mut Commit,
    desired: &'a Desired,
    schema: Arc<Schema>,
    drafts: Vec<Draft>,
    current: Draft,
    /// Rows that this wave inserts, and by which draft.
    placed: BTreeMap<RowKey, (Uuid, usize)>,
    /// Rows that the current transaction will insert. Groups that need each other's rows are sent together,
    /// so a row may be referenced before its insert is built.
    reserved: BTreeMap<RowKey, Uuid>,
    done: BTreeSet<Group>,
    members: BTreeSet<MemberFact>,
    size: usize,
    /// Groups for which there was nothing to write.
    idle: Vec<Group>,
    /// Groups that wait for northd.
    held: BTreeSet<Group>,
    /// Routers of those groups that lose their load balancers with the barrier.
    detached: BTreeSet<Uuid>,
    now_ms: u64,
    /// The last closure ended at a new switch or router that must wait.
    gathering: bool,
    /// The number of switches and routers that this wave inserts.
    new_datapaths: usize,
}

impl Commit {
    /// Builds transactions from the ready groups.
    pub(super) fn plan_wave(&mut self, now_ms: u64, desired: &Desired, token: &str) -> Vec<Output> {
        let Some(schema) = self.schema.clone() else { return Vec::new() };
        let Some(global) = self.global().cloned() else { return Vec::new() };
        self.northd.refresh(&global);
        let isolated: Vec<Vec<Group>> = {
            let count = self.isolate.len().min(ISOLATED_PER_WAVE);
            self.isolate.drain(..count).collect()
        };
        let mut planner = Planner {
            commit: self,
            desired,
            schema,
            drafts: Vec::new(),
            current: Draft::default(),
            placed: BTreeMap::new(),
            reserved: BTreeMap::new(),
            done: BTreeSet::new(),
            members: BTreeSet::new(),
            size: 0,
            idle: Vec::new(),
            held: BTreeSet::new(),
            detached: BTreeSet::new(),
            now_ms,
            gathering: false,
            new_datapaths: 0,
        };
        for groups in isolated {
            for group in groups {
                planner.group(&group);
            }
            planner.cut();
        }
        planner.queue();
        planner.cut();
        let Planner { drafts, idle, held, detached, .. } = planner;
        self.datapaths.planned(now_ms);
        // Their difference vanished without a change to their own rows. Compare them again, or they would
        // stay pending forever.
        for group in &idle {
            self.compare_again(desired, group);
        }
        let first = self.tag + 1;
        let mut outputs = Vec::new();
        for draft in drafts {
            let after = draft.after.iter().map(|place| first + *place as u64).collect();
            let flight = InFlight { groups: draft.groups, after, barrier: false };
            outputs.push(self.send(flight, draft.builder.finish(), token));
        }
        if !held.is_empty()
            && let Some(increment) = self.northd.start_barrier(now_ms, &global)
        {
            let flight = InFlight { groups: Vec::from_iter(held), after: BTreeSet::new(), barrier: true };
            let operations = detached.into_iter().map(detach_balancers).chain([increment]).collect();
            outputs.push(self.send(flight, operations, token));
        }
        outputs
    }

    fn send(&mut self, flight: InFlight, mut operations: Vec<Operation>, token: &str) -> Output {
        self.tag += 1;
        for group in &flight.groups {
            self.pending.set_phase(group, Phase::InFlight);
        }
        self.counters.transactions += 1;
        self.counters.operations += operations.len() as u64;
        operations.insert(0, epoch::fence(token));
        self.flights.insert(self.tag, flight);
        Output::Transact { tag: self.tag, operations }
    }
}

impl Planner<'_> {
    fn queue(&mut self) {
        let mut place = (0, 0);
        let mut bulk = 0;
        while let Some((next, group)) = self.commit.pending.next_ready(place) {
            place = next;
            let used = self.size + self.current.size();
            if used >= WAVE {
                return;
            }
            if next.0 > 0 {
                if self.current.class == 0 {
                    self.cut();
                    self.current.class = 1;
                    bulk = self.size;
                }
                if used.saturating_sub(bulk) >= BULK_OF_WAVE {
                    return;
                }
            }
            self.with_companions(group);
            if self.current.rows >= ROWS_PER_TRANSACTION {
                self.cut();
            }
        }
    }

    /// Adds a group and those that should take effect atomically with it. After a failure, groups are retried
    /// without companions to isolate the one that fails.
    fn with_companions(&mut self, group: Group) {
        let mut next = self.current.groups.len();
        self.group(&group);
        while let Some(added) = self.current.groups.get(next) {
            next += 1;
            for companion in self.companions(added) {
                self.group(&companion);
            }
        }
    }

    /// A unit is sent with the shared units that it needs. A policy's ACLs are sent with the ports that join
    /// or leave its port group, so no pod gets the old rules under the new selector.
    fn companions(&self, group: &Group) -> BTreeSet<Group> {
        let Commit { pending, index, .. } = &*self.commit;
        let policy_of = |row: &RowKey| self.desired.owner(row).filter(|unit| unit.is_policy());
        let needs = group.unit().into_iter().flat_map(|unit| self.desired.needs(unit));
        let mut companions: BTreeSet<Group> = needs.map(Group::Unit).collect();
        let mut parents = BTreeSet::new();
        for item in pending.items(group) {
            match item {
                Item::Member(member) => companions.extend(policy_of(&member.row).cloned().map(Group::Unit)),
                Item::Row(key) if key.table == Table::Acl => {
                    parents.extend(self.desired.row(&key).and_then(|acl| Some(acl.parent.clone()?.0)))
                }
                Item::Stray(Table::Acl, uuid) => {
                    parents.extend(index.parent(&uuid).and_then(|(_, parent)| index.key(&parent)))
                }
                _ => {}
            }
        }
        for port_group in parents.iter().filter(|row| policy_of(row).is_some()) {
            companions.extend(pending.changing_members(port_group).cloned());
        }
        companions
    }

    /// Ends the current transaction.
    fn cut(&mut self) {
        let class = self.current.class;
        let draft = std::mem::replace(&mut self.current, Draft { class, ..Draft::default() });
        if !draft.builder.is_empty() {
            self.size += draft.size();
            self.drafts.push(draft);
        } else {
            self.idle.extend(draft.groups);
        }
    }

    /// Adds a group and the groups that insert rows it refers to, all in one transaction, which allows
    /// circular references. A group that cannot be sent yet is blocked on the missing row.
    fn group(&mut self, group: &Group) {
        if self.done.contains(group) || !self.sendable(group) {
            return;
        }
        let mut together = Vec::new();
        if let Err(lacking) = self.closure(group, &mut BTreeSet::new(), &mut together) {
            let gathering = std::mem::take(&mut self.gathering);
            for (group, key) in lacking {
                self.commit.datapaths.waiting.extend(gathering.then(|| group.clone()));
                self.block(&group, key);
            }
            return;
        }
        for group in &together {
            let items = self.commit.pending.items(group);
            self.new_datapaths += self.commit.new_datapaths(&items);
            for item in items {
                if let Item::Row(key) = item
                    && let Some(fact) = self.desired.row(&key)
                    && self.commit.choose(&fact).is_none()
                {
                    let uuid = self.commit.fresh_uuid(&key);
                    self.reserved.insert(key, uuid);
                }
            }
        }
        for group in together {
            self.done.insert(group.clone());
            self.current.groups.push(group.clone());
            for item in self.commit.pending.items(&group) {
                match item {
                    Item::Row(key) => self.row(&key),
                    Item::Member(member) => self.member(member),
                    // A new row comes with all its entries.
                    Item::Entry(row, _)
                        if self.placed.contains_key(&row) || self.reserved.contains_key(&row) => {}
                    Item::Entry(row, key) => self.entry(&row, &key),
                    Item::Stray(table, uuid) => self.stray(table, uuid),
                }
            }
        }
        self.reserved.clear();
    }

    fn sendable(&self, group: &Group) -> bool {
        matches!(self.commit.pending.phase(group), Some(Phase::Ready(..) | Phase::Blocked))
    }

    /// The groups that must be sent together, dependencies first. If a row is missing, `Err` lists the groups
    /// on the path to it, each with the row that it needs.
    fn closure(
        &mut self,
        group: &Group,
        seen: &mut BTreeSet<Group>,
        together: &mut Vec<Group>,
    ) -> Result<(), Vec<(Group, RowKey)>> {
        seen.insert(group.clone());
        let items = self.commit.pending.items(group);
        let new_datapaths = self.commit.new_datapaths(&items);
        if new_datapaths > 0 && self.commit.gathers_datapath(self.now_ms) {
            self.gathering = true;
            return Err(vec![(group.clone(), global_key())]);
        }
        if self.waits_for_balancers(&items) || self.waits_for_northd(&items) {
            self.held.insert(group.clone());
            return Err(vec![(group.clone(), global_key())]);
        }
        for key in self.needs(&items) {
            if self.lookup(&key).is_some() {
                continue;
            }
            let maker = self.commit.pending.group_of(&Item::Row(key.clone())).cloned();
            let Some(maker) = maker.filter(|maker| seen.contains(maker) || self.sendable(maker)) else {
                return Err(vec![(group.clone(), key)]);
            };
            // An earlier transaction of this wave already inserts this group's rows.
            if self.done.contains(&maker) {
                return Err(vec![(group.clone(), key)]);
            }
            if !seen.contains(&maker)
                && let Err(mut lacking) = self.closure(&maker, seen, together)
            {
                lacking.push((group.clone(), key));
                return Err(lacking);
            }
        }

        if new_datapaths > 0 {
            let planned = self.new_datapaths + self.datapaths_of(together) + new_datapaths;
            if let Some(error) = self.commit.datapath_refusal(planned) {
                self.commit.back_off(self.now_ms, group, error);
                return Err(Vec::new());
            }
        }
        together.push(group.clone());
        Ok(())
    }

    fn datapaths_of(&self, groups: &[Group]) -> usize {
        groups.iter().map(|group| self.commit.new_datapaths(&self.commit.pending.items(group))).sum()
    }

    fn waits_for_balancers(&mut self, items: &[Item]) -> bool {
        let mut waits = false;
        for item in items {
            if let Item::Stray(Table::LogicalRouter, uuid) = item
                && let Some(router) = self.commit.index.row(Table::LogicalRouter, uuid)
                && self.commit.northd.holds_router(router)
            {
                waits = true;
                self.detached.extend(has_balancers(router).then_some(*uuid));
            }
        }
        waits
    }

    fn waits_for_northd(&mut self, items: &[Item]) -> bool {
        let commit = &mut *self.commit;
        commit.northd.is_affected()
            && items.iter().any(|item| {
                let change = match item {
                    Item::Row(key) if !commit.present(key) => Change::creation(key.table, &key.key),
                    Item::Stray(table, uuid) => {
                        commit.index.key(uuid).and_then(|key| Change::deletion(*table, &key.key))
                    }
                    _ => None,
                };
                change.is_some_and(|change| commit.northd.holds(change))
            })
    }

    fn block(&mut self, group: &Group, key: RowKey) {
        self.commit.pending.set_phase(group, Phase::Blocked);
        let Commit { blocked_on, pending, .. } = &mut *self.commit;
        let blocked = blocked_on.entry(key).or_default();
        blocked.groups.insert(group.clone());
        if blocked.groups.len() > blocked.checked.max(FORGET_BLOCKED) {
            blocked.groups.retain(|group| pending.phase(group) == Some(Phase::Blocked));
            // Prune again only when the number has doubled.
            blocked.checked = 2 * blocked.groups.len();
        }
    }

    /// Rows outside of the group that must exist before it can be sent.
    fn needs(&self, items: &[Item]) -> BTreeSet<RowKey> {
        let mut needs = BTreeSet::new();
        let mut own = BTreeSet::new();
        for item in items {
            match item {
                Item::Row(key) => {
                    own.insert(key.clone());
                    if let Some(fact) = self.desired.row(key) {
                        needs.extend(fact.parent.iter().map(|(parent, _)| parent.clone()));
                        needs.extend(fact.columns.values().flat_map(|column| match column {
                            Column::Refs(rows) => rows.clone(),
                            _ => BTreeSet::new(),
                        }));
                    }
                }
                Item::Member(member) if !self.desired.member_owners(member).is_empty() => {
                    needs.insert(member.row.clone());
                    needs.insert(member.element.clone());
                }
                Item::Entry(row, _) => {
                    needs.insert(row.clone());
                }
                Item::Member(_) | Item::Stray(..) => {}
            }
        }
        needs.retain(|key| !own.contains(key));
        needs
    }

    /// UUID of a row, whether it exists or is about to.
    fn lookup(&mut self, key: &RowKey) -> Option<Uuid> {
        if let Some((uuid, draft)) = self.placed.get(key) {
            if *draft != self.drafts.len() {
                self.current.after.insert(*draft);
            }
            return Some(*uuid);
        }
        let existing = match self.desired.row(key) {
            Some(fact) => self.commit.choose(&fact),
            None => self.commit.index.find(key).next(),
        };
        existing.or_else(|| self.reserved.get(key).copied())
    }

    fn row(&mut self, key: &RowKey) {
        let desired = self.desired;
        let Some(fact) = desired.row(key) else { return };
        self.current.rows += 1;
        match self.commit.choose(&fact) {
            Some(uuid) => self.repair(&fact, uuid),
            None => self.insert(&fact),
        }
    }

    fn repair(&mut self, fact: &RowFact, uuid: Uuid) {
        let table = fact.row.table;
        let Some(row) = self.commit.index.row(table, &uuid).cloned() else { return };
        let schema = self.schema.clone();
        let changes = diff::columns(&schema, fact, &row, &mut |key| self.lookup(key));
        for (column, change) in changes {
            self.current.builder.change(table, uuid, column, change);
        }
        let Some((parent, column)) = &fact.parent else { return };
        let Some(wanted) = self.lookup(parent) else { return };
        let parents = self.commit.index.parents(&uuid).to_vec();
        if !parents.contains(&(parent.table, wanted)) {
            self.current.builder.refer(parent.table, wanted, column, uuid);
        }
        for (other, holder) in parents.into_iter().filter(|p| *p != (parent.table, wanted)) {
            if let Some(column) = child_column(other, table) {
                self.current.builder.drop_reference(other, holder, column, uuid);
            }
        }
    }

    fn insert(&mut self, fact: &RowFact) {
        let key = &fact.row;
        let uuid = self.reserved.get(key).copied().unwrap_or_else(|| self.commit.fresh_uuid(key));
        let schema = self.schema.clone();
        let mut columns = diff::initial(&schema, fact, &mut |key| self.lookup(key));
        // Insert a shared set with its existing members instead of one mutation per member.
        for (_, column, _) in MEMBER_COLUMNS.iter().filter(|(holder, ..)| *holder == key.table) {
            let mut elements = Vec::new();
            for element in self.desired.elements(key, column) {
                if let Some(uuid) = self.lookup(element) {
                    elements.push(uuid);
                    let element = element.clone();
                    self.members.insert(MemberFact { row: key.clone(), column, element });
                }
            }
            if !elements.is_empty() {
                columns.insert(column, Value::uuids(elements));
            }
        }
        self.current.builder.insert(key.table, uuid, columns);
        self.placed.insert(key.clone(), (uuid, self.drafts.len()));
        for entry in self.desired.entries().keys(key) {
            self.entry(key, entry);
        }
        if let Some((parent, column)) = &fact.parent
            && let Some(holder) = self.lookup(parent)
        {
            self.current.builder.refer(parent.table, holder, column, uuid);
        }
        // Add every weak reference to the row, whichever unit wants it.
        for (row, column) in self.desired.groups_of(key) {
            let member = MemberFact { row: row.clone(), column, element: key.clone() };
            if self.lookup(row).is_some() {
                self.member(member);
            }
        }
    }

    fn member(&mut self, member: MemberFact) {
        if self.members.contains(&member) {
            return;
        }
        let (Some(holder), Some(element)) = (self.lookup(&member.row), self.lookup(&member.element)) else {
            return;
        };
        self.current.rows += 1;
        let table = member.row.table;
        let present = self.commit.index.has((table, &holder), member.column, element);
        let wanted = !self.desired.member_owners(&member).is_empty();
        if wanted && !present {
            self.current.builder.refer(table, holder, member.column, element);
        } else if present && !wanted {
            self.current.builder.drop_reference(table, holder, member.column, element);
        }
        self.members.insert(member);
    }

    fn entry(&mut self, row: &RowKey, key: &Arc<str>) {
        if let Some(change) = self.commit.entry_change(self.desired, row, key)
            && let Some((uuid, column)) = self.lookup(row).zip(row.entry_column())
        {
            self.current.rows += 1;
            self.current.builder.change(row.table, uuid, column, change);
        }
    }

    fn stray(&mut self, table: Table, uuid: Uuid) {
        self.current.rows += 1;
        self.end_sessions(table, uuid);
        let parents = self.commit.index.parents(&uuid).to_vec();
        if parents.is_empty() && self.commit.index.row(table, &uuid).is_some() {
            self.current.builder.delete(table, uuid);
        }
        for (holder, parent) in parents {
            if let Some(column) = child_column(holder, table) {
                self.current.builder.drop_reference(holder, parent, column, uuid);
            }
        }
    }

    /// Deletes the BFD sessions of the router ports that are deleted with a row.
    fn end_sessions(&mut self, table: Table, uuid: Uuid) {
        let index = &self.commit.index;
        let ports: Vec<Uuid> = match table {
            Table::LogicalRouterPort => vec![uuid],
            Table::LogicalRouter => {
                let row = index.row(table, &uuid);
                row.and_then(|row| row.get("ports")).into_iter().flat_map(Value::set_uuids).collect()
            }
            _ => return,
        };
        let rows = ports.iter().filter_map(|port| index.row(Table::LogicalRouterPort, port));
        let names: Vec<String> = rows.filter_map(|row| row.str("name")).map(str::to_owned).collect();
        for name in names {
            if !self.desired.states(&RowKey::new(Table::LogicalRouterPort, &*name)) {
                self.current.builder.end_sessions(&name);
            }
        }
    }
}
