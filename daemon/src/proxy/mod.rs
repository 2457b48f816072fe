//! The kube-proxy replacement (`--kube-proxy-replacement`): serves Services in the node's own network stack.
//!
//! [`state`] follows Services and EndpointSlices, [`ruleset`] turns its changes into nftables transactions, and this
//! file applies them. The rules stay in place while the daemon is down.
//!
//! A change writes only the elements that differ, in one transaction. A new daemon replaces the rules only after it has
//! listed all Services and EndpointSlices. The cost of a packet's lookup depends on neither the number of Services nor
//! that of endpoints.

mod conntrack;
mod flows;
mod frontend;
mod health;
pub(crate) mod node_ports;
mod reserved;
mod ruleset;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use self::frontend::{Address, Node};
use self::health::Health;
use self::reserved::Reserved;
use self::ruleset::{Ruleset, TABLE};
use self::state::State;
use crate::base::flags::{Flags, ProxyFlags};
use crate::host::firewall::Result;
use crate::host::nft::{self, apply, has_table};
use crate::host::sys::trim_heap;
use crate::kube::services::ProxyWatches;
use crate::kube::{Cluster, EventType, ObjectRef, Recorder, Subscriptions};
use crate::ovs::Ovs;

const FAMILIES: [&str; 2] = ["ip", "ip6"];
/// How often the tables are checked for having been flushed or deleted.
const CHECK: Duration = Duration::from_secs(10);
/// How often they are rewritten, which undoes any other manual change.
const REWRITE: Duration = Duration::from_secs(3600);
/// The pause after a failed rewrite.
const RETRY: Duration = Duration::from_secs(2);

/// What the caller of [`run`] follows.
pub(crate) struct Sources {
    pub(crate) watches: Arc<ProxyWatches>,
    /// Knows the tunnel addresses, on which ports are reserved.
    pub(crate) ovs: Ovs,
    /// What [`node_ports`] publishes, if the flags name CIDRs.
    pub(crate) node_ports: watch::Receiver<Option<Vec<IpAddr>>>,
    pub(crate) tenants: runtime::serve::Tenants,
}

/// Serves Services until cancelled. Without the flag, it only removes the tables of an earlier run.
pub(crate) async fn run(
    flags: Arc<Flags>,
    cluster: Arc<Cluster>,
    Sources { watches, ovs, node_ports, tenants }: Sources,
    recorder: Recorder,
    cancel: CancellationToken,
) {
    if !flags.kube_proxy_replacement {
        if flags.proxy != ProxyFlags::default() {
            tracing::warn!(
                "--nodeport-addresses and the conntrack flags have no effect; add --kube-proxy-replacement"
            );
        }
        if let Err(error) = remove().await {
            tracing::warn!(%error, "failed to remove the rules of the kube-proxy replacement");
        }
        return cancel.cancelled().await;
    }
    let node = flags.node_name();
    let ((health, reported), (flows, changed_flows)) =
        (watch::channel(Health::default()), mpsc::unbounded_channel());
    let proxy = Proxy {
        flags: &flags,
        ovs,
        node: &node,
        watches: &watches,
        cluster: &cluster,
        recorder: &recorder,
        health,
        flows,
    };
    tokio::select! {
        () = cancel.cancelled() => {}
        () = proxy.run(&flags.proxy, node_ports) => {}
        () = health::serve(flags.proxy_healthz_port, reported, &node, &recorder, &tenants) => {}
        () = flows::delete_stale(changed_flows) => {}
    }
}

/// Deletes the tables, and returns whether there were any.
///
/// # Errors
/// If they exist and cannot be deleted.
pub(crate) async fn remove() -> Result<bool> {
    let exist = has_table(TABLE).await?;
    if exist {
        apply(&FAMILIES.map(ruleset::delete_table).concat()).await?;
    }
    Ok(exist)
}

/// Empty after a failure, which makes the caller write the tables again.
async fn list(kind: &str, family: &str, name: &str) -> String {
    nft::list(&[kind, family, TABLE, name]).await.unwrap_or_default()
}

/// What the kernel's tables hold.
struct Applied {
    state: State,
    ruleset: Ruleset,
    written: Instant,
    checked: Instant,
}

struct Proxy<'a> {
    flags: &'a Flags,
    ovs: Ovs,
    node: &'a str,
    watches: &'a ProxyWatches,
    cluster: &'a Cluster,
    recorder: &'a Recorder,
    health: watch::Sender<Health>,
    flows: mpsc::UnboundedSender<flows::Backends>,
}

