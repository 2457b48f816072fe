//! Attaches the meters that the core writes to their switches and routers, through `Copp` rows.
//!
//! The core's list of tables is a released enum, so these rows have a session of their own. They follow from the
//! database alone, so a former leader would write the same, and they need no fence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use controller_core::compile::meters::{PREFIX, copp_meters, copp_name};
use controller_core::model::facts::Table;
use ovsdb::{Event, Operation, Options, Replica, Row, RowChange, Session, Uuid, Value};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::flags::settings::Settings;
use crate::kube::leader_election::LeaderGuard;

const COPP: &str = "Copp";
const HOLDERS: [Table; 2] = [Table::LogicalSwitch, Table::LogicalRouter];
/// Subnets often come in bulk, and each transaction costs northd a full recompute.
const DEBOUNCE: Duration = Duration::from_millis(20);
/// The pause after a failure, and between a follower's checks for leadership.
const RETRY: Duration = Duration::from_secs(1);

pub(crate) fn options(settings: &Settings) -> Result<Options, String> {
    let mut options = super::northbound_options(settings)?
        .table(COPP, ["name", "meters"])
        .table(Table::Meter.name(), ["name"]);
    for table in HOLDERS {
        options = options.table(table.name(), ["name", "copp"]);
    }
    Ok(options)
}

/// Runs until `stop`.
pub(crate) async fn run(options: Options, authority: LeaderGuard, stop: CancellationToken) {
    let (session, mut events) = Session::connect(options);
    let (mut current, mut due, mut in_flight) = (None::<Index>, None, false);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            event = events.next() => match event {
                Some(Event::Replaced { replica, .. }) => {
                    current = Some(Index::of(&replica));
                    due.get_or_insert(Instant::now() + DEBOUNCE);
                }
                Some(Event::Updated { replica, changes, .. }) => {
                    match &mut current {
                        Some(index) => changes.iter().for_each(|change| index.apply(change)),
                        None => current = Some(Index::of(&replica)),
                    }
                    due.get_or_insert(Instant::now() + DEBOUNCE);
                }
                Some(Event::Reply { result, .. }) => {
                    in_flight = false;
                    if let Err(error) = result {
                        warn!(%error, "failed to attach control plane meters; retrying");
                        due = Some(Instant::now() + RETRY);
                    }
                }
                Some(Event::Disconnected { .. } | Event::Resync { .. }) => (current, in_flight) = (None, false),
                Some(_) => {}
                None => return,
            },
            () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() && !in_flight => {
                due = (!authority.valid()).then(|| Instant::now() + RETRY);
                let operations = current.as_mut().filter(|_| due.is_none()).map(Index::plan).unwrap_or_default();
                in_flight = !operations.is_empty();
                if in_flight {
                    session.submit(0, operations);
                }
            }
        }
    }
}

/// The rows that belong to one `Copp` name.
#[derive(Default)]
struct Related {
    copp: BTreeMap<Uuid, Arc<Row>>,
    holders: BTreeMap<Uuid, Arc<Row>>,
    meters: BTreeMap<Uuid, Arc<Row>>,
}

/// The rows by `Copp` name, so that a change costs the same among thousands of switches.
#[derive(Default)]
struct Index {
    related: BTreeMap<String, Related>,
    /// The names to compare next.
    changed: BTreeSet<String>,
}

impl Index {
    fn of(replica: &Replica) -> Self {
        let mut index = Self::default();
        let tables = [COPP, Table::Meter.name()].into_iter().chain(HOLDERS.map(Table::name));
        for row in tables.filter_map(|table| replica.table(table)).flat_map(|table| table.rows()) {
            index.set(row, true);
        }
        index
    }

    fn apply(&mut self, change: &RowChange) {
        change.old.iter().for_each(|row| self.set(row, false));
        change.new.iter().for_each(|row| self.set(row, true));
    }

    fn set(&mut self, row: &Arc<Row>, present: bool) {
        let (table, name) = (&**row.table(), row.str("name").unwrap_or_default());
        let holder = HOLDERS.into_iter().find(|holder| holder.name() == table);
        let name = match holder {
            Some(table) => copp_name(table, name),
            None if table == COPP => name.to_owned(),
            None => name.rsplit_once('_').unwrap_or_default().0.to_owned(),
        };
        if !name.starts_with(PREFIX) {
            return;
        }
        let related = self.related.entry(name.clone()).or_default();
        let rows = match holder {
            Some(_) => &mut related.holders,
            None if table == COPP => &mut related.copp,
            None => &mut related.meters,
        };
        if present {
            rows.insert(row.uuid, row.clone());
        } else {
            rows.remove(&row.uuid);
        }
        if related.copp.is_empty() && related.holders.is_empty() && related.meters.is_empty() {
            self.related.remove(&name);
            self.changed.remove(&name);
        } else {
            self.changed.insert(name);
        }
    }

    /// The writes for the changed names. A name is compared again until it needs none.
    fn plan(&mut self) -> Vec<Operation> {
        let mut operations = Vec::new();
        self.changed.retain(|name| {
            let needed = self.related.get(name).map(|related| related.plan(name)).unwrap_or_default();
            let open = !needed.is_empty();
            operations.extend(needed);
            open
        });
        operations
    }
}

impl Related {
    /// A switch or router that has someone else's `Copp` row keeps it.
    fn plan(&self, name: &str) -> Vec<Operation> {
        let exists = |meter: &str| self.meters.values().any(|row| row.str("name") == Some(meter));
        if self.holders.is_empty() || !copp_meters(name).all(|(_, meter)| exists(&meter)) {
            return self.copp.keys().map(|uuid| Operation::delete(COPP).by_uuid(*uuid).build()).collect();
        }
        let (meters, copp) = (Value::string_map(copp_meters(name)), self.copp.values().next());
        let uuid = copp.map_or_else(Uuid::new_v4, |row| row.uuid);
        let write = match copp {
            None => {
                Some(Operation::insert(COPP).uuid(uuid).column("name", name).column("meters", meters).build())
            }
            Some(row) if row.get("meters") == Some(&meters) => None,
            Some(_) => Some(Operation::update(COPP).by_uuid(uuid).column("meters", meters).build()),
        };
        let lacks =
            |holder: &&Arc<Row>| holder.get("copp").is_some_and(|copp| copp.set_uuids().next().is_none());
        let attach = self.holders.values().filter(lacks).map(|holder| {
            Operation::update(&**holder.table())
                .by_uuid(holder.uuid)
                .column("copp", Value::uuids([uuid]))
                .build()
        });
        write.into_iter().chain(attach).collect()
    }
}
