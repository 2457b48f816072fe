//! The commit stage: reconciles the northbound database with the desired state, for the rows that changed.
//!
//! It takes changed rows and memberships, replica updates, replies and time. It produces fenced transactions
//! and reports the units whose rows started or stopped matching. It is level-triggered: rows are compared
//! with the live replica, so a restart, a lost reply and a manual edit are the same case. At most one wave of
//! transactions is in flight. Changes accumulate meanwhile, and while API writes are backed up, so batches
//! grow with load.
//!
//! A transaction holds about 100 rows, and a wave at most 2,000 operations. New ports go before bulk repairs. Shared
//! sets and maps are changed by `mutate`, one key at a time. `Copp` and `Sample` rows follow from other rows, and
//! have sessions of their own behind the same fence.
//!
//! Weir chooses row UUIDs, so that a transaction can refer to a row whose insert is still in flight. A recreated row
//! gets a new one: northd copies a load balancer's UUID to the southbound database, and reusing it can lose the
//! Service.

mod build;
pub(crate) mod claims;
mod compare;
mod datapaths;
mod diff;
mod entries;
mod epoch;
mod flights;
mod index;
mod inspect;
mod leadership;
mod northd;
mod pending;
mod plan;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ovsdb::{Replica, RowChange, Schema, Uuid};

use crate::model::compiled::{Facts, Keep, MemberFact, RowKey, Table};
use crate::model::config::Config;
use crate::model::io::Output;
use crate::model::projected::UnitKey;
use crate::reconcile::desired::{Desired, Touched};

use crate::model::compiled::MEMBER_COLUMNS;
use datapaths::NewDatapaths;
pub(crate) use entries::changed_in;
use epoch::Epoch;
pub use epoch::{EPOCH_KEY, fence};
use index::{Effects, Index};
use northd::{Northd, global_key};
use pending::{Group, Item, Pending, Phase};

/// First and longest back-off after a failure, milliseconds.
const BACK_OFF_MS: (u64, u64) = (500, 60_000);
/// How often an acknowledged group whose rows still differ is resent before it counts as failing. The desired
/// state may simply have changed meanwhile.
const UNCONVERGED: u32 = 3;
/// While API writes are backed up, a wave waits this long after the one before, or until this many groups
/// differ. Their results would only queue behind those writes, and every transaction costs the database and
/// northd time in proportion to the size of the switch.
const GATHER_MS: u64 = 100;
const GATHER_GROUPS: usize = 100;

/// A group after a failure.
struct BackOff {
    until_ms: u64,
    failures: u32,
    error: String,
}

impl BackOff {
    /// The back-off after this many consecutive failures.
    fn after(failures: u32, now_ms: u64, error: String) -> Self {
        let delay = BACK_OFF_MS.0.saturating_mul(1 << failures.min(8).saturating_sub(1)).min(BACK_OFF_MS.1);
        Self { until_ms: now_ms + delay, failures, error }
    }
}

/// Groups that wait for a row.
#[derive(Default)]
struct Blocked {
    groups: BTreeSet<Group>,
    /// Stale groups are pruned when there are more than this.
    checked: usize,
}

/// A transaction in flight.
struct InFlight {
    groups: Vec<Group>,
    /// Transactions of the same wave that insert rows to which this one refers.
    after: BTreeSet<u64>,
    /// It writes none of its groups' rows, only the barrier that they wait for.
    barrier: bool,
}

/// Numbers since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    /// Transactions sent, epoch tokens included.
    pub transactions: u64,
    /// Operations in them, fences not counted.
    pub operations: u64,
    /// Transactions that the server rejected.
    pub failures: u64,
    /// Transactions whose outcome was lost with the connection.
    pub lost: u64,
    /// Groups that had to be sent again although they were acknowledged.
    pub unconverged: u64,
}

/// The stage.
#[derive(Default)]
pub(crate) struct Commit {
    index: Index,
    schema: Option<Arc<Schema>>,
    connected: bool,
    /// The desired state is complete; rows are compared from now on.
    live: bool,
    /// Everything is being compared for the first time.
    starting: bool,
    epoch: Epoch,
    northd: Northd,
    datapaths: NewDatapaths,
    pending: Pending,
    strays: BTreeMap<RowKey, BTreeSet<Uuid>>,
    blocked_on: BTreeMap<RowKey, Blocked>,
    back_offs: BTreeMap<Group, BackOff>,
    due: BTreeSet<(u64, Group)>,
    unconverged: BTreeMap<Group, u32>,
    flights: BTreeMap<u64, InFlight>,
    failed: BTreeSet<u64>,
    /// Groups of failed transactions, to be retried separately.
    isolate: VecDeque<Vec<Group>>,
    tag: u64,
    /// Whether API writes are backed up.
    gather: bool,
    /// When the last wave was sent.
    wave_at_ms: u64,
    incarnations: u64,
    /// The retry time and error after the database rejected the epoch token.
    token_refused: Option<BackOff>,
    notify: BTreeSet<UnitKey>,
    counters: Counters,
    fenced: bool,
}

