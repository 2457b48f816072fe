//! Deletes the conntrack entries of flows whose translation has changed. [`revoked`] blocks those that a rule forbids.
//!
//! A flow keeps the addresses that its first packet got for as long as its client keeps sending. OVN can end the flows
//! of a removed backend, but cannot spare a draining one, and does nothing for NAT or for a new VIP.

pub(crate) mod revoked;
mod stale;
mod translations;
mod zones;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::stale::{Changes, Pass};
use self::translations::Current;
use crate::host::netlink::Netfilter;
use crate::kube::routed::Segment;
use crate::kube::rules::RuleWatches;
use crate::kube::service_links::ServiceLink;
use crate::kube::services::ProxyWatches;
use crate::kube::{Cluster, Reflector, SubnetView, Subscriptions};
use crate::ovs::Ovs;
use crate::ovs::conntrack::userspace;

/// The pauses between passes double from the first to the second. OVN may apply a change after this node has seen it,
/// and until then a deleted entry comes back as it was.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(8));

pub(crate) struct Flows {
    pub(crate) node: String,
    pub(crate) cluster_router: String,
    /// Weir is a secondary CNI.
    pub(crate) secondary: bool,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) services: Arc<ProxyWatches>,
    pub(crate) rules: Arc<RuleWatches>,
    pub(crate) links: Arc<Reflector<ServiceLink>>,
    pub(crate) segments: Arc<Reflector<Segment>>,
    /// Weir's namespace.
    pub(crate) namespace: String,
    pub(crate) ovs: Ovs,
    /// The folder of ovs-vswitchd's control socket.
    pub(crate) folder: PathBuf,
}

impl Flows {
    pub(crate) async fn run(self) {
        let objects = self
            .rules
            .subscribe()
            .and(self.services.services.subscribe())
            .and(self.services.slices.subscribe())
            .and(self.links.subscribe())
            .and(self.segments.subscribe())
            .and(self.cluster.subnets.subscribe());
        self.ovs.connected().await;

        let changes = watch::Sender::new(Changes::default());
        let recording = record(objects, || translations::read(&self), &changes);
        tokio::join!(recording, self.follow(&changes));
    }

    /// Makes passes for as long as a change is recent.
    async fn follow(&self, changes: &watch::Sender<Changes>) {
        let mut updates = changes.subscribe();
        let mut pause = PAUSES.0;
        let mut due = Instant::now();
        loop {
            let is_pending = changes.borrow().is_pending();
            tokio::select! {
                biased;
                _ = updates.changed() => pause = PAUSES.0,
                () = sleep_until(due), if is_pending => {}
            }
            if !changes.borrow().is_pending() {
                continue;
            }

            let begun = Instant::now();
            let pass = changes.borrow().pass(zones::read(self));
            match self.delete_stale(pass).await {
                Ok(in_use) => {
                    // A pass is no update, which would reset the pause.
                    changes.send_if_modified(|changes| {
                        changes.passed(in_use, begun);
                        false
                    });
                }
                Err(error) => {
                    tracing::warn!(error = format!("{error:#}"), "failed to delete stale conntrack entries")
                }
            }
            due = Instant::now() + pause;
            pause = (pause * 2).min(PAUSES.1);

            // A pass reads the whole table, so constant changes get a fifth of the time at most.
            sleep((begun.elapsed() * 4).clamp(PAUSES.0, PAUSES.1)).await;
        }
    }

    fn vpc_of<'a>(&'a self, subnet: &'a SubnetView) -> &'a str {
        if subnet.vpc.is_empty() { &self.cluster_router } else { &subnet.vpc }
    }

    /// Returns the removed translations that flows still had.
    async fn delete_stale(&self, mut pass: Pass) -> anyhow::Result<stale::Set> {
        if self.ovs.view().is_userspace() {
            userspace::delete_flows(&self.folder, |flow| pass.is_stale(flow)).await?;
        }
        tokio::task::spawn_blocking(move || {
            Netfilter::open()?.delete_flows(|flow| pass.is_stale(flow))?;
            Ok(pass.in_use)
        })
        .await?
    }
}

/// Records the changes of translations, without waiting for a pass.
///
/// A backend that comes and goes between two reads is never seen to go, and would keep the flows that it got meanwhile.
async fn record(
    mut objects: Subscriptions,
    read: impl Fn() -> Option<Current>,
    changes: &watch::Sender<Changes>,
) {
    loop {
        objects.mark_unchanged();
        let begun = Instant::now();
        if let Some(current) = read() {
            changes.send_if_modified(|changes| changes.update(current, begun));
        }

        // A read visits every Service, so constant changes get a tenth of the time.
        sleep((begun.elapsed() * 9).min(PAUSES.0)).await;
        if !objects.changed().await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::host::netlink::{Flow, Tuple};
    use crate::kube::rules::Translation;
    use crate::kube::services::{Endpoint, EndpointSlice};

    #[tokio::test(start_paused = true)]
    async fn a_backend_that_serves_for_a_moment_loses_its_flows() {
        let [client, vip, first, second] =
            ["10.16.0.9:4000", "10.96.0.10:53", "10.16.0.2:53", "10.16.0.3:53"]
                .map(|text| text.parse::<SocketAddr>().unwrap());
        let slices = Reflector::<EndpointSlice>::new("endpointslices");
        let read = || {
            let slices = slices.get().objects;
            let endpoints = slices.values().flat_map(|slice| &slice.endpoints);
            let all = endpoints.map(|endpoint| Translation::Backend(vip.ip(), endpoint.ip)).collect();
            Some(Current { all, ..Current::default() })
        };

        let edits = async {
            for backend in [first, second] {
                let endpoint = Endpoint { ip: backend.ip(), ready: true, node: "n1".into(), hints: None };
                let slice =
                    EndpointSlice { service: "dns".into(), ports: [].into(), endpoints: [endpoint].into() };
                slices.put(("shop".into(), "dns".into()), Some(slice));
                sleep(Duration::from_millis(10)).await;
            }
        };
        let changes = watch::Sender::new(Changes::default());
        tokio::select! {
            biased;
            () = record(Subscriptions::default().and(slices.subscribe()), read, &changes) => {}
            () = edits => {}
        }

        let flow_to = |backend| Flow {
            protocol: 17,
            original: Tuple { source: client, destination: vip },
            reply: Tuple { source: backend, destination: client },
            zone: 5,
        };
        let mut pass = changes.borrow().pass(zones::Zones::new());
        assert!(pass.is_stale(&flow_to(first)));
        assert!(!pass.is_stale(&flow_to(second)));
    }
}
