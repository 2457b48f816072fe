//! The loop that drives [`Gateway`]: it reconciles the host's routes and firewall on object changes, [`drift`]
//! reports and a periodic resync.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use crate::base::changes::Changes;
use crate::base::flags::Flags;
use crate::base::supervise;
use crate::host::drift;
use crate::host::firewall::Tools;
use crate::host::install::{enable_forwarding, loosen_reverse_path};
use crate::host::netlink::{self, ALL_LINKS, Change, MAIN_TABLE, Route, waiting};
use crate::host::sys::SysctlOutcome;
use crate::kube::{EventType, IpView, NodeView, ObjectRef, PodView, Snapshot, SubnetView};
use crate::node::api_path::ApiPath;
use crate::node::api_path::routes::RouteGuard;
use crate::node::init::{Join, NodeStatus};
use crate::node::other_plugin::OtherPlugin;
use crate::node::pause;
use crate::ovs::OVN0;
use crate::pod::plug::Plugger;
use crate::routing::{Clamp, Config, Counters, DefaultVpcTracker, Gateway, Inputs, JoinInput, Objects};

/// The resync interval.
const RESYNC: Duration = Duration::from_secs(60);
/// A resync waits for this long a pause in CNI calls, so that its subprocesses do not slow pod starts.
const QUIET: Duration = Duration::from_secs(10);
const MAX_RESYNC: Duration = Duration::from_secs(600);
/// The debounce delay.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The minimum interval between passes triggered by firewall or sysctl events.
const HINTS: Duration = Duration::from_secs(1);
/// The retry delay.
const RETRY: Duration = Duration::from_secs(3);

/// The host reconciler.
pub(crate) struct HostLoop {
    /// Flags.
    pub(crate) flags: Arc<Flags>,
    /// Watched objects, the host's network.
    pub(crate) plugger: Arc<Plugger>,
    /// Changes of the host's network.
    pub(crate) changes: broadcast::Receiver<Change>,
    /// Where drift polling publishes its changes.
    pub(crate) reports: broadcast::Sender<Change>,
    /// Set once the host state has been applied.
    pub(crate) applied: watch::Sender<bool>,
    /// The diagnostics change feed.
    pub(crate) feed: Changes,
    /// The node's status, for the tunnel link and MTU.
    pub(crate) status: watch::Receiver<NodeStatus>,
    /// Counters to follow once their chains exist.
    pub(crate) counters: Arc<Counters>,
    /// Which Subnets are in the default VPC.
    pub(crate) home: DefaultVpcTracker,
    /// The pods whose replies have to be brought back.
    pub(crate) rerouted: PodAddresses,
    pub(crate) database_clients: PodAddresses,
    /// The path to the API server, which no route may cut.
    pub(crate) api_path: ApiPath,
}

/// What [`super::rerouted`] and [`super::ovn::database_clients`] publish.
type PodAddresses = watch::Receiver<Option<BTreeSet<ipnet::IpNet>>>;

/// Subscriptions to the objects that the inputs depend on.
struct Watched {
    /// Kinds whose changes always wake the loop. Unchanged inputs cause no pass.
    any: crate::kube::Subscriptions,
    /// Pods change constantly and matter only for policy routing.
    pods: watch::Receiver<Snapshot<PodView>>,
    /// Their IP objects, likewise.
    ips: watch::Receiver<Snapshot<IpView>>,
    /// Pods or IP objects are not listed yet.
    awaits_pods: bool,
    rerouted: PodAddresses,
    database_clients: PodAddresses,
    routes: RouteGuard,
}

impl Watched {
    fn of(host: &HostLoop) -> Self {
        let cluster = &host.plugger.cluster;
        let any = crate::kube::Subscriptions::default()
            .and(cluster.nodes.subscribe())
            .and(cluster.subnets.subscribe())
            .and(cluster.service_cidrs.subscribe())
            .and(cluster.fetched_ips.subscribe())
            .and(cluster.own_node.subscribe());
        Self {
            any,
            pods: cluster.pods.subscribe(),
            ips: cluster.ips.subscribe(),
            awaits_pods: true,
            routes: RouteGuard::new(&host.api_path),
            rerouted: host.rerouted.clone(),
            database_clients: host.database_clients.clone(),
        }
    }

    fn mark_unchanged(&mut self) {
        self.any.mark_unchanged();
        self.pods.mark_unchanged();
        self.ips.mark_unchanged();
    }

