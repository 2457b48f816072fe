//! Interfaces of running pods that lost a part get it back: the device, the port in the switch, or its marks.
//!
//! With the userspace datapath an internal port's device belongs to one ovs-vswitchd: after its restart there is a new
//! device in the host's namespace and a dead one in the pod. A veth pair knows no such thing, but somebody may delete it,
//! or take its port out of the switch. Looked at when a device comes or goes, when the switch's rows change without our
//! doing, when the database comes back, and slowly otherwise; everything that the interface was made of is in the row's
//! external ids (or was, see [`Memory`]) and in the pod's annotations. What is inside a running pod is its own: where the
//! device is there, only the switch's side is put right. Each port is mended in a task of its own: what one waits for
//! (OVN, a device that does not open) holds up no other, and what can't be mended now is looked at again soon.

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
use super::port_cache::{Memory, Seen};
use super::repair::Broken;
use super::sandbox::Absent;
use super::{CONTAINER_ID, IF_NAME, Plugger, journal};
use crate::base::changes::Changes;
use crate::host::netlink::{Change, waiting};
use crate::ovs::{Interface, View};

/// All ports are looked at this often even if nothing happened.
const VERIFY: Duration = Duration::from_secs(60);
/// Pause after a pass that could not mend everything.
const RETRY: Duration = Duration::from_secs(2);
/// Devices come in bunches, and go into their pods a moment later by themselves.
const GATHER: Duration = Duration::from_millis(100);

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

/// What a pass came to.
#[derive(Debug, Default)]
pub struct Replugged {
    /// Ports that were mended.
    pub done: Vec<String>,
    /// Ports that could not be mended.
    pub failed: Vec<String>,
}

/// What became of one port.
struct Ended {
    port: String,
    /// Where the switch's rows told of it.
    seen: Option<Seen>,
    /// Whether it needed mending and was mended.
    mended: Result<bool, PlugError>,
}

/// A task that looks at a port, and mends it.
struct Task {
    id: tokio::task::Id,
    /// Where the switch's rows told of it: that is told once.
    seen: Option<Seen>,
}

/// Finds ports that lost something and mends them.
struct Mender {
    plugger: Arc<Plugger>,
    memory: Memory,
    tasks: JoinSet<Result<bool, PlugError>>,
    /// The tasks by the ports that they are at work on.
    at_work: BTreeMap<String, Task>,
    /// Ports to be looked at again soon.
    again: BTreeSet<String>,
}

impl Mender {
    fn new(plugger: Arc<Plugger>) -> Self {
        Self {
            plugger,
            memory: Memory::default(),
            tasks: JoinSet::default(),
            at_work: BTreeMap::default(),
            again: BTreeSet::default(),
        }
    }

    /// Whether anything can be told: which pods live is not known before all are loaded.
    fn can_tell(&self, view: &View) -> bool {
        view.is_connected() && self.plugger.cluster.pods.get().synced
    }

