//! The loop that repairs running pods' interfaces after their device, OVS port or external IDs are lost.
//!
//! With the userspace datapath, restarting ovs-vswitchd leaves a dead internal port device in the pod and a new one
//! on the host. A veth pair or OVS port can also be deleted externally. The interface is rebuilt from the row's
//! external IDs (or the [`PortCache`]) and the pod's annotations. If the device still exists only the OVS side is
//! repaired, because the pod may have changed its own addresses and routes.
//!
//! Link events, row changes, reconnects and a periodic resync trigger a check. Each port is repaired in its own
//! task, so a slow one delays no other, and failures are retried.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cni::api::CniRequest;
use serde_json::json;
use tokio::sync::broadcast;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::add::failed;
use super::error::PlugError;
use super::names::{INTERNAL, is_host_end};
use super::origin::Origin;
use super::port_cache::{PortCache, Seen};
use super::repair::Broken;
use super::sandbox::Absent;
use super::{CONTAINER_ID, IF_NAME, Plugger, journal};
use crate::base::changes::Changes;
use crate::host::netlink::{Change, waiting};
use crate::ovs::{Interface, View};

/// The resync interval.
const RESYNC: Duration = Duration::from_secs(60);
/// The delay before retrying a failed repair.
const RETRY: Duration = Duration::from_secs(2);
/// The debounce delay: devices appear in bursts, and ADD moves them into their pods moments later.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// Whether a row is an internal port of a pod.
pub(super) fn is_internal(interface: &Interface) -> bool {
    interface.is_pod_port() && interface.kind() == "internal"
}

/// Another sandbox of the pod has this interface now.
pub(super) fn superseded(view: &View, request: &CniRequest, port: &str) -> bool {
    view.interfaces().any(|other| {
        other.name() != port
            && other.external_id("iface-id").is_some()
            && other.external_id("pod_name") == Some(&request.pod_name)
            && other.external_id("pod_namespace") == Some(&request.pod_namespace)
            && other.external_id(IF_NAME) == Some(&request.if_name)
            && other.external_id(CONTAINER_ID) != Some(&request.container_id)
    })
}

/// The result of one pass.
#[derive(Debug, Default)]
pub struct Replugged {
    /// Ports that were repaired.
    pub done: Vec<String>,
    /// Ports whose repair failed.
    pub failed: Vec<String>,
}

/// The result of one repair task.
struct Ended {
    port: String,
    /// The cache entry, if a row change triggered the repair.
    seen: Option<Seen>,
    /// Whether a repair was needed.
    repaired: Result<bool, PlugError>,
}

/// A running repair task.
struct Task {
    id: tokio::task::Id,
    /// The cache entry, if a row change triggered the repair; restored on failure.
    seen: Option<Seen>,
}

/// Finds and repairs broken ports.
struct Repairer {
    plugger: Arc<Plugger>,
    memory: PortCache,
    tasks: JoinSet<Result<bool, PlugError>>,
    /// Running tasks by port.
    at_work: BTreeMap<String, Task>,
    /// Ports to retry soon.
    again: BTreeSet<String>,
}

impl Repairer {
    fn new(plugger: Arc<Plugger>) -> Self {
        Self {
            plugger,
            memory: PortCache::default(),
            tasks: JoinSet::default(),
            at_work: BTreeMap::default(),
            again: BTreeSet::default(),
        }
    }

    /// Whether OVS is connected and the pod list is synced.
    fn is_synced(&self, view: &View) -> bool {
        view.is_connected() && self.plugger.cluster.pods.get().synced
    }