    /// Waits for an object to change. Returns `false` if the watches have stopped.
    async fn changed(&mut self, by_pod: bool) -> bool {
        tokio::select! {
            watched = self.any.changed() => watched,
            Ok(()) = self.rerouted.changed() => true,
            Ok(()) = self.database_clients.changed() => true,
            () = self.routes.changed() => true,
            changed = self.pods.changed(), if by_pod => changed.is_ok(),
            changed = self.ips.changed(), if by_pod => changed.is_ok(),
        }
    }
}

impl HostLoop {
    /// Runs until cancelled.
    pub(crate) async fn run(mut self, cancel: CancellationToken) {
        let objects = Watched::of(&self);
        let mut gateway = loop {
            match Gateway::new(Tools::system(), Some(self.plugger.host.netlink.clone())).await {
                Ok(gateway) => break gateway,
                Err(error) => {
                    tracing::warn!(error = %error, "failed to initialise the host firewall; retrying")
                }
            }
            tokio::select! {
                () = cancel.cancelled() => return,
                () = tokio::time::sleep(RETRY) => {}
            }
        };
        gateway.secondary = self.flags.non_primary_cni_mode;
        gateway.previous_pods = self.flags.features.previous_pod_cidrs.to_vec();
        if let Err(error) = OtherPlugin::remove_unused(&gateway).await {
            tracing::warn!(error = %error, "failed to remove the rules for another plugin's pods");
        }
        let host = self.plugger.host.clone();
        let poll = drift::look(host, gateway.backend(), self.reports.clone(), cancel.clone());
        supervise::beside(poll, self.keep(gateway, objects, cancel)).await;
    }

    async fn keep(&mut self, mut gateway: Gateway, mut objects: Watched, cancel: CancellationToken) {
        let cluster = self.plugger.cluster.clone();
        let mut last: Option<Inputs> = None;
        let mut failing = false;
        let mut guard = OtherPlugin::new();
        let mut verified = Instant::now();
        let mut reported = BTreeSet::new();
        loop {
            if cancel.run_until_cancelled(pause::wait()).await.is_none() {
                return;
            }
            let exclusions = objects.routes.exclusions();
            if exclusions != gateway.exclusions {
                gateway.exclusions = exclusions;
                last = None;
            }
            objects.mark_unchanged();
            // Without them, the policy rules of all local pods would look stale.
            objects.awaits_pods = !(cluster.pods.synced() && cluster.ips.synced());
            let rerouted = objects.rerouted.borrow_and_update().clone();
            if let Some(nets) = rerouted.as_ref().filter(|nets| **nets != gateway.rerouted) {
                (gateway.rerouted, last) = (nets.clone(), None);
            }
            let clients = objects.database_clients.borrow_and_update().clone();
            if let Some(nets) = clients.as_ref().filter(|nets| **nets != gateway.database_clients) {
                gateway.database_clients = nets.clone();
                last = None;
            }
            let ready = rerouted.is_some()
                && clients.is_some()
                && cluster.nodes.synced()
                && cluster.subnets.synced()
                && cluster.service_cidrs.get().settled()
                && !objects.awaits_pods;
            let inputs = if ready { self.inputs(&gateway).await } else { Ok(None) };
            let inputs = inputs.unwrap_or_else(|error| {
                self.report_unreadable(&error, &mut reported);
                failing = true;
                None
            });
            let due = verified.elapsed() >= RESYNC && self.is_quiet(verified);
            if let Some(inputs) = inputs
                && (failing || due || last.as_ref() != Some(&inputs))
            {
                last = self.pass(&mut gateway, &mut guard, &mut objects.routes, inputs, &mut reported).await;
                failing = last.is_none();
                verified = Instant::now();
            }
            let host = &self.plugger.host.netlink;
            let freed = if ready { Ok(()) } else { objects.routes.free_path(host).await };
            if let Err(error) = freed.and(objects.routes.judge(host).await) {
                tracing::warn!(%error, "failed to keep the path to the API server open; retrying");
                failing = true;
            }
            if objects.routes.exclusions() != gateway.exclusions {
                continue;
            }
            let pause = if failing { RETRY } else { RESYNC.saturating_sub(verified.elapsed()).max(RETRY) };
            if !self.wait(&mut objects, pause, verified, &mut last, &cancel).await {
                return;
            }
        }
    }

