//! The reconcile loop of underlay Service flows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::desired::{self, COOKIE, COOKIES, DesiredFlows, desired_flows};
use crate::host::netlink::Change;
use crate::kube::Subscriptions;
use crate::kube::{EventType, ObjectRef, PodKey};
use crate::node::context::NodeContext;
use crate::node::reconcile::{Pace, Scheduler};
use crate::ovs::View;
use crate::ovs::openflow::{Error, Session, flow};

/// The resync interval.
const RESYNC: Duration = Duration::from_secs(15);
/// The initial retry delay, doubled up to [`RETRY_MAX`].
const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// The debounce delay.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// Priority of the flows of older versions.
const OBSOLETE: u16 = 10_001;
/// Reason of the event of a Service that cannot be served.
const FAILED: &str = "UnderlayServiceFlowFailed";

/// A task that monitors a bridge's flows; aborted on drop.
struct FlowMonitor(JoinHandle<()>);

impl Drop for FlowMonitor {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The reconciler of underlay Service flows.
pub struct UnderlayLb {
    context: NodeContext,
    /// Where the bridges' management sockets are.
    folder: PathBuf,
    /// Monitors of the bridges that have managed flows.
    watches: BTreeMap<String, FlowMonitor>,
    changed: (mpsc::Sender<()>, mpsc::Receiver<()>),
    /// The connection state and desired flows of the last pass.
    carried: Option<(bool, DesiredFlows)>,
    /// Bridges already checked for flows of older versions.
    swept: BTreeSet<String>,
    /// The last problem reported for each Service.
    reported: BTreeMap<PodKey, (String, String)>,
    /// The last error logged for each bridge.
    broken: BTreeMap<String, String>,
}

impl UnderlayLb {
    /// Creates the reconciler; `folder` holds the bridges' management sockets.
    pub fn new(context: NodeContext, folder: PathBuf) -> Self {
        Self {
            context,
            folder,
            watches: BTreeMap::new(),
            changed: mpsc::channel(1),
            carried: None,
            swept: BTreeSet::new(),
            reported: BTreeMap::new(),
            broken: BTreeMap::new(),
        }
    }

    /// Runs until cancelled. The flows stay.
    pub async fn run(mut self, changes: broadcast::Receiver<Change>, cancel: CancellationToken) {
        let cluster = self.context.cluster.clone();
        let objects = Subscriptions::default()
            .and(cluster.services.subscribe())
            .and(cluster.subnets.subscribe())
            .and(cluster.vlans.subscribe());
        let pace = Pace::new(RESYNC, RETRY, RETRY_MAX);
        let mut scheduler = Scheduler::new(objects, &self.context.ovs.clone(), changes, pace, cancel);
        loop {
            let Some(ok) = scheduler.pass(self.pass()).await else { return };
            // Ports of pods come and go without waking the loop.
            let (context, carried) = (&self.context, &self.carried);
            let has_changed = |view: &View| {
                carried.as_ref().is_some_and(|(connected, desired_flows)| {
                    *connected != view.is_connected() || *desired_flows != wanted(context, view)
                })
            };
            let flows = &mut self.changed.1;
            let other = async {
                let _ = flows.recv().await;
            };
            if !scheduler.wait(ok, has_changed, |_| false, other).await {
                return;
            }
            tokio::time::sleep(DEBOUNCE).await;
            while self.changed.1.try_recv().is_ok() {}
        }
    }