    /// Checks the devices of pod ports. Internal ports with no device on the host are inspected only if `thorough`
    /// or listed in `again`. Returns `false` if the check could not run.
    async fn devices(&mut self, thorough: bool, again: &BTreeSet<String>) -> bool {
        let view = self.plugger.ovs.view();
        if !self.is_synced(&view) {
            return false;
        }
        let host: BTreeSet<String> = match self.plugger.host.netlink.links().await {
            Ok(links) => links.into_iter().map(|link| link.name).collect(),
            Err(error) => {
                tracing::warn!(error = %error, "failed to list links; skipping port repair");
                return false;
            }
        };
        let mut suspects = BTreeMap::new();
        for port in view.interfaces().filter(Interface::is_pod_port) {
            let (name, internal) = (port.name().to_owned(), is_internal(&port));
            let there = host.contains(&name);
            let suspect = match internal {
                true => thorough || there || again.contains(&name),
                false => port.kind().is_empty() && !there,
            };
            if let Some(origin) = Origin::of(&view, &port).filter(|_| suspect) {
                suspects.insert(name, origin);
            }
        }
        // Repairs that a crash interrupted.
        suspects.extend(journal::all(&view).map(|entry| (entry.port, entry.origin)));
        for (port, origin) in suspects {
            self.begin(&port, origin, None);
        }
        true
    }

    /// Starts repairs for ports that were removed or changed externally since the last scan.
    fn rows(&mut self) {
        let view = self.plugger.ovs.view();
        if !view.is_connected() {
            return;
        }
        for (port, seen) in self.memory.scan(&view, &self.plugger.own) {
            if self.is_synced(&view) {
                self.begin(&port, seen.origin.clone(), Some(seen));
            } else {
                self.put_back(&port, Some(seen));
            }
        }
    }

    fn put_back(&mut self, port: &str, seen: Option<Seen>) {
        self.again.insert(port.to_owned());
        if let Some(seen) = seen {
            self.memory.put_back(port, seen);
        }
    }

    /// Starts a repair task, unless the port or its container is busy.
    fn begin(&mut self, port: &str, origin: Origin, seen: Option<Seen>) {
        if self.at_work.contains_key(port) {
            // The change may be the running task's own, or a newer one.
            return self.put_back(port, seen);
        }
        let namespace = match origin.open(&self.plugger.host.namespace) {
            Ok(namespace) => namespace,
            // The sandbox is gone or being deleted.
            Err(Absent::Gone) => return,
            Err(Absent::Unknown(error)) => {
                tracing::warn!(port, error = %error, "failed to open a pod's network namespace");
                return self.put_back(port, seen);
            }
        };
        // A DEL from now on cancels the waits.
        let request = &origin.request;
        let running = self.plugger.locks.running(&request.container_id, &request.if_name);
        // Yield to a running ADD or DEL.
        let Some(lock) = self.plugger.locks.try_lock(&request.container_id) else {
            return self.put_back(port, seen);
        };
        let (plugger, name) = (self.plugger.clone(), port.to_owned());
        let row = seen.as_ref().and_then(|seen| seen.row);
        let task = self.tasks.spawn(crate::base::failpoint::inherited(async move {
            let _lock = lock;
            // A panic here must not lose the repair, as this task holds the only record of it.
            crate::base::failpoint::done("take up a port").await;
            let broken = Broken { port: &name, origin: &origin, row, namespace: &namespace };
            plugger.repair(&broken, &running).await
        }));
        self.at_work.insert(port.to_owned(), Task { id: task.id(), seen });
    }

    /// Waits for the next task to finish; `None` if there are none.
    async fn next(&mut self) -> Option<Ended> {
        loop {
            let (id, repaired) = match self.tasks.join_next_with_id().await? {
                Ok((id, repaired)) => (id, repaired),
                Err(error) => (error.id(), Err(failed(format!("the repair task failed: {error}")))),
            };
            let port = self.at_work.iter().find(|(_, task)| task.id == id).map(|(port, _)| port.clone());
            let Some((port, task)) = port.and_then(|port| self.at_work.remove_entry(&port)) else { continue };
            return Some(Ended { port, seen: task.seen, repaired });
        }
    }

