//! Lets new switches and routers gather, so that a tenant's Vpc, Subnet and first pod reach northd in one pass.
//!
//! Each such pass recomputes everything, and takes over half a millisecond for each existing switch and router. The
//! wait is a tenth of that. Only the groups that need the new rows wait.

use std::collections::BTreeSet;

use super::Commit;
use super::pending::{Group, Item, Phase};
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
    /// Whether these items create a switch or router that must wait.
    pub(super) fn gathers_datapath(&mut self, now_ms: u64, items: &[Item]) -> bool {
        let creates =
            |item: &Item| matches!(item, Item::Row(key) if TABLES.contains(&key.table) && !self.present(key));
        if !items.iter().any(creates) {
            return false;
        }
        let tables = TABLES.iter().filter_map(|table| self.index.replica()?.table(table.name()));
        let wait_ms = tables.map(|table| table.len() as u64).sum::<u64>() / DATAPATHS_PER_MS;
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