    /// Runs one pass and returns whether it succeeded.
    pub async fn pass(&mut self) -> bool {
        let view = self.context.ovs.view();
        let desired_flows = wanted(&self.context, &view);
        self.carried = Some((view.is_connected(), desired_flows.clone()));
        let cluster = &self.context.cluster;
        // An object that is not listed yet must not count as deleted.
        let known = cluster.services.synced() && cluster.subnets.synced() && cluster.vlans.synced();
        if !view.is_connected() || !known {
            return true;
        }
        self.report(&desired_flows);
        self.watches.retain(|bridge, _| desired_flows.bridges.contains_key(bridge));
        self.broken.retain(|bridge, _| desired_flows.bridges.contains_key(bridge));
        self.swept.retain(|bridge| desired_flows.bridges.contains_key(bridge));
        let mut ok = true;
        for (bridge, flows) in &desired_flows.bridges {
            match self.carry_out(bridge, flows).await {
                Ok(()) => {
                    if self.broken.remove(bridge).is_some() {
                        tracing::info!(bridge, "Service flows are up to date");
                    }
                }
                // A new bridge has no socket yet, so log only if it needs flows.
                Err(error) => {
                    ok = false;
                    let error = error.to_string();
                    if !flows.is_empty() && self.broken.get(bridge) != Some(&error) {
                        tracing::warn!(bridge, error, "failed to update Service flows");
                        self.broken.insert(bridge.clone(), error);
                    }
                }
            }
        }
        ok
    }

    async fn carry_out(&mut self, bridge: &str, flows: &BTreeSet<flow::Flow>) -> Result<(), Error> {
        if flows.is_empty() {
            self.watches.remove(bridge);
        } else if self.watches.get(bridge).is_none_or(|watch| watch.0.is_finished()) {
            // Subscribe before listing, so that no change is missed.
            let watch = self.watch(bridge).await?;
            self.watches.insert(bridge.to_owned(), watch);
        }
        let mut session = Session::open(&self.folder, bridge).await?;
        let have = session.flows(COOKIE, COOKIES).await?;
        let (mut gone, new) = flow::difference(&have, flows);
        // Older Kube-OVN versions installed flows that override these and are recognisable only by priority.
        let older = if self.swept.contains(bridge) { Vec::new() } else { session.flows(0, 0).await? };
        gone.extend(older.iter().filter(|flow| flow.priority == OBSOLETE));
        if gone.is_empty() && new.is_empty() {
            self.swept.insert(bridge.to_owned());
            return Ok(());
        }
        session.exchange(&gone, &new).await?;
        self.swept.insert(bridge.to_owned());
        tracing::info!(bridge, gone = gone.len(), new = new.len(), "updated Service flows");
        self.context
            .feed
            .say("service-flows", json!({ "bridge": bridge, "gone": gone.len(), "new": new.len() }));
        crate::base::failpoint::done("exchange flows of Services").await;
        Ok(())
    }

    async fn watch(&self, bridge: &str) -> Result<FlowMonitor, Error> {
        let mut session = Session::open(&self.folder, bridge).await?;
        session.watch().await?;
        let changed = self.changed.0.clone();
        Ok(FlowMonitor(tokio::spawn(async move {
            // One pending notification is enough.
            while session.changed().await.is_ok() {
                let _ = changed.try_send(());
            }
            let _ = changed.try_send(());
        })))
    }

    fn report(&mut self, desired_flows: &DesiredFlows) {
        for (key, problem) in &desired_flows.problems {
            if self.reported.get(key) != Some(problem) {
                let ((namespace, name), (uid, reason)) = (key, problem);
                let message = format!("Service {namespace}/{name}: {reason}");
                tracing::warn!(message, "cannot install flows for a Service");
                let object = ObjectRef::service(namespace, name, uid);
                // Every node on the network reports the same problem.
                self.context.recorder.record_once(object, EventType::Warning, FAILED, message);
            }
        }
        self.reported.clone_from(&desired_flows.problems);
    }
}

fn wanted(context: &NodeContext, view: &View) -> DesiredFlows {
    let cluster = &context.cluster;
    let (services, subnets, vlans) = (cluster.services.get(), cluster.subnets.get(), cluster.vlans.get());
    let objects =
        desired::Objects { services: &services.objects, subnets: &subnets.objects, vlans: &vlans.objects };
    desired_flows(view, objects)
}
