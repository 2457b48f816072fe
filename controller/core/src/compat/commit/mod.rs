//! The released form of the stage that writes the northbound database.

pub mod claims;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use crds::net::DualIps;
use ovsdb::{OperationResult, Replica, RowChange, Schema, TransactError};

use super::desired::{Desired, Touched};
use super::facts::{Facts, Keep, RowKey, Table};
pub use super::facts::{MEMBER_COLUMNS, PARENT_COLUMNS};
use super::mirror::{Mirror, released};
use crate::model::io::{Config, Output};
use crate::model::verify::Differences;
use crate::model::view::UnitKey;
use crate::reconcile::commit as own;
pub use crate::reconcile::commit::{Counters, EPOCH_KEY, fence};
use crate::world::PortRow;

/// Compares the desired rows with the database, and plans transactions.
#[derive(Default)]
pub struct Commit {
    own: own::Commit,
    /// The released form of what callers borrow, computed on demand after a change.
    borrowed: OnceLock<BTreeMap<Table, usize>>,
}

impl Commit {
    /// The connection was lost, so the outcome of transactions in flight is unknown until the next load.
    pub fn lost(&mut self) {
        self.own_mut().lost();
    }

    /// Handles the reply to a transaction. Its updates are already in the replica.
    pub fn reply(&mut self, now_ms: u64, tag: u64, result: Result<Vec<OperationResult>, TransactError>) {
        self.own_mut().reply(now_ms, tag, result);
    }

    /// The error that keeps a unit's rows from being written.
    pub fn error(&self, unit: &UnitKey) -> Option<&str> {
        self.own.error(&unit.own())
    }

    /// Numbers since the start.
    pub fn counters(&self) -> &Counters {
        self.own.counters()
    }

    /// Open groups and items, transactions in flight, groups in back-off.
    pub fn backlog(&self) -> (usize, usize, usize, usize) {
        self.own.backlog()
    }

    /// The number of unclaimed rows in each known table.
    pub fn unclaimed(&self) -> &BTreeMap<Table, usize> {
        let counts = self.own.unclaimed().iter();
        self.borrowed.get_or_init(|| {
            counts.filter_map(|(table, count)| Some((Table::released(table)?, *count))).collect()
        })
    }

    /// Port rows, for restoring allocations.
    pub fn ports(&self) -> Vec<PortRow> {
        self.own.ports()
    }

    /// MAC address of a router port, and its own addresses.
    pub fn router_port(&self, key: &RowKey) -> Option<(&str, DualIps)> {
        self.own.router_port(&key.own())
    }

    /// The router port of a gateway, and the gateway's priority.
    pub fn gateway(&self, key: &RowKey) -> Option<(Arc<str>, Arc<str>, i64)> {
        self.own.gateway(&key.own())
    }

    /// The status of a BFD session: `up`, `down`, `init` or `admin_down`. `None` if it does not exist.
    pub fn session(&self, key: &RowKey) -> Option<&str> {
        self.own.session(&key.own())
    }

    /// UUID of the row with that natural key.
    pub fn uuid_of(&self, key: &RowKey) -> Option<ovsdb::Uuid> {
        self.own.uuid_of(&key.own())
    }

    /// A row with that natural key is in the replica.
    pub fn present(&self, key: &RowKey) -> bool {
        self.own.present(&key.own())
    }

    /// The replica, once loaded.
    pub fn replica(&self) -> Option<&Replica> {
        self.own.replica()
    }

    /// The database is connected and loaded.
    pub fn connected(&self) -> bool {
        self.own.connected()
    }

    /// The state of a desired row, as text.
    pub fn state_of(&self, key: &RowKey) -> &'static str {
        self.own.state_of(&key.own())
    }

    /// Describes the pending changes without writing them (`weir plan`).
    pub fn plan(&self, desired: &Desired) -> Vec<String> {
        self.own.plan(&desired.own)
    }

    /// This controller was elected.
    pub fn elected(&mut self, token: Arc<str>) {
        self.own_mut().elected(token);
    }

    /// Leadership was lost. Transactions in flight are fenced.
    pub fn deposed(&mut self) {
        self.own_mut().deposed();
    }

    /// Whether this controller's token is in the database.
    pub fn writing(&self) -> bool {
        self.own.writing()
    }

    /// The database is connected and loaded. Returns port rows whose presence may
    /// have changed.
    pub fn loaded(
        &mut self,
        config: &Config,
        desired: &Desired,
        replica: Replica,
        changes: &[RowChange],
        schema: Arc<Schema>,
    ) -> BTreeSet<RowKey> {
        released(&self.own_mut().loaded(config, &desired.own, replica, changes, schema))
    }

    /// Applies a database update and returns the affected natural keys.
    pub fn changed(
        &mut self,
        config: &Config,
        desired: &Desired,
        replica: Replica,
        changes: &[RowChange],
    ) -> BTreeSet<RowKey> {
        released(&self.own_mut().changed(config, &desired.own, replica, changes))
    }

    /// Compares everything once the desired state is complete. Before that, every row would appear unwanted.
    pub fn start(&mut self, desired: &Desired) {
        self.own_mut().start(&desired.own);
    }

    /// Units changed their facts.
    pub fn touch(&mut self, desired: &Desired, unit: &UnitKey, touched: &Touched) {
        self.own_mut().touch(&desired.own, &unit.own(), &touched.own());
    }

    /// Compares the rows covered by a keep that was added or removed.
    pub fn touch_kept(&mut self, desired: &Desired, keep: &Keep) {
        self.own_mut().touch_kept(&desired.own, &keep.own());
    }

    /// Whether all of a unit's rows are in the replica, with no change pending.
    pub fn committed(&self, unit: &UnitKey, facts: &Facts) -> bool {
        self.own.committed(&unit.own(), &facts.own())
    }

    /// Units whose state may have changed since the last call.
    pub fn take_notified(&mut self) -> BTreeSet<UnitKey> {
        released(&self.own_mut().take_notified())
    }

    /// Returns the transactions to send, and whether the fence rejected a write since the last call. Only the
    /// epoch token is written before [`Commit::start`].
    pub fn outputs(&mut self, now_ms: u64, desired: &Desired) -> Vec<Output> {
        self.own_mut().outputs(now_ms, &desired.own)
    }

    /// When [`Commit::outputs`] should be called next.
    pub fn wake_at(&self) -> Option<u64> {
        self.own.wake_at()
    }

    /// Compares the index with a rebuilt one, and the pending items with a full diff of the desired state and
    /// the replica.
    pub fn verify(&self, config: &Config, desired: &Desired, found: &mut Differences) {
        self.own.verify(config, &desired.own, found);
    }

    fn own_mut(&mut self) -> &mut own::Commit {
        self.borrowed.take();
        &mut self.own
    }
}
