//! Writes ports and their memberships in batches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use ovsdb::{Operation, Options, Retry, Session, Uuid, Value};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::IN_FLIGHT;
use super::template::{Membership, PORTS, Template, address};
use crate::objects::Pod;

const PODS_PER_TRANSACTION: usize = 100;
/// Transactions are `GATHER` apart while more than this many API writes are in flight, as in Weir.
const BACKED_UP: usize = 4;
const GATHER: Duration = Duration::from_millis(100);

struct Change {
    pod: Pod,
    template: Arc<Template>,
    add: bool,
    done: oneshot::Sender<Result<(), String>>,
}

pub(super) struct Rows(mpsc::UnboundedSender<Change>);

impl Rows {
    /// `permits` are those for API writes.
    pub(super) fn start(options: Options, permits: Arc<Semaphore>) -> Self {
        let (sender, mut changes) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let (session, _) = Session::connect(options);
            let mut batch = Vec::new();
            while changes.recv_many(&mut batch, PODS_PER_TRANSACTION).await > 0 {
                let began = tokio::time::Instant::now();
                let result = commit(&session, &batch).await.map_err(|error| error.to_string());
                for change in batch.drain(..) {
                    let _ = change.done.send(result.clone());
                }
                if permits.available_permits() < IN_FLIGHT - BACKED_UP && changes.len() < PODS_PER_TRANSACTION
                {
                    tokio::time::sleep_until(began + GATHER).await;
                }
            }
        });
        Self(sender)
    }

    /// Adds or removes a pod's rows.
    pub(super) async fn write(&self, pod: Pod, template: &Arc<Template>, add: bool) -> Result<()> {
        let (done, result) = oneshot::channel();
        let _ = self.0.send(Change { pod, template: template.clone(), add, done });
        result.await?.map_err(anyhow::Error::msg)
    }
}

async fn commit(session: &Session, batch: &[Change]) -> Result<()> {
    let mut operations = Vec::new();
    let mut members: BTreeMap<(Membership, bool), Vec<Pod>> = BTreeMap::new();
    for Change { pod, template, add, .. } in batch {
        for membership in &template.memberships {
            members.entry((*membership, *add)).or_default().push(*pod);
        }
        // The database deletes a port that no switch refers to.
        if *add {
            let fill = |text| template.fill(text, *pod);
            let columns = template.port.columns().map(|(name, value)| match value.as_map() {
                Some(_) => (name.clone(), Value::string_map(value.map_strings().map(|(k, v)| (k, fill(v))))),
                None => (name.clone(), Value::strings(value.set_strings().map(fill))),
            });
            operations.push(Operation::insert(PORTS).uuid(uuid(*pod)).columns(columns).build());
        }
    }
    for (((table, column, row), add), pods) in members {
        let pods = pods.into_iter();
        let members =
            if column == "ports" { Value::uuids(pods.map(uuid)) } else { Value::strings(pods.map(address)) };
        let mutate = Operation::mutate(table).by_uuid(row);
        operations.push(
            if add { mutate.insert_set(column, members) } else { mutate.delete_set(column, members) }.build(),
        );
    }
    while let Err(error) = session.transact(operations.clone()).await {
        ensure!(error.retry() == Retry::Reread && session.synced().await, "transaction failed: {error}");
    }
    Ok(())
}

/// Derived from the name, so that a restarted writer can remove the port.
fn uuid(pod: Pod) -> Uuid {
    Uuid::new_v5(&Uuid::NAMESPACE_OID, pod.name().as_bytes())
}