    /// Waits for the next trigger, clearing `last` if the host itself changed. Returns `false` on shutdown.
    async fn wait(
        &mut self,
        objects: &mut Watched,
        pause: Duration,
        passed: Instant,
        last: &mut Option<Inputs>,
        cancel: &CancellationToken,
    ) -> bool {
        let mut gather = DEBOUNCE;
        let sleep = tokio::time::sleep(pause);
        tokio::pin!(sleep);
        let mut views = self.plugger.ovs.subscribe();
        let tables: BTreeSet<u32> = last
            .iter()
            .flat_map(|inputs| &inputs.subnets)
            .filter_map(|subnet| subnet.external_egress.as_ref())
            .map(|egress| egress.table)
            .collect();
        let of_pods = |inputs: &Inputs| {
            inputs.subnets.iter().any(|subnet| subnet.distributed && subnet.external_egress.is_some())
        };
        let by_pod = objects.awaits_pods || last.as_ref().is_some_and(of_pods);
        let known = last.as_ref().map(|inputs| inputs.other_node_addresses.clone());
        let has_changed = |view: &crate::ovs::View| {
            known.as_ref().is_some_and(|known| !view.tunnel_peers().is_subset(known))
        };
        loop {
            tokio::select! {
                () = cancel.cancelled() => return false,
                () = &mut sleep => return true,
                // Every ADD changes the database; only new tunnels matter here.
                changed = views.wait_for(has_changed) => { if changed.is_err() { return false } break }
                watched = objects.changed(by_pod) => { if !watched { return false } break }
                change = self.changes.recv() => {
                    let link = last.as_ref().and_then(|inputs| inputs.join.as_ref()).map(|join| join.link);
                    let concerns = match &change {
                        Ok(change) => concerns(change, link, &tables),
                        Err(broadcast::error::RecvError::Lagged(_)) => true,
                        Err(broadcast::error::RecvError::Closed) => return false,
                    };
                    if concerns {
                        *last = None;
                        if matches!(change, Ok(Change::Filter | Change::Sets | Change::Setting(_))) {
                            gather = gather.max(HINTS.saturating_sub(passed.elapsed()));
                        }
                        break;
                    }
                }
            }
        }
        tokio::time::sleep(gather).await;
        // What came meanwhile is covered by the pass that follows.
        let link = last.as_ref().and_then(|inputs| inputs.join.as_ref()).map(|join| join.link);
        for change in waiting(&mut self.changes) {
            if concerns(&change, link, &tables) {
                *last = None;
            }
        }
        true
    }

    fn is_quiet(&self, verified: Instant) -> bool {
        self.plugger.idle() >= QUIET || verified.elapsed() >= MAX_RESYNC
    }

    /// Gathers the inputs; `None` until all are known.
    ///
    /// # Errors
    /// If the host's routes cannot be read.
    async fn inputs(&mut self, gateway: &Gateway) -> Result<Option<Inputs>, netlink::Error> {
        let cluster = self.plugger.cluster.clone();
        let (nodes, subnets, cidrs) =
            (cluster.nodes.get(), cluster.subnets.get(), cluster.service_cidrs.get());
        let Some(node) = nodes.objects.get(self.plugger.node.as_str()) else { return Ok(None) };
        let needed = subnets.objects.values().any(|subnet| selects_gateways(subnet));
        let Some(labels) = self.labels(needed) else { return Ok(None) };
        let (pods, watched, fetched) = (cluster.pods.get(), cluster.ips.get(), cluster.fetched_ips.get());
        let unwatched = fetched.objects.iter().filter(|(name, _)| !watched.objects.contains_key(*name));
        let ips = watched.objects.iter().chain(unwatched).map(|(_, ip)| &**ip).collect();
        let join = self.join(node).await;
        let staying = self.staying(&subnets, join.as_ref()).await?;
        let inputs = Inputs::gather(Objects {
            subnets: subnets.objects.values().map(|subnet| &**subnet).collect(),
            node,
            nodes: nodes.objects.values().map(|node| &**node).collect(),
            service_cidrs: cidrs.objects.values().map(|cidr| &**cidr).collect(),
            service_cluster_ip_range: &self.flags.service_cluster_ip_range,
            cluster_router: &self.flags.cluster_router,
            node_switch: &self.flags.node_switch,
            join,
            tunnel_peers: self.plugger.ovs.view().tunnel_peers(),
            // A rule that names one of those sets would keep `kube-proxy --cleanup` from deleting it.
            proxy_sets: if self.flags.kube_proxy_replacement {
                Default::default()
            } else {
                gateway.proxy_sets().clone()
            },
            pods: pods.objects.values().map(|pod| &**pod).collect(),
            ips,
            node_labels: labels,
            staying,
            config: self.config(),
        });
        Ok(Some(inputs))
    }

