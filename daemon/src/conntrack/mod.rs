//! Deletes the conntrack entries of flows whose translation has changed.
//!
//! A flow keeps the addresses that its first packet got for as long as its client keeps sending. OVN can end the flows
//! of a removed backend, but cannot spare a draining one, and does nothing for NAT or for a new VIP.

mod stale;
mod translations;
mod zones;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use self::stale::Changes;
use crate::host::netlink::Netfilter;
use crate::kube::routed::Segment;
use crate::kube::rules::RuleWatches;
use crate::kube::service_links::ServiceLink;
use crate::kube::services::ProxyWatches;
use crate::kube::{Cluster, Reflector, SubnetView};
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
        let mut objects = self
            .rules
            .subscribe()
            .and(self.services.services.subscribe())
            .and(self.services.slices.subscribe())
            .and(self.links.subscribe())
            .and(self.segments.subscribe())
            .and(self.cluster.subnets.subscribe());
        self.ovs.connected().await;
        let mut changes = Changes::default();
        let mut pause = PAUSES.0;
        let mut due = Instant::now();
        loop {
            objects.mark_unchanged();
            if translations::read(&self).is_some_and(|current| changes.update(current, Instant::now())) {
                (pause, due) = (PAUSES.0, Instant::now());
            }
            let begun = Instant::now();
            if changes.is_pending() && due <= begun {
                match self.delete_stale(&changes).await {
                    Ok(ended) => changes.passed(ended, begun),
                    Err(error) => tracing::warn!(
                        error = format!("{error:#}"),
                        "failed to delete stale conntrack entries"
                    ),
                }
                (pause, due) = ((pause * 2).min(PAUSES.1), Instant::now() + pause);
            }
            // A pass reads the whole table, so constant changes get a fifth of the time at most.
            sleep((begun.elapsed() * 4).clamp(PAUSES.0, PAUSES.1)).await;
            tokio::select! {
                _ = objects.changed() => {}
                () = sleep_until(due), if changes.is_pending() => {}
            }
        }
    }

    fn vpc_of<'a>(&'a self, subnet: &'a SubnetView) -> &'a str {
        if subnet.vpc.is_empty() { &self.cluster_router } else { &subnet.vpc }
    }

    /// Returns the removed translations that flows still had.
    async fn delete_stale(&self, changes: &Changes) -> anyhow::Result<stale::Set> {
        let mut pass = changes.pass(zones::read(self));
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