    /// Handles a task's result and returns the port if it was repaired.
    fn end(&mut self, ended: Ended) -> Option<String> {
        match ended.repaired {
            Ok(repaired) => repaired.then_some(ended.port),
            Err(error) => {
                tracing::warn!(port = ended.port, error = %error, "failed to repair a running pod's port");
                self.put_back(&ended.port, ended.seen);
                None
            }
        }
    }
}

impl Plugger {
    /// Runs one pass to completion. `thorough` also inspects internal ports that have no device on the host.
    pub async fn replug(self: &Arc<Self>, thorough: bool) -> Replugged {
        let mut repairer = Repairer::new(self.clone());
        repairer.devices(thorough, &BTreeSet::new()).await;
        let mut done = Vec::new();
        while let Some(ended) = repairer.next().await {
            done.extend(repairer.end(ended));
        }
        Replugged { done, failed: repairer.again.into_iter().collect() }
    }
}

/// Repairs ports until cancelled.
pub async fn run(
    plugger: Arc<Plugger>,
    mut changes: broadcast::Receiver<Change>,
    feed: Changes,
    cancel: CancellationToken,
) {
    let mut views = plugger.ovs.subscribe();
    let mut repairer = Repairer::new(plugger.clone());
    // `Some(thorough)` if a device check is due.
    let mut devices = Some(true);
    let mut verify = Instant::now() + RESYNC;
    let mut retry = None;
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = plugger.ovs.connected() => {}
        }
        views.mark_unchanged();
        let again = devices.map(|_| std::mem::take(&mut repairer.again)).unwrap_or_default();
        repairer.rows();
        if let Some(thorough) = devices {
            retry = None;
            if repairer.devices(thorough, &again).await {
                devices = None;
            } else {
                repairer.again.extend(again);
            }
        }
        if retry.is_none() && !(repairer.again.is_empty() && devices.is_none()) {
            retry = Some(Instant::now() + RETRY);
        }
        let sleep = tokio::time::sleep_until(retry.unwrap_or(verify).min(verify));
        tokio::pin!(sleep);
        loop {
            tokio::select! {
                () = cancel.cancelled() => return,
                () = &mut sleep => {
                    let due = Instant::now() >= verify;
                    if due {
                        verify = Instant::now() + RESYNC;
                    }
                    devices = Some(devices.unwrap_or_default() || due);
                }
                Some(ended) = repairer.next() => {
                    if let Some(port) = repairer.end(ended) {
                        tracing::info!(port, "repaired a pod's port");
                        feed.say("replug", json!({"ports": [port]}));
                    }
                    if retry.is_none() && !repairer.again.is_empty() {
                        let soon = Instant::now() + RETRY;
                        retry = Some(soon);
                        sleep.as_mut().reset(soon.min(verify));
                    }
                    continue;
                }
                changed = views.changed() => if changed.is_err() { return },
                change = changes.recv() => match change {
                    Ok(change) => match device_check_for(&change, &plugger) {
                        Some(thorough) => devices = Some(devices.unwrap_or_default() || thorough),
                        None => continue,
                    },
                    Err(broadcast::error::RecvError::Lagged(_)) => devices = Some(true),
                    Err(broadcast::error::RecvError::Closed) => return,
                },
            }
            break;
        }
        tokio::time::sleep(DEBOUNCE).await;
        for change in waiting(&mut changes) {
            if let Some(thorough) = device_check_for(&change, &plugger) {
                devices = Some(devices.unwrap_or_default() || thorough);
            }
        }
    }
}

/// `Some(thorough)` if a link change calls for a device check.
fn device_check_for(change: &Change, plugger: &Plugger) -> Option<bool> {
    match change {
        Change::LinkChanged(link) if link.name.ends_with(INTERNAL) => Some(false),
        // DEL removes the port before the link.
        Change::LinkGone(link) if is_host_end(&link.name) => {
            plugger.ovs.view().port(&link.name).is_some().then_some(false)
        }
        Change::Lost => Some(true),
        _ => None,
    }
}
