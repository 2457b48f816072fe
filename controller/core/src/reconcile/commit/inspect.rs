//! Read-only access to the commit stage, for diagnostics, metrics and allocations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::DualIps;
use ipnet::IpNet;
use ovsdb::Replica;

use super::diff::{self, Change};
use super::northd::global_key;
use super::pending::{Group, Item, Phase};
use super::{Commit, Counters};
use crate::model::compiled::{RowKey, Table};
use crate::reconcile::desired::Desired;
use crate::world::PortRow;

impl Commit {
    /// Numbers since the start.
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Open groups and items, transactions in flight, groups in back-off.
    pub(crate) fn backlog(&self) -> (usize, usize, usize, usize) {
        let (groups, items) = self.pending.len();
        (groups, items, self.flights.len(), self.back_offs.len())
    }

    /// The number of unclaimed rows in each known table.
    pub(crate) fn unclaimed(&self) -> &BTreeMap<Table, usize> {
        self.index.unclaimed()
    }

    /// Port rows, for restoring allocations.
    pub(crate) fn ports(&self) -> Vec<PortRow> {
        self.index.ports()
    }

    /// Those of [`Commit::ports`] with these names.
    pub(crate) fn named_ports(&self, names: &BTreeSet<Arc<str>>) -> Vec<PortRow> {
        let port = |name: &Arc<str>| {
            let uuid = self.index.find(&RowKey::new(Table::LogicalSwitchPort, name.clone())).next()?;
            self.index.port(name, &uuid)
        };
        names.iter().filter_map(port).collect()
    }

    /// MAC address of a router port, and its own addresses.
    pub(crate) fn router_port(&self, key: &RowKey) -> Option<(&str, DualIps)> {
        let uuid = self.index.find(key).next()?;
        let row = self.index.row(key.table, &uuid)?;
        let networks = row.get("networks").into_iter().flat_map(ovsdb::Value::set_strings);
        let mut ips = DualIps::default();
        for ip in networks.filter_map(|text| text.parse::<IpNet>().ok()).map(|net| net.addr()) {
            match ip {
                IpAddr::V4(ip) => ips.v4 = ips.v4.or(Some(ip)),
                IpAddr::V6(ip) => ips.v6 = ips.v6.or(Some(ip)),
            }
        }
        Some((row.str("mac")?, ips))
    }

    /// The router port of a gateway, and the gateway's priority.
    pub(crate) fn gateway(&self, key: &RowKey) -> Option<(Arc<str>, Arc<str>, i64)> {
        let uuid = self.index.find(key).next()?;
        let (table, parent) = self.index.parent(&uuid)?;
        let port = self.index.row(table, &parent)?.str("name")?;
        let row = self.index.row(key.table, &uuid)?;
        Some((port.into(), row.str("chassis_name")?.into(), row.i64("priority")?))
    }

    /// The status of a BFD session: `up`, `down`, `init` or `admin_down`. `None` if it does not exist.
    pub(crate) fn session(&self, key: &RowKey) -> Option<&str> {
        let uuid = self.index.find(key).next()?;
        Some(self.index.row(key.table, &uuid)?.str("status").unwrap_or_default())
    }

    /// UUID of the row with that natural key.
    pub(crate) fn uuid_of(&self, key: &RowKey) -> Option<ovsdb::Uuid> {
        self.index.find(key).next()
    }

    /// The row with that natural key.
    pub(crate) fn row(&self, key: &RowKey) -> Option<&Arc<ovsdb::Row>> {
        self.index.row(key.table, &self.uuid_of(key)?)
    }

    /// The rows that are about to be deleted.
    pub(crate) fn strays(&self) -> impl Iterator<Item = &RowKey> {
        self.strays.keys()
    }

    /// A row with that natural key is in the replica.
    pub(crate) fn present(&self, key: &RowKey) -> bool {
        self.index.find(key).next().is_some()
    }

    /// Whether the database has a port of this name that stays after a pod of the same name is deleted.
    pub(crate) fn outlives_pod(&self, key: &RowKey) -> bool {
        self.index.find(key).any(|uuid| !self.index.claimed(&uuid))
            || self.row(key).is_some_and(|row| row.str("type").is_some_and(|kind| !kind.is_empty()))
    }

    /// The replica, once loaded.
    pub(crate) fn replica(&self) -> Option<&Replica> {
        self.index.replica()
    }

    /// The database is connected and loaded.
    pub(crate) fn connected(&self) -> bool {
        self.connected
    }

    /// The state of a desired row, as text.
    pub(crate) fn state_of(&self, key: &RowKey) -> &'static str {
        let group = self.pending.group_of(&Item::Row(key.clone()));
        match group.and_then(|group| self.pending.phase(group)) {
            None if self.present(key) => "in the database",
            None => "absent",
            Some(Phase::Ready(..)) => "to be written",
            Some(Phase::InFlight) => "being written",
            Some(Phase::Blocked) if group.is_some_and(|group| self.waits_for_northd(group)) => {
                "waiting for ovn-northd"
            }
            Some(Phase::Blocked) => "waiting for a referenced row",
            Some(Phase::BackOff) => "failed, will be retried",
        }
    }

    fn waits_for_northd(&self, group: &Group) -> bool {
        self.blocked_on.get(&global_key()).is_some_and(|blocked| blocked.groups.contains(group))
    }

    /// Such as ` (options:reject, protocol)`.
    fn changed_columns(&self, desired: &Desired, key: &RowKey) -> Option<String> {
        let (fact, find) = (desired.row(key)?, &mut |key: &RowKey| self.resolve_key(desired, key));
        let mut names = Vec::new();
        for (column, change) in diff::columns(self.schema.as_ref()?, &fact, self.row(key)?, find) {
            match change {
                Change::Keys { set, remove } => {
                    names.extend(
                        set.keys()
                            .chain(remove.iter())
                            .filter_map(|key| Some(format!("{column}:{}", key.as_str()?))),
                    );
                }
                _ => names.push(column.to_owned()),
            }
        }
        (!names.is_empty()).then(|| format!(" ({})", names.join(", ")))
    }

    /// Describes the pending changes without writing them (`weir plan`).
    pub(crate) fn plan(&self, desired: &Desired) -> Vec<String> {
        let mut lines = Vec::new();
        for (group, _) in self.pending.groups() {
            for item in self.pending.items(group) {
                lines.push(match item {
                    Item::Row(key) if self.present(&key) => {
                        format!("change {key}{}", self.changed_columns(desired, &key).unwrap_or_default())
                    }
                    Item::Row(key) => format!("add {key}"),
                    Item::Member(m) if self.member_present(desired, &m) => {
                        format!("remove {} from {} {}", m.element, m.row, m.column)
                    }
                    Item::Member(m) => format!("add {} to {} {}", m.element, m.row, m.column),
                    Item::Entry(row, key) if desired.entries().get(&row, &key).is_empty() => {
                        format!("remove {key} from {row}")
                    }
                    Item::Entry(row, key) => format!("add {key} to {row}"),
                    Item::Stray(table, uuid) => match self.index.key(&uuid) {
                        Some(key) => format!("delete {key}"),
                        None => format!("delete {} {uuid}", table.name()),
                    },
                });
            }
        }
        lines.sort();
        lines
    }
}
