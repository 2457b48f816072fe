//! The loop for northbound rows that follow from other rows, and have a session of their own.
//!
//! Its transactions start with the same fence as the core's, so the database rejects those of a former leader.

use std::sync::Arc;
use std::time::Duration;

use controller_core::{EPOCH_KEY, fence};
use ovsdb::{Event, Operation, Options, Replica, RowChange, Session};
use tokio::time::{Instant, sleep_until};
use tracing::warn;

const GLOBAL: &str = "NB_Global";
/// The pause after a failure, and between a follower's checks for leadership.
const RETRY: Duration = Duration::from_secs(2);
/// The pause between two plans is at least this many times as long as the last one took.
const IDLE_FACTOR: u32 = 10;

pub(super) trait Reconciler {
    /// Completes "failed to …" in the log.
    const TASK: &'static str;
    /// How long changes gather before they are compared.
    const DEBOUNCE: Duration;

    /// The database was loaded from scratch.
    fn replaced(&mut self, _: &Replica) {}

    fn changed(&mut self, _: &RowChange) {}

    /// The writes that are needed now. `None` ends the loop. Followers plan too, but send nothing.
    fn plan(&mut self, replica: &Replica) -> Option<Vec<Operation>>;
}

/// `epoch` gives this process's token while it leads.
pub(super) async fn run<R: Reconciler>(
    options: Options,
    mut reconciler: R,
    epoch: impl Fn() -> Option<Arc<str>>,
) {
    let (session, mut events) = Session::connect(options.table(GLOBAL, ["external_ids"]));
    let mut current: Option<Replica> = None;
    let mut due: Option<Instant> = None;
    let mut in_flight = false;
    let mut pause = R::DEBOUNCE;
    loop {
        let event = tokio::select! {
            event = events.next() => event,
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() && !in_flight => {
                due = None;
                let Some(replica) = &current else { continue };
                let began = Instant::now();
                let Some(operations) = reconciler.plan(replica) else { return };
                pause = R::DEBOUNCE.max(began.elapsed() * IDLE_FACTOR);
                if operations.is_empty() {
                    continue;
                }
                match epoch().filter(|epoch| stored_epoch(replica) == Some(epoch)) {
                    Some(epoch) => {
                        in_flight = true;
                        session.submit(0, Vec::from_iter([fence(&epoch)].into_iter().chain(operations)));
                    }
                    None => due = Some(Instant::now() + RETRY.max(pause)),
                }
                continue;
            }
        };
        let replica = match event {
            Some(Event::Updated { replica, changes, .. }) if current.is_some() => {
                changes.iter().for_each(|change| reconciler.changed(change));
                replica
            }
            Some(Event::Replaced { replica, .. } | Event::Updated { replica, .. }) => {
                reconciler.replaced(&replica);
                replica
            }
            Some(Event::Reply { result, .. }) => {
                in_flight = false;
                if let Err(error) = result {
                    warn!(%error, "failed to {}; retrying", R::TASK);
                    due = Some(Instant::now() + RETRY);
                }
                continue;
            }
            Some(Event::Disconnected { .. } | Event::Resync { .. }) => {
                current = None;
                in_flight = false;
                continue;
            }
            Some(_) => continue,
            None => return,
        };
        // A new leader does not wait for the end of its pause as a follower.
        if due.is_none() || current.as_ref().and_then(stored_epoch) != stored_epoch(&replica) {
            due = Some(Instant::now() + pause);
        }
        current = Some(replica);
    }
}

fn stored_epoch(replica: &Replica) -> Option<&str> {
    replica.rows(GLOBAL).next()?.map_get("external_ids", EPOCH_KEY)
}

#[cfg(test)]
mod real {
    use ovsdb::testing::real::Server;
    use serde_json::json;

    use super::*;
    use crate::ovn::northbound::DATABASE;

    /// Another leader takes over between the first plan and its transaction.
    struct Overtaken<'a> {
        server: &'a Server,
        planned: bool,
    }

    fn write_epoch(server: &Server, mut operation: serde_json::Value, epoch: &str) {
        operation["table"] = GLOBAL.into();
        operation["row"] = json!({ "external_ids": ["map", [[EPOCH_KEY, epoch]]] });
        server.call("transact", &json!([DATABASE, operation])).unwrap();
    }

    impl Reconciler for Overtaken<'_> {
        const TASK: &'static str = "write";
        const DEBOUNCE: Duration = Duration::ZERO;

        fn plan(&mut self, replica: &Replica) -> Option<Vec<Operation>> {
            if std::mem::replace(&mut self.planned, true) {
                return None;
            }
            assert_eq!(stored_epoch(replica), Some("old"));
            write_epoch(self.server, json!({ "op": "update", "where": [] }), "new");
            Some(vec![Operation::insert("Copp").column("name", "late").build()])
        }
    }

    #[tokio::test]
    #[ignore = "needs OVS and OVN"]
    async fn a_former_leader_writes_nothing() {
        let server = Server::northbound().unwrap();
        write_epoch(&server, json!({ "op": "insert" }), "old");
        let options = Options::new(vec![server.endpoint()], DATABASE).table("Copp", ["name"]);
        run(options, Overtaken { server: &server, planned: false }, || Some("old".into())).await;
        assert_eq!(server.dump(DATABASE).unwrap().rows("Copp").count(), 0);
    }
}
