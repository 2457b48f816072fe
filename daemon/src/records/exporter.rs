//! Keeps the row that makes OVS export the samples of `br-int`.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::flows::COLLECTOR_SET;
use ovsdb::{Endpoint, Event, Operation, Options, Replica, Session, Uuid, Value};
use tokio::sync::watch;

use crate::ovs::BR_INT;

const SET: &str = "Flow_Sample_Collector_Set";
const IPFIX: &str = "IPFIX";
/// How often templates are repeated. A collector that starts later reads nothing until then.
const TEMPLATE_SECONDS: i64 = 5;
/// With other collectors, OVS exports equal samples once in this time. A datagram to a collector in a pod is sampled too, so
/// without a cache each would cause the next.
const CACHE_SECONDS: i64 = 1;
const CACHED_FLOWS: i64 = 10_000;
const RETRY: Duration = Duration::from_secs(2);

/// Deletes the row, if it exists.
pub(crate) async fn remove(database: Vec<Endpoint>) {
    keep(database, BTreeSet::new(), watch::channel(true).1).await;
}

/// Exports to `targets` while not paused. Without targets, it returns once nothing is exported.
pub(super) async fn keep(
    database: Vec<Endpoint>,
    targets: BTreeSet<String>,
    mut paused: watch::Receiver<bool>,
) {
    let options =
        Options::new(database, "Open_vSwitch").table(SET, ["id", "ipfix"]).table(IPFIX, ["targets"]);
    let (session, mut events) = Session::connect(options.table("Bridge", ["name"]));
    let mut current = None;
    let mut in_flight = false;
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(Event::Replaced { replica, .. } | Event::Updated { replica, .. }) => current = Some(replica),
                Some(Event::Reply { result, .. }) => {
                    in_flight = false;
                    if let Err(error) = result {
                        tracing::warn!(%error, "failed to configure the export of flow samples; retrying");
                        tokio::time::sleep(RETRY).await;
                    }
                }
                Some(Event::Disconnected { .. } | Event::Resync { .. }) => (current, in_flight) = (None, false),
                Some(_) => {}
                None => return,
            },
            Ok(()) = paused.changed() => {}
        }
        let Some(replica) = current.as_ref().filter(|_| !in_flight) else { continue };
        let operations = plan(replica, (!*paused.borrow()).then_some(&targets));
        in_flight = !operations.is_empty();
        if in_flight {
            session.submit(0, operations);
        } else if targets.is_empty() {
            return;
        }
    }
}

fn plan(replica: &Replica, targets: Option<&BTreeSet<String>>) -> Vec<Operation> {
    let bridge = replica.rows("Bridge").find(|row| row.str("name") == Some(BR_INT));
    let has_other_collectors = targets.is_some_and(|targets| targets.len() > 1);
    let wanted = targets.map(|targets| Value::strings(targets.iter().cloned())).zip(bridge);
    let existing = replica.rows(SET).find(|row| row.i64("id") == Some(COLLECTOR_SET));
    let exporter = existing.and_then(|row| replica.row(IPFIX, &row.get("ipfix")?.set_uuids().next()?));
    match (existing, wanted) {
        (Some(_), Some((targets, _))) if exporter.is_some_and(|row| row.get("targets") == Some(&targets)) => {
            Vec::new()
        }
        (Some(row), _) => vec![Operation::delete(SET).by_uuid(row.uuid).build()],
        (None, None) => Vec::new(),
        (None, Some((targets, bridge))) => {
            let uuid = Uuid::new_v4();
            let exporter = Operation::insert(IPFIX).uuid(uuid).column("targets", targets);
            let mut exporter = exporter.column("template_interval", Value::integer(TEMPLATE_SECONDS));
            if has_other_collectors {
                exporter = exporter
                    .column("cache_active_timeout", Value::integer(CACHE_SECONDS))
                    .column("cache_max_flows", Value::integer(CACHED_FLOWS));
            }
            let set = Operation::insert(SET)
                .column("id", Value::integer(COLLECTOR_SET))
                .column("ipfix", Value::uuids([uuid]));
            vec![exporter.build(), set.column("bridge", Value::uuids([bridge.uuid])).build()]
        }
    }
}