impl Proxy<'_> {
    async fn run(&self, settings: &ProxyFlags, mut selected: watch::Receiver<Option<Vec<IpAddr>>>) {
        let ProxyWatches { services, slices, node } = self.watches;
        let mut objects = Subscriptions::default()
            .and(services.subscribe())
            .and(slices.subscribe())
            .and(node.subscribe())
            .and(self.cluster.nodes.subscribe());
        let (mut applied, mut failing) = (None::<Applied>, false);
        let (mut refused, mut sized) = (BTreeMap::new(), false);
        loop {
            objects.mark_unchanged();
            let node_ports = selected.borrow_and_update().clone();
            // A partial list would remove Services that an earlier run still serves.
            if let Some(own) = node.object(&self.node.into()).filter(|_| services.synced() && slices.synced())
                && let Some(node_ports) = node_ports
                    .or_else(|| settings.nodeport_addresses.is_empty().then(|| own.addresses.clone()))
            {
                let node = Node {
                    name: self.node.to_owned(),
                    zone: own.zone.clone(),
                    addresses: own.addresses.clone(),
                    node_ports,
                };
                let result = self.sync(applied.take(), node).await;
                self.health.send_if_modified(|health| {
                    let ports =
                        result.as_ref().map_or(&health.ports, |applied| &applied.state.health_ports).clone();
                    let new = Health { synced: result.is_ok(), draining: own.draining, ports };
                    std::mem::replace(health, new) != *health
                });
                match result {
                    Ok(new) => {
                        for (key, claim @ (uid, address)) in &new.state.refused {
                            if refused.get(key) != Some(claim) {
                                self.report_reserved(ObjectRef::service(&key.0, &key.1, uid), address);
                            }
                        }
                        refused.clone_from(&new.state.refused);
                        if !std::mem::replace(&mut sized, true) {
                            conntrack::configure(settings);
                        }
                        (applied, failing) = (Some(new), false);
                    }
                    Err(error) => {
                        if !std::mem::replace(&mut failing, true) {
                            self.report(&error.to_string());
                        }
                        sleep(RETRY).await;
                        continue;
                    }
                }
            }
            let now = Instant::now();
            let check = applied.as_ref().map(|applied| applied.checked + CHECK).filter(|check| *check > now);
            tokio::select! {
                _ = objects.changed() => {}
                Ok(()) = selected.changed() => {}
                () = sleep_until(check.unwrap_or(now + CHECK)) => {}
            }
        }
    }

    fn report_reserved(&self, service: ObjectRef, address: &Address) {
        let message = format!(
            "{} is not served, because that port is reserved for OVN or Kubernetes. Use another port, \
             external IP or load balancer address",
            SocketAddr::new(address.ip, address.port)
        );
        self.recorder.record_once(service, EventType::Warning, "ServicePortReserved", message);
    }

    fn report(&self, error: &str) {
        // nft repeats the failed line, which can be very long.
        let message = format!(
            "Cannot write the nftables rules for Services, so they no longer follow their endpoints on this node. \
             They need nf_tables of Linux 5.6 or later: {error:.300}"
        );
        tracing::error!("{message}");
        self.recorder.record(
            ObjectRef::node(self.node, ""),
            EventType::Warning,
            "ServiceProxyFailed",
            message,
        );
    }

    /// Updates the tables, or rewrites them if their content is in doubt.
    async fn sync(&self, applied: Option<Applied>, node: Node) -> Result<Applied> {
        let (services, slices) = (self.watches.services.get(), self.watches.slices.get());
        let peers = self.cluster.nodes.get().objects;
        let reserved = Reserved::new(self.flags, &node, &peers, &slices, Some(&self.ovs));
        let families: BTreeSet<&str> = node.addresses.iter().copied().map(ruleset::family).collect();
        // Only the old state knows the frontends that are gone.
        let mut changed_flows = flows::Backends::new();
        if let Some(mut applied) = applied {
            let before =
                applied.state.update(services.clone(), slices.clone(), peers.clone(), reserved.clone());
            changed_flows = flows::changed(&before, &applied.state);
            if applied.state.node == node && applied.written.elapsed() < REWRITE {
                match apply(&applied.ruleset.changes(&before, &applied.state)).await {
                    Ok(()) if is_intact(&mut applied, &families).await => {
                        let _ = self.flows.send(changed_flows);
                        return Ok(applied);
                    }
                    Ok(()) => tracing::warn!("the nftables rules for Services were removed; rewriting them"),
                    Err(error) => tracing::warn!(
                        "failed to update Services; rewriting all rules: {:.300}",
                        error.to_string()
                    ),
                }
            }
        }
        let (mut state, mut ruleset) = (State::new(node), Ruleset::default());
        let before = state.update(services, slices, peers, reserved);
        changed_flows.extend(flows::changed(&before, &state));
        rewrite(&families, &state.node, ruleset.changes(&before, &state)).await?;
        let _ = self.flows.send(changed_flows);
        tracing::info!(frontends = before.frontends.len(), "wrote the nftables rules for Services");
        drop(before);
        tokio::task::spawn_blocking(trim_heap);
        Ok(Applied { state, ruleset, written: Instant::now(), checked: Instant::now() })
    }
}

/// Whether the tables still have their rules. It checks at most once per [`CHECK`].
async fn is_intact(applied: &mut Applied, families: &BTreeSet<&str>) -> bool {
    if applied.checked.elapsed() >= CHECK {
        applied.checked = Instant::now();
        for family in families {
            if !list("chain", family, "dispatch").await.contains("@services") {
                return false;
            }
        }
    }
    true
}

/// Replaces the tables atomically, keeping clients' affinity.
async fn rewrite(families: &BTreeSet<&str>, node: &Node, content: String) -> Result<()> {
    let (mut script, mut affinity) = (FAMILIES.map(ruleset::delete_table).concat(), String::new());
    for family in families {
        script += &ruleset::empty_table(family, &[&*node.addresses, &node.node_ports].concat());
        affinity += &list("set", family, "affinity").await;
    }
    script += &content;
    drop(content);
    // Another release may have given the set another type.
    if affinity.contains("elements") && apply(&format!("{script}{affinity}")).await.is_ok() {
        return Ok(());
    }
    apply(&script).await
}
