//! When new switches and routers are written. Those beyond OVN's limit are not.
//!
//! They gather, so that a tenant's Vpc, Subnet and first pod reach northd in one pass.
//! In a stock northd, such a pass recomputes everything, and takes over half a millisecond for each existing switch and
//! router. The wait is a tenth of that. Only the groups that need the new rows wait.

use std::collections::BTreeSet;

use super::Commit;
use super::pending::{Group, Item, Phase};
use crate::model::capacity::Limits;
use crate::model::compiled::Table;

const TABLES: [Table; 2] = [Table::LogicalSwitch, Table::LogicalRouter];
const DATAPATHS_PER_MS: u64 = 16;
/// A shorter wait would not cover the API writes between a Vpc and its pod.
const LEAST_MS: u64 = 20;
const MOST_MS: u64 = 500;

/// The groups that wait, and until when.
#[derive(Default)]
pub(super) struct NewDatapaths {
    pub(super) waiting: BTreeSet<Group>,
    until_ms: Option<u64>,
    limits: Option<Limits>,
}

impl NewDatapaths {
    pub(super) fn wake_at(&self) -> Option<u64> {
        self.until_ms.filter(|_| !self.waiting.is_empty())
    }

    /// Ends a wave. The next new datapath waits again.
    pub(super) fn planned(&mut self, now_ms: u64) {
        self.until_ms.take_if(|until| *until <= now_ms);
    }
}

impl Commit {
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        self.datapaths.limits = Some(limits);
    }

    /// The number of switches and routers in the database.
    pub(crate) fn datapath_count(&self) -> usize {
        let tables = TABLES.iter().filter_map(|table| self.index.replica()?.table(table.name()));
        tables.map(|table| table.len()).sum()
    }

    /// How many switches and routers these items create.
    pub(super) fn new_datapaths(&self, items: &[Item]) -> usize {
        let creates = |item: &&Item| matches!(item, Item::Row(key) if TABLES.contains(&key.table) && !self.present(key));
        items.iter().filter(creates).count()
    }

    /// Why the database cannot take this many more.
    pub(super) fn datapath_refusal(&self, more: usize) -> Option<String> {
        let limits =
            self.datapaths.limits.filter(|limits| self.datapath_count() + more > limits.datapaths)?;
        Some(format!("{}; delete the Subnets and Vpcs that you do not need", limits.describe_datapaths()))
    }

    /// Whether a new switch or router must wait.
    pub(super) fn gathers_datapath(&mut self, now_ms: u64) -> bool {
        let wait_ms = self.datapath_count() as u64 / DATAPATHS_PER_MS;
        wait_ms >= LEAST_MS && now_ms < *self.datapaths.until_ms.get_or_insert(now_ms + wait_ms.min(MOST_MS))
    }

    /// Makes the waiting groups ready once their time has come.
    pub(super) fn release_datapaths(&mut self, now_ms: u64) {
        if self.datapaths.until_ms.is_none_or(|until| until <= now_ms) {
            for group in std::mem::take(&mut self.datapaths.waiting) {
                if self.pending.phase(&group) == Some(Phase::Blocked) {
                    self.pending.set_ready(&group);
                }
            }
        }
    }
}
