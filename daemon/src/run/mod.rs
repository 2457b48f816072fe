//! Startup, task wiring and shutdown.
//!
//! Tasks can start in any order: each waits for what it needs and reports that in `/readyz`.

mod check;
pub mod cleanup;
mod cni;
mod features;
mod node;
pub(crate) mod preflight;
mod standby;
mod tunnel_nic;

pub use check::check;
pub use standby::stand_by;
pub use tunnel_nic::release_tunnel_nic;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ovsdb::Endpoint;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::api::readiness::Readiness;
use crate::base::changes::Changes;
use crate::base::flags::Flags;
use crate::base::supervise::{Tasks, until_end};
use crate::host::firewall::Tools;
use crate::host::hostnet::HostNet;
use crate::host::netlink::Change;
use crate::host::{drift, install};
use crate::kube::rules::RuleWatches;
use crate::kube::{Cluster, EventSink, WatchScope, client, spawn_watches};
use crate::node::context::NodeContext;
use crate::node::external::layer2;
use crate::node::host_firewall::saved;
use crate::node::init::{Initialiser, Inputs};
use crate::node::ovn::{certificate, daemons};
use crate::node::tunnels::mtu;
use crate::ovs::Ovs;
use crate::pod::plug::Plugger;
use crate::routing::Counters;
use crate::telemetry::metrics::Metrics;

/// How many host changes a slow subscriber may lag behind.
const CHANGES: usize = 4096;
/// How long calls in flight may take to end at shutdown: less than the manifest's `terminationGracePeriodSeconds`, 20.
const GRACE: Duration = Duration::from_secs(15);

/// What the tasks of a running daemon share.
struct Daemon {
    flags: Arc<Flags>,
    client: kube::Client,
    context: NodeContext,
    plugger: Arc<Plugger>,
    readiness: Readiness,
    counters: Arc<Counters>,
    layer2_health: layer2::Health,
    rules: Arc<RuleWatches>,
    /// Changes of the host's network.
    changes: broadcast::Sender<Change>,
    cancel: CancellationToken,
}

/// Runs the daemon until SIGTERM or SIGINT.
///
/// # Errors
/// For failures that waiting cannot fix: no API server configuration, missing privileges, or a socket that cannot be
/// bound.
pub async fn run(flags: Flags) -> anyhow::Result<()> {
    let flags = Arc::new(flags);
    let node = flags.node_name();
    tracing::info!(version = env!("CARGO_PKG_VERSION"), node, "kube-ovn-daemon is starting");
    tracing::info!(capabilities = capabilities(), "effective capabilities");
    review(&flags)?;
    if let Err(error) = saved::restore(&saved::path(&flags)).await {
        tracing::warn!(error = format!("{error:#}"), "failed to restore the saved host firewall");
    }

    let certificates = certificate::expiry(flags.features.node_certificates);
    let metrics = Arc::new(Metrics::new(&node).with_certificates(certificates));
    let client = client(&flags.kubeconfig, metrics.clone())
        .await
        .context("failed to load the API server configuration")?;
    let endpoints = flags.ovs_endpoints()?;
    anyhow::ensure!(
        !endpoints.iter().any(Endpoint::needs_tls),
        "--ovs-socket: TLS is not supported for the local database; give the path of its socket"
    );
    let host = open_host().await?;
    let mtu_before = mtu::before(&host.netlink).await;

    let cancel = CancellationToken::new();
    let _cancel_on_error = cancel.clone().drop_guard();
    // The watches outlive shutdown, as calls in flight may still wait on them.
    let watching = CancellationToken::new();
    let _watching = watching.clone().drop_guard();
    let cluster = Arc::new(cluster(&flags));
    let mut watches = spawn_watches(&client, watch_scope(&flags, &node), &cluster, &watching);
    let ovs = Ovs::connect(endpoints).measured(metrics.clone());
    let (sink, recorder) = EventSink::new(client.clone(), &node);
    let changes = broadcast::Sender::new(CHANGES);

    let mut tasks = Tasks::default();
    tasks.keep("Kubernetes watch", async move { drop(watches.join_next().await) });
    tasks.keep("event recorder", sink.run());
    tasks.once("signal handler", profiles());
    tasks.keep("netlink driver", host.netlink.ended());
    tasks.keep("netlink monitor", monitor(host.clone(), changes.clone()));
    tasks.keep("drift listener", drift::listen(host.clone(), changes.clone()));
    let (liveness, daemons) = watch::channel(daemons::Daemons::default());
    let follow = daemons::follow(flags.ovs_folder(), daemons::ovn_folder(), liveness, cancel.clone());
    tasks.keep("OVS and OVN liveness monitor", follow);

    let inputs = Inputs {
        flags: flags.clone(),
        node: node.clone(),
        client: Some(client.clone()),
        cluster: cluster.clone(),
        ovs: ovs.clone(),
        host: host.clone(),
        changes: changes.subscribe(),
    };
    let (initialiser, network, status) = Initialiser::new(inputs).await?;
    tasks.once("MTU monitor", mtu::tell(status.clone(), mtu_before, recorder.clone(), node.clone()));
    let plugger = Arc::new(Plugger::new(
        flags.clone(),
        Some(client.clone()),
        cluster.clone(),
        ovs.clone(),
        host.clone(),
        network,
        recorder.clone(),
        metrics.clone(),
    ));
    let (applied, host_applied) = watch::channel(false);
    let readiness =
        Readiness { cluster: cluster.clone(), ovs: ovs.clone(), node: status.clone(), daemons, host_applied };
    let feed = Changes::default();
    let daemon = Daemon {
        flags,
        context: NodeContext {
            node,
            client: Some(client.clone()),
            cluster,
            ovs,
            host,
            recorder,
            status,
            feed,
        },
        client,
        plugger,
        readiness,
        counters: Arc::new(Counters::new(Tools::system(), metrics)),
        layer2_health: layer2::Health::default(),
        rules: Arc::new(RuleWatches::new()),
        changes,
        cancel: cancel.clone(),
    };

    // The servers and the tasks in `last` are awaited at shutdown.
    let mut servers = JoinSet::new();
    let mut last = Tasks::default();
    // Sockets are bound before addresses move between interfaces.
    let _diagnostics_file = daemon.start_cni(&mut tasks, &mut servers).await?;
    daemon.start_node(&mut tasks, initialiser, applied).await?;
    daemon.start_features(&mut tasks, &mut last)?;

    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let asked = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let ended = until_end(asked, &mut servers, &mut tasks, &mut last).await;
    cancel.cancel();

    match &ended {
        Ok(()) => tracing::info!("kube-ovn-daemon is shutting down; pods keep their network"),
        Err(error) => tracing::error!("kube-ovn-daemon is exiting after a fatal error: {error:#}"),
    }
    let finish = async {
        while servers.join_next().await.is_some() {}
        last.end().await;
    };
    if tokio::time::timeout(GRACE, finish).await.is_err() {
        tracing::warn!("CNI calls were still in flight at shutdown; the runtime will retry them");
    }
    ended
}