    /// Looks at the devices of pods' ports; with `thorough`, and of the ports in `again`, internal ones that are neither in
    /// the pod nor on the host are noticed too. `false`: it could not look.
    async fn devices(&mut self, thorough: bool, again: &BTreeSet<String>) -> bool {
        let view = self.plugger.ovs.view();
        if !self.can_tell(&view) {
            return false;
        }
        let host: BTreeSet<String> = match self.plugger.host.netlink.links().await {
            Ok(links) => links.into_iter().map(|link| link.name).collect(),
            Err(error) => {
                tracing::warn!(error = %error, "the links can't be listed; ports stay as they are");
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
        // Of an agent that died while it mended.
        suspects.extend(journal::all(&view).map(|note| (note.port, note.origin)));
        for (port, origin) in suspects {
            self.begin(&port, origin, None);
        }
        true
    }

    /// Looks at the switch's rows: ports that others removed or changed since the last look.
    fn rows(&mut self) {
        let view = self.plugger.ovs.view();
        if !view.is_connected() {
            return;
        }
        for (port, seen) in self.memory.look(&view, &self.plugger.own) {
            if self.can_tell(&view) {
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

    /// Starts to mend a port, if it has to be and nobody else is at work on it.
    fn begin(&mut self, port: &str, origin: Origin, seen: Option<Seen>) {
        if self.at_work.contains_key(port) {
            // This may be the task's own doing, or somebody's since.
            return self.put_back(port, seen);
        }
        let namespace = match origin.open(&self.plugger.host.namespace) {
            Ok(namespace) => namespace,
            // The sandbox is gone, or DEL is on its way: nothing to mend.
            Err(Absent::Gone) => return,
            Err(Absent::Unknown(error)) => {
                tracing::warn!(port, error = %error, "a pod's namespace can't be opened");
                return self.put_back(port, seen);
            }
        };
        // A DEL that comes from now on ends the waits.
        let request = &origin.request;
        let running = self.plugger.locks.running(&request.container_id, &request.if_name);
        // An ADD or DEL of the container knows better.
        let Some(lock) = self.plugger.locks.try_lock(&request.container_id) else {
            return self.put_back(port, seen);
        };
        let (plugger, name) = (self.plugger.clone(), port.to_owned());
        let row = seen.as_ref().and_then(|seen| seen.row);
        let task = self.tasks.spawn(crate::base::failpoint::inherited(async move {
            let _lock = lock;
            // What breaks off here has done nothing yet, and knows as the only one what there is to do.
            crate::base::failpoint::done("take up a port").await;
            let broken = Broken { port: &name, origin: &origin, row, namespace: &namespace };
            plugger.mend(&broken, &running).await
        }));
        self.at_work.insert(port.to_owned(), Task { id: task.id(), seen });
    }

    /// The next port that a task is through with; `None` without tasks.
    async fn next(&mut self) -> Option<Ended> {
        loop {
            let (id, mended) = match self.tasks.join_next_with_id().await? {
                Ok((id, mended)) => (id, mended),
                Err(error) => (error.id(), Err(failed(format!("its task broke off: {error}")))),
            };
            let port = self.at_work.iter().find(|(_, task)| task.id == id).map(|(port, _)| port.clone());
            let Some((port, task)) = port.and_then(|port| self.at_work.remove_entry(&port)) else { continue };
            return Some(Ended { port, seen: task.seen, mended });
        }
    }

    /// Takes in what became of a port; the port if it was mended.
    fn end(&mut self, ended: Ended) -> Option<String> {
        match ended.mended {
            Ok(mended) => mended.then_some(ended.port),
            Err(error) => {
                tracing::warn!(port = ended.port, error = %error, "a port of a running pod could not be mended");
                self.put_back(&ended.port, ended.seen);
                None
            }
        }
    }
}

impl Plugger {
    /// One pass over the devices of pods' ports, to its end. With `thorough`, internal devices that are neither in the
    /// pod nor on the host are noticed too.
    pub async fn replug(self: &Arc<Self>, thorough: bool) -> Replugged {
        let mut mender = Mender::new(self.clone());
        mender.devices(thorough, &BTreeSet::new()).await;
        let mut done = Vec::new();
        while let Some(ended) = mender.next().await {
            done.extend(mender.end(ended));
        }
        Replugged { done, failed: mender.again.into_iter().collect() }
    }
}

/// Mends ports until cancelled.
pub async fn run(
    plugger: Arc<Plugger>,
    mut changes: broadcast::Receiver<Change>,
    feed: Changes,
    cancel: CancellationToken,
) {
    let mut views = plugger.ovs.subscribe();
    let mut mender = Mender::new(plugger.clone());
    // Devices of ports: whether to look at them, and how.
    let mut devices = Some(true);
    let mut verify = Instant::now() + VERIFY;
    let mut retry = None;
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = plugger.ovs.connected() => {}
        }
        views.mark_unchanged();
        let again = devices.map(|_| std::mem::take(&mut mender.again)).unwrap_or_default();
        mender.rows();
        if let Some(thorough) = devices {
            retry = None;
            if mender.devices(thorough, &again).await {
                devices = None;
            } else {
                mender.again.extend(again);
            }
        }
        if retry.is_none() && !(mender.again.is_empty() && devices.is_none()) {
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
                        verify = Instant::now() + VERIFY;
                    }
                    devices = Some(devices.unwrap_or_default() || due);
                }
                Some(ended) = mender.next() => {
                    if let Some(port) = mender.end(ended) {
                        tracing::info!(port, "a pod has its port again");
                        feed.say("replug", json!({"ports": [port]}));
                    }
                    if retry.is_none() && !mender.again.is_empty() {
                        let soon = Instant::now() + RETRY;
                        retry = Some(soon);
                        sleep.as_mut().reset(soon.min(verify));
                    }
                    continue;
                }
                changed = views.changed() => if changed.is_err() { return },
                change = changes.recv() => match change {
                    Ok(change) => match look_for(&change, &plugger) {
                        Some(thorough) => devices = Some(devices.unwrap_or_default() || thorough),
                        None => continue,
                    },
                    Err(broadcast::error::RecvError::Lagged(_)) => devices = Some(true),
                    Err(broadcast::error::RecvError::Closed) => return,
                },
            }
            break;
        }
        tokio::time::sleep(GATHER).await;
        for change in waiting(&mut changes) {
            if let Some(thorough) = look_for(&change, &plugger) {
                devices = Some(devices.unwrap_or_default() || thorough);
            }
        }
    }
}

/// Whether a change of the host's links asks for a look at devices, and at all of them.
fn look_for(change: &Change, plugger: &Plugger) -> Option<bool> {
    match change {
        Change::LinkChanged(link) if link.name.ends_with(INTERNAL) => Some(false),
        // DEL takes the port before the link.
        Change::LinkGone(link) if is_host_end(&link.name) => {
            plugger.ovs.view().port(&link.name).is_some().then_some(false)
        }
        Change::Lost => Some(true),
        _ => None,
    }
}