    /// Subnets that are still served although the controller has not pinned them yet.
    async fn staying(
        &mut self,
        subnets: &Snapshot<SubnetView>,
        join: Option<&JoinInput>,
    ) -> Result<BTreeSet<String>, netlink::Error> {
        let (now, router) = (Instant::now(), self.flags.cluster_router.as_str());
        let subnets: Vec<_> = subnets.objects.values().map(|subnet| &**subnet).collect();
        let mut routed = BTreeSet::new();
        // Asked only where it makes a difference.
        if let Some(join) = join.filter(|_| self.home.depends_on_routes(&subnets, router, now)) {
            let routes = self.plugger.host.netlink.routes().await?.into_iter();
            let over_ovn0 = |route: &Route| route.link == Some(join.link) && route.table == MAIN_TABLE;
            routed = routes.filter(over_ovn0).map(|route| route.destination).collect();
        }
        Ok(self.home.staying(&subnets, router, &routed, now))
    }

    fn config(&self) -> Config {
        let status = self.status.borrow();
        let clamp = match (&status.tunnel_interface, status.mtu) {
            (Some(link), Some(mtu)) if self.flags.clamp_mss => Some(Clamp { link: link.clone(), mtu }),
            _ => None,
        };
        Config {
            refused_tcp: self.flags.refused_tcp(),
            refused_udp: self.flags.refused_udp(),
            node_local_dns: self.flags.node_local_dns_ip.0.clone(),
            clamp,
            counters: self.flags.enable_metrics,
            probe_proxy: self.flags.proxies_probes(),
            ..Config::default()
        }
    }

    /// This node's labels if `needed` (`None` until they are known), else an empty map.
    fn labels(&self, needed: bool) -> Option<BTreeMap<String, String>> {
        let own = self.plugger.cluster.own_node.get();
        let labels = || own.objects.get(self.plugger.node.as_str()).map(|node| node.labels.clone());
        if needed { own.synced.then(|| labels().unwrap_or_default()) } else { Some(BTreeMap::new()) }
    }

    /// `ovn0`, once it is up with the node's addresses.
    async fn join(&self, node: &NodeView) -> Option<JoinInput> {
        let join = Join::read(node).ok()?;
        let host = &self.plugger.host.netlink;
        let link = host.link(OVN0).await.ok()?.filter(|link| link.up)?;
        let addresses = host.addresses(Some(link.index)).await.ok()?;
        let there = |net: &ipnet::IpNet| addresses.iter().any(|address| address.net == *net);
        join.addresses.iter().all(there).then(|| JoinInput {
            link: link.index,
            ips: join.addresses.iter().map(ipnet::IpNet::addr).collect(),
            gateways: join.gateways,
        })
    }

    /// Runs one pass and returns its inputs if it succeeded.
    async fn pass(
        &mut self,
        gateway: &mut Gateway,
        guard: &mut OtherPlugin,
        routes: &mut RouteGuard,
        mut inputs: Inputs,
        reported: &mut BTreeSet<String>,
    ) -> Option<Inputs> {
        self.let_forward(&inputs).await;
        let observed = match gateway.observe(&inputs).await {
            Ok(observed) => observed,
            Err(error) => {
                self.report_unreadable(&error, reported);
                return None;
            }
        };
        // ADD creates its pod's rule itself. Gather the inputs again after reading the rules, or a new rule could
        // look stale.
        if let Ok(Some(now)) = self.inputs(gateway).await
            && now.families() == inputs.families()
        {
            inputs = now;
        }
        routes.begin(&mut gateway.exclusions, &inputs, &observed.routes).await;
        let mut report = gateway.apply(&observed, &inputs).await;
        report.problems.extend(routes.problems(&gateway.exclusions, &inputs));
        if let Err(error) = guard.ensure(gateway, &self.plugger.ovs, &inputs).await {
            report.problems.push(format!("failed to write the rules for another plugin's pods: {error}"));
            report.retry = true;
        }
        if !report.changes.is_empty() {
            tracing::debug!(changes = ?report.changes);
            tracing::info!("updated the host's routes and firewall");
            self.plugger.metrics.host_changes(1);
            self.feed.say("host", json!({"report": report}));
        }
        let problems: BTreeSet<String> = report.problems.into_iter().chain(inputs.problems.clone()).collect();
        for problem in problems.difference(reported) {
            tracing::warn!(problem, "failed to reconcile the host network");
            self.warn_of(problem);
        }
        // Problems that need an operator wait for the next change or resync.
        let ok = !report.retry;
        *reported = problems;
        // Without ovn0 the routes are still to come.
        if inputs.join.is_some() {
            self.counters.follow(gateway.backend(), inputs.families()).await;
            self.applied.send_if_modified(|applied| !std::mem::replace(applied, true));
        }
        ok.then_some(inputs)
    }