impl Commit {
    /// The database is connected and loaded. Returns port rows whose presence may
    /// have changed.
    pub(crate) fn loaded(
        &mut self,
        config: &Config,
        desired: &Desired,
        replica: Replica,
        changes: &[RowChange],
        schema: Arc<Schema>,
    ) -> BTreeSet<RowKey> {
        // A different server version may have columns that could not be compared before.
        let other = self.schema.as_ref().is_some_and(|old| *old != schema);
        self.schema = Some(schema);
        self.connected = true;
        // The new connection may lead to another server, so retry at once.
        self.token_refused = None;
        let keys = self.changed(config, desired, replica, changes);
        if other && self.live {
            for key in desired.keys() {
                self.touch_row(desired, key);
            }
        }
        self.resolve_epoch();
        keys
    }

    /// Applies a database update and returns the affected natural keys.
    pub(crate) fn changed(
        &mut self,
        config: &Config,
        desired: &Desired,
        replica: Replica,
        changes: &[RowChange],
    ) -> BTreeSet<RowKey> {
        let effects = self.index.apply(config, replica, changes);
        self.northd.observe(changes);
        if effects.globals {
            self.watch_epoch();
        }
        if self.live {
            self.absorb(desired, &effects);
        }
        effects.rows
    }

    /// Compares everything once the desired state is complete. Before that, every row would appear unwanted.
    pub(crate) fn start(&mut self, desired: &Desired) {
        (self.live, self.starting) = (true, true);
        for key in desired.keys() {
            self.touch_entries(desired, key);
            self.touch_row(desired, key);
        }
        let unstated: Vec<RowKey> = self.index.keys().filter(|key| !desired.states(key)).cloned().collect();
        for key in &unstated {
            self.touch_row(desired, key);
        }
        for member in desired.members() {
            self.touch_member(desired, member);
        }
        for member in self.index.members() {
            if desired.member_owners(&member).is_empty() {
                self.touch_member(desired, member);
            }
        }
        self.starting = false;
    }

    fn absorb(&mut self, desired: &Desired, effects: &Effects) {
        for (row, key) in &effects.entries {
            self.touch_entry(desired, row, key, None);
        }
        for key in &effects.rows {
            self.touch_entries(desired, key);
            self.touch_row(desired, key);
            self.touch_memberships(desired, key);
            if self.index.find(key).next().is_some() {
                self.unblock(key);
            }
        }
        for (row, column, element) in &effects.members {
            self.touch_member(desired, MemberFact { row: row.clone(), column, element: element.clone() });
        }
    }

    fn unblock(&mut self, key: &RowKey) {
        for group in self.blocked_on.remove(key).into_iter().flat_map(|blocked| blocked.groups) {
            if self.pending.phase(&group) == Some(Phase::Blocked) {
                self.pending.set_ready(&group);
            }
        }
    }

    /// Units changed their facts.
    pub(crate) fn touch(&mut self, desired: &Desired, unit: &UnitKey, touched: &Touched) {
        if !self.live {
            return;
        }
        for key in &touched.rows {
            self.touch_row(desired, key);
            self.touch_governed(desired, key);
            self.touch_entries(desired, key);
            // A row's owner decides which of its members and memberships may be removed.
            self.touch_memberships(desired, key);
            for member in self.index.members_of(key) {
                self.touch_member(desired, member);
            }
        }
        for member in &touched.members {
            self.touch_member(desired, member.clone());
        }
        for (row, key) in &touched.entries {
            self.touch_entry(desired, row, key, Some(unit));
        }
        for keep in &touched.keeps {
            self.touch_kept(desired, keep);
        }
        // New facts are tried without waiting for the back-off.
        let group = Group::Unit(unit.clone());
        if (!touched.rows.is_empty() || !touched.members.is_empty() || !touched.entries.is_empty())
            && self.pending.phase(&group) == Some(Phase::BackOff)
        {
            self.pending.set_ready(&group);
        }
        self.unconverged.remove(&group);
    }

    /// Compares the rows covered by a keep that was added or removed.
    pub(crate) fn touch_kept(&mut self, desired: &Desired, keep: &Keep) {
        if !self.live {
            return;
        }
        let keys = match keep {
            Keep::Row(key) => vec![key.clone()],
            // It also covers the subnet's ports in the egress groups.
            Keep::Marked(Table::PortGroup, "subnet", subnet) => {
                let ports = self.index.marked(Table::LogicalSwitchPort, "ls", subnet);
                [self.index.marked(Table::PortGroup, "subnet", subnet), ports].concat()
            }
            Keep::Marked(table, name, value) => self.index.marked(*table, name, value),
            Keep::Entry(table, key) => {
                for row in self.index.with_prefix(*table, "") {
                    self.touch_entry(desired, &row, key, None);
                }
                return;
            }
        };
        for key in keys {
            self.touch_row(desired, &key);
            self.touch_memberships(desired, &key);
        }
    }

