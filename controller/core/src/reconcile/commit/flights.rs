//! Transactions in flight: replies, failures and lost connections.

use ovsdb::{OperationResult, TransactError, TransactErrorKind};

use super::epoch::Epoch;
use super::pending::{Group, Phase};
use super::{BackOff, Commit, InFlight, UNCONVERGED};
use crate::model::projected::UnitKey;

impl Commit {
    /// The connection was lost, so the outcome of transactions in flight is unknown until the next load.
    pub(crate) fn lost(&mut self) {
        self.connected = false;
        if let Epoch::Writing(_, token, _) = &self.epoch {
            self.epoch = Epoch::Elected(token.clone());
        }
        for (_, flight) in std::mem::take(&mut self.flights) {
            self.counters.lost += 1;
            self.finish_groups(&flight.groups);
        }
        self.failed.clear();
        self.isolate.clear();
    }

    /// Marks the groups of a finished transaction as done or ready again.
    pub(super) fn finish_groups(&mut self, groups: &[Group]) {
        for group in groups {
            if self.pending.items(group).is_empty() {
                self.pending.forget(group);
                self.settled(group);
            } else if self.pending.phase(group) == Some(Phase::InFlight) {
                self.pending.set_ready(group);
            }
        }
    }

    /// Handles the reply to a transaction. Its updates are already in the replica.
    pub(crate) fn reply(
        &mut self,
        now_ms: u64,
        tag: u64,
        result: Result<Vec<OperationResult>, TransactError>,
    ) {
        if let Epoch::Writing(ours, ..) = &self.epoch
            && *ours == tag
        {
            return self.epoch_reply(now_ms, result.err());
        }
        let Some(flight) = self.flights.remove(&tag) else { return };
        match result {
            Ok(_) if flight.barrier => self.finish_groups(&flight.groups),
            // It succeeded but had no effect, because a referenced row is missing.
            Ok(_) if flight.after.iter().any(|tag| self.failed.contains(tag)) => {
                self.failed.insert(tag);
                self.finish_groups(&flight.groups);
            }
            Ok(_) => {
                for group in &flight.groups {
                    if self.pending.items(group).is_empty() {
                        continue;
                    }
                    self.counters.unconverged += 1;
                    let times = self.unconverged.entry(group.clone()).or_default();
                    *times += 1;
                    if *times >= UNCONVERGED {
                        let error = "transaction succeeded but the rows still differ; another writer may be \
                             changing them";
                        self.back_off(now_ms, group, error.to_owned());
                    }
                }
                self.finish_groups(&flight.groups);
            }
            Err(error) => self.refused(now_ms, tag, &flight, &error),
        }
        if self.flights.is_empty() {
            self.failed.clear();
        }
    }

    pub(super) fn refused(&mut self, now_ms: u64, tag: u64, flight: &InFlight, error: &TransactError) {
        self.failed.insert(tag);
        match error.kind {
            // The only waits are fences.
            TransactErrorKind::WaitTimedOut => {
                self.finish_groups(&flight.groups);
                self.fence_off();
            }
            TransactErrorKind::Disconnected => {
                self.counters.lost += 1;
                self.connected = false;
                self.finish_groups(&flight.groups);
            }
            _ if error.retryable() => {
                self.counters.failures += 1;
                for group in &flight.groups {
                    self.back_off(now_ms, group, error.to_string());
                }
                self.finish_groups(&flight.groups);
            }
            // It referred to rows of a failed transaction, so the failure is not its own.
            _ if flight.after.iter().any(|tag| self.failed.contains(tag)) => {
                self.counters.failures += 1;
                self.finish_groups(&flight.groups);
            }
            _ => {
                self.counters.failures += 1;
                match flight.groups.as_slice() {
                    [culprit] => self.back_off(now_ms, culprit, error.to_string()),
                    several => {
                        let (a, b) = several.split_at(several.len() / 2);
                        self.isolate.push_back(a.to_vec());
                        self.isolate.push_back(b.to_vec());
                    }
                }
                self.finish_groups(&flight.groups);
            }
        }
    }

    pub(super) fn back_off(&mut self, now_ms: u64, group: &Group, error: String) {
        let failures = self.back_offs.get(group).map_or(0, |b| b.failures) + 1;
        let back_off = BackOff::after(failures, now_ms, error);
        let until_ms = back_off.until_ms;
        if let Some(old) = self.back_offs.insert(group.clone(), back_off) {
            self.due.remove(&(old.until_ms, group.clone()));
        }
        self.due.insert((until_ms, group.clone()));
        self.pending.set_phase(group, Phase::BackOff);
        self.notify.extend(group.unit().cloned());
    }

    /// The error that keeps a unit's rows from being written.
    pub(crate) fn error(&self, unit: &UnitKey) -> Option<&str> {
        self.back_offs.get(&Group::Unit(unit.clone())).map(|b| b.error.as_str())
    }
}