/// Warns of flags without effect, and fails at the first fatal one.
fn review(flags: &Flags) -> anyhow::Result<()> {
    for flag in flags.without_effect() {
        tracing::warn!(flag = flag.flag, remedy = flag.remedy, "this flag has no effect");
    }
    match preflight::contradictions(flags).iter().find(|it| it.severity == preflight::Severity::Fatal) {
        Some(finding) => anyhow::bail!("{finding}"),
        None => Ok(()),
    }
}

/// The stores of the watched objects, still empty.
fn cluster(flags: &Flags) -> Cluster {
    // The bandwidth plugin fails if the host end already has a qdisc.
    let conflist = install::conflist::content(&flags.cni_conf_file, &flags.bind_socket);
    if conflist.is_ok_and(|content| install::conflist::handles_bandwidth(&content)) {
        tracing::info!("Kubernetes' bandwidth annotations are left to the chained plugin");
        return Cluster::default().without_bandwidth();
    }
    Cluster::default()
}

/// Ignores SIGUSR1 and SIGUSR2, which make Kube-OVN write profiles and would otherwise kill the process.
async fn profiles() {
    let signals = (signal(SignalKind::user_defined1()), signal(SignalKind::user_defined2()));
    let (Ok(mut one), Ok(mut two)) = signals else { return };
    loop {
        tokio::select! {
            _ = one.recv() => {}
            _ = two.recv() => {}
        }
        tracing::info!("no profiles are written at SIGUSR1 and SIGUSR2; use `perf` on the process");
    }
}

/// The process's effective capabilities, as the kernel writes them: hexadecimal, bit n is capability n.
fn capabilities() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    line.unwrap_or_default().trim().to_owned()
}

async fn open_host() -> anyhow::Result<HostNet> {
    HostNet::own()
        .await
        .context("failed to open the host's network namespace (the daemon needs CAP_NET_ADMIN)")
}

fn watch_scope<'a>(flags: &'a Flags, node: &'a str) -> WatchScope<'a> {
    WatchScope { node, external_gateway_namespace: &flags.external_gateway_config_ns }
}

/// Forwards netlink events to `changes`, resubscribing if the socket fails.
async fn monitor(host: HostNet, changes: broadcast::Sender<Change>) {
    loop {
        match host.monitor().await {
            Ok(mut monitor) => {
                // Events before the subscription were missed.
                let _ = changes.send(Change::Lost);
                while let Some(change) = monitor.next().await {
                    if !is_noise(&change) {
                        // There are no receivers during shutdown.
                        let _ = changes.send(change);
                    }
                }
                tracing::warn!("the netlink monitor closed; resubscribing");
            }
            Err(error) => tracing::warn!(error = %error, "failed to open the netlink monitor; retrying"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Link-local addresses and routes, which the kernel creates for every link. Nothing acts on them, and a burst of
/// pods would overflow the subscribers' buffers.
fn is_noise(change: &Change) -> bool {
    match change {
        Change::Address(address) => address.link_scope && address.net.addr().is_ipv6(),
        Change::RouteChanged(route) | Change::RouteGone(route) => match route.destination {
            ipnet::IpNet::V6(net) => net.addr().is_unicast_link_local() || net.addr().is_multicast(),
            ipnet::IpNet::V4(_) => false,
        },
        _ => false,
    }
}

/// `--install-cni-config`, run by an init container: installs the plugins next to this executable and enables
/// forwarding. The daemon installs the CNI configuration later, once it can serve.
///
/// # Errors
/// If a plugin cannot be installed or a setting is refused.
pub fn prepare_node(flags: &Flags) -> anyhow::Result<()> {
    let executable = std::env::current_exe().context("failed to locate this executable")?;
    let source = executable.parent().context("this executable has no parent directory")?;
    let pod_ips = flags.env.pod_ips.as_deref().or(flags.env.pod_ip.as_deref()).unwrap_or_default();
    let done = install::prepare_node(source, &flags.cni_bin_dir, pod_ips)
        .with_context(|| format!("install plugins from {}", source.display()))?;
    for line in done {
        tracing::info!("{line}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_are_a_hexadecimal_number() {
        assert!(u64::from_str_radix(&capabilities(), 16).is_ok());
    }
}
