//! Attaches the meters that the core writes to their switches and routers, through `Copp` rows.
//!
//! The core's list of tables is a released enum, so these rows have a session of their own. They follow from the
//! database alone, so a former leader would write the same, and they need no fence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller_core::compile::meters::{PREFIX, copp_meters, copp_name};
use controller_core::model::facts::Table;
use ovsdb::{Event, Operation, Options, Replica, Session, Uuid, Value};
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
    let mut options = super::session_options(
        settings,
        "--ovn-nb-addr",
        &settings.nb_endpoints,
        super::northbound::DATABASE,
    )?
    .table(COPP, ["name", "meters"])
    .table(Table::Meter.name(), ["name"]);
    for table in HOLDERS {
        options = options.table(table.name(), ["name", "copp"]);
    }
    options.tls = settings.nb_tls.clone();
    Ok(options)
}

/// Runs until `stop`.
pub(crate) async fn run(options: Options, authority: LeaderGuard, stop: CancellationToken) {
    let (session, mut events) = Session::connect(options);
    let (mut current, mut due, mut in_flight) = (None, None, false);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            event = events.next() => match event {
                Some(Event::Replaced { replica, .. } | Event::Updated { replica, .. }) => {
                    current = Some(replica);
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
                let operations = current.as_ref().filter(|_| due.is_none()).map(plan).unwrap_or_default();
                in_flight = !operations.is_empty();
                if in_flight {
                    session.submit(0, operations);
                }
            }
        }
    }
}

/// A switch or router that has someone else's `Copp` row keeps it.
fn plan(replica: &Replica) -> Vec<Operation> {
    let named = |table| {
        let rows = replica.table(table).into_iter().flat_map(|table| table.rows());
        rows.filter_map(|row| Some((row.str("name")?, row)))
    };
    let meters: BTreeSet<&str> = named(Table::Meter.name()).map(|(name, _)| name).collect();
    let mut unused: BTreeMap<_, _> = named(COPP).filter(|(name, _)| name.starts_with(PREFIX)).collect();
    let (mut operations, mut wanted) = (Vec::new(), BTreeMap::new());
    for (table, (name, holder)) in
        HOLDERS.into_iter().flat_map(|table| named(table.name()).map(move |row| (table, row)))
    {
        let name = copp_name(table, name);
        if !copp_meters(&name).all(|(_, meter)| meters.contains(&*meter)) {
            continue;
        }
        let uuid = *wanted.entry(name.clone()).or_insert_with(|| {
            let meters = Value::string_map(copp_meters(&name));
            let Some(row) = unused.remove(&*name) else {
                let uuid = Uuid::new_v4();
                operations.push(
                    Operation::insert(COPP)
                        .uuid(uuid)
                        .column("name", &*name)
                        .column("meters", meters)
                        .build(),
                );
                return uuid;
            };
            if row.get("meters") != Some(&meters) {
                operations.push(Operation::update(COPP).by_uuid(row.uuid).column("meters", meters).build());
            }
            row.uuid
        });
        if holder.get("copp").is_some_and(|copp| copp.set_uuids().next().is_none()) {
            operations.push(
                Operation::update(table.name())
                    .by_uuid(holder.uuid)
                    .column("copp", Value::uuids([uuid]))
                    .build(),
            );
        }
    }
    operations.extend(unused.values().map(|row| Operation::delete(COPP).by_uuid(row.uuid).build()));
    operations
}