    /// Compares the actual and desired memberships of a row.
    fn touch_memberships(&mut self, desired: &Desired, key: &RowKey) {
        let wanted = desired.groups_of(key).cloned();
        let groups: BTreeSet<_> = wanted.chain(self.index.memberships(key)).collect();
        for (row, column) in groups {
            self.touch_member(desired, MemberFact { row, column, element: key.clone() });
        }
    }

    fn kept(&self, desired: &Desired, key: &RowKey, uuid: &Uuid) -> bool {
        let ids = self.index.row(key.table, uuid).and_then(|row| row.get("external_ids"));
        desired.kept(key, ids.into_iter().flat_map(ovsdb::Value::map_strings))
    }

    /// Whether all of a unit's rows are in the replica, with no change pending.
    pub(crate) fn committed(&self, unit: &UnitKey, facts: &Facts) -> bool {
        if self.pending.is_empty() {
            return true;
        }
        let group = Group::Unit(unit.clone());
        self.pending.phase(&group).is_none()
            && facts.rows.iter().all(|fact| !self.pending.has(&Item::Row(fact.row.clone())))
            && facts.members.iter().all(|member| !self.pending.has(&Item::Member(member.clone())))
            && facts.entries.iter().all(|e| !self.pending.has(&Item::Entry(e.row.clone(), e.key.clone())))
    }

    /// Units whose state may have changed since the last call.
    pub(crate) fn take_notified(&mut self) -> BTreeSet<UnitKey> {
        std::mem::take(&mut self.notify)
    }

    /// Returns the transactions to send, and whether the fence rejected a write since the last call. Only the
    /// epoch token is written before [`Commit::start`].
    pub(crate) fn outputs(&mut self, now_ms: u64, desired: &Desired) -> Vec<Output> {
        let mut outputs = Vec::new();
        if std::mem::take(&mut self.fenced) {
            outputs.push(Output::Fenced);
        }
        while let Some((until, group)) = self.due.first().filter(|(until, _)| *until <= now_ms).cloned() {
            self.due.remove(&(until, group.clone()));
            if self.pending.phase(&group) == Some(Phase::BackOff) {
                self.pending.set_ready(&group);
            }
        }
        self.release_datapaths(now_ms);
        if self.northd.resumes(now_ms) {
            self.unblock(&global_key());
        }
        if !self.connected {
            return outputs;
        }
        match self.epoch.clone() {
            Epoch::Elected(token) if self.token_refused.as_ref().is_none_or(|b| b.until_ms <= now_ms) => {
                let fresh = self.fresh_uuid(&global_key());
                let row = self.global().cloned();
                let replaced = epoch::token(row.as_ref()).map(Arc::from);
                let operations = epoch::take_over(row.as_ref(), &token, fresh);
                self.tag += 1;
                self.counters.transactions += 1;
                self.epoch = Epoch::Writing(self.tag, token, replaced);
                outputs.push(Output::Transact { tag: self.tag, operations });
            }
            Epoch::Held(token) if self.can_send() && self.gather_until().is_none_or(|at| at <= now_ms) => {
                outputs.extend(self.plan_wave(now_ms, desired, &token));
                if !self.flights.is_empty() {
                    self.wave_at_ms = now_ms;
                }
            }
            _ => {}
        }
        outputs
    }

    /// Sets whether API writes are backed up.
    pub(crate) fn set_gather(&mut self, gather: bool) {
        self.gather = gather;
    }

    /// Whether transactions are in flight.
    pub(crate) fn is_busy(&self) -> bool {
        !self.flights.is_empty()
    }

    fn can_send(&self) -> bool {
        self.live && self.flights.is_empty()
    }

    /// Until when ready groups wait for more, if they do.
    fn gather_until(&self) -> Option<u64> {
        let few = self.pending.len().0 < GATHER_GROUPS && self.pending.next_ready((0, 0)).is_some();
        (self.gather && few).then_some(self.wave_at_ms + GATHER_MS)
    }

    /// When [`Commit::outputs`] should be called next.
    pub(crate) fn wake_at(&self) -> Option<u64> {
        let send = match self.epoch {
            // Nothing can be sent without a connection, so do not wake up.
            _ if !self.connected => None,
            Epoch::Elected(_) => self.token_refused.as_ref().map(|b| b.until_ms),
            Epoch::Held(_) if self.can_send() => self.gather_until(),
            _ => None,
        };
        let retry = self.due.first().map(|(until, _)| *until);
        [retry, send, self.northd.wake_at(), self.datapaths.wake_at()].into_iter().flatten().min()
    }

    /// A UUID that was never used: v5 of the row's identity, the epoch and a counter. A deleted row must not
    /// return under its old UUID, because northd loses such load balancers.
    fn fresh_uuid(&mut self, key: &RowKey) -> Uuid {
        self.incarnations += 1;
        let epoch = match &self.epoch {
            Epoch::Held(token) | Epoch::Elected(token) | Epoch::Writing(_, token, _) => &**token,
            Epoch::Follower | Epoch::Fenced => "",
        };
        let name = format!("{}|{}|{epoch}|{}", key.table.name(), key.key, self.incarnations);
        Uuid::new_v5(&Uuid::NAMESPACE_OID, name.as_bytes())
    }
}