    /// Reports that the host state could not be read.
    fn report_unreadable(&self, error: &dyn std::error::Error, reported: &mut BTreeSet<String>) {
        let problem = format!(
            "failed to read the host's routes and rules, so they are left unchanged: {error}; remedy: the \
             daemon needs CAP_NET_ADMIN in the host's namespace; retrying"
        );
        if reported.insert(problem.clone()) {
            tracing::warn!(problem);
            self.warn_of(&problem);
        }
    }

    fn warn_of(&self, problem: &str) {
        let node = ObjectRef::node(&self.plugger.node, &self.plugger.node);
        self.plugger.recorder.record(node, EventType::Warning, "HostNetworkProblem", problem.to_owned());
    }

    /// Restores the forwarding and reverse-path sysctls.
    async fn let_forward(&self, inputs: &Inputs) {
        let families: BTreeSet<_> = inputs.families().into_iter().collect();
        let ovn0 = inputs.join.is_some();
        let settings = move || {
            let mut changed = enable_forwarding(&families)?;
            if ovn0 && loosen_reverse_path(OVN0)? == SysctlOutcome::Written {
                changed.push(format!("{OVN0}: rp_filter=2"));
            }
            Ok(changed)
        };
        let done: std::io::Result<std::io::Result<Vec<String>>> =
            self.plugger.host.namespace.run_async(settings).await;
        match done.and_then(|result| result) {
            Ok(changed) if changed.is_empty() => {}
            Ok(changed) => {
                tracing::info!(?changed, "enabled IP forwarding");
                self.plugger.metrics.host_changes(1);
            }
            Err(error) => tracing::warn!(error = %error, "failed to enable IP forwarding"),
        }
    }
}

/// Whether which nodes are a subnet's gateways for external egress follows from labels.
fn selects_gateways(subnet: &SubnetView) -> bool {
    !subnet.external_egress_gateway.is_empty()
        && subnet.gateway_node.trim().is_empty()
        && !subnet.gateway_node_selectors.is_empty()
}

/// Whether a change of the host's network concerns routes to pods, or `tables` of external egress gateways.
fn concerns(change: &Change, ovn0: Option<u32>, tables: &BTreeSet<u32>) -> bool {
    match change {
        Change::LinkChanged(link) | Change::LinkGone(link) => {
            // ADD creates links constantly; only ovn0 matters.
            link.name == OVN0
        }
        Change::Address(address) => Some(address.index) == ovn0 && !address.link_scope,
        Change::RouteChanged(route) | Change::RouteGone(route) => {
            let to_pods = route.link.is_some() && (route.link == ovn0 || ovn0.is_none());
            tables.contains(&route.table) || (route.table == MAIN_TABLE && to_pods)
        }
        // Only policy routing has managed rules.
        Change::Rule => !tables.is_empty(),
        Change::Setting(index) => *index == ALL_LINKS || u32::try_from(*index).ok() == ovn0,
        Change::Filter | Change::Sets | Change::Lost => true,
        Change::Traffic => false,
    }
}

impl Plugger {
    /// How long no CNI call has run.
    pub(crate) fn idle(&self) -> Duration {
        if self.running.load(Ordering::Relaxed) > 0 {
            return Duration::ZERO;
        }
        self.last_call.lock().unwrap_or_else(std::sync::PoisonError::into_inner).elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_events_trigger_a_pass() {
        let (sender, mut changes) = broadcast::channel(2);
        let relevant = |change: &Change| concerns(change, Some(7), &BTreeSet::new());
        let drain =
            |changes: &mut _, relevant: fn(&Change) -> bool| waiting(changes).filter(relevant).count() > 0;
        assert!(!drain(&mut changes, relevant));
        sender.send(Change::Traffic).unwrap();
        assert!(!drain(&mut changes, relevant));
        for change in [Change::Traffic, Change::Filter] {
            sender.send(change).unwrap();
        }
        assert!(drain(&mut changes, relevant));
        for _ in 0..3 {
            sender.send(Change::Traffic).unwrap();
        }
        assert!(drain(&mut changes, relevant), "one of three was lost");
        assert!(!drain(&mut changes, relevant));
    }
}
