//! Startup, task wiring and shutdown.
//!
//! Tasks can start in any order: each waits for what it needs and reports that in `/readyz`.

pub mod cleanup;
pub mod preflight;
mod services;
mod standby;
mod tunnel_nic;

pub use standby::stand_by;
pub use tunnel_nic::release_tunnel_nic;

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::middleware::from_fn_with_state;
use futures::FutureExt;
use ovsdb::Endpoint;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::api::conncheck;
use crate::api::diagnostics;
use crate::api::file_guard;
use crate::api::health;
use crate::api::readiness::Readiness;
use crate::api::server;
use crate::base::changes::Changes;
use crate::base::flags::{Flags, Options, ProxyFlags};
use crate::base::socket;
use crate::base::supervise::{Tasks, until_end};
use crate::gateway::{Counters, DefaultVpcTracker};
use crate::host::drift;
use crate::host::firewall::Tools;
use crate::host::hostnet::HostNet;
use crate::host::install;
use crate::host::netlink::Change;
use crate::kube::{Cluster, EventSink, PodLookup, Reflector, WatchScope, client, spawn_watches};
use crate::node::api_path::ApiPath;
use crate::node::certificate;
use crate::node::context::NodeContext;
use crate::node::daemons;
use crate::node::external_port::{ExternalPort, NetnsDir};
use crate::node::host_firewall::{HostFirewall, saved};
use crate::node::hostloop::HostLoop;
use crate::node::init::{Initialiser, Inputs};
use crate::node::ipsec::Ipsec;
use crate::node::layer2::{self, Layer2};
use crate::node::mtu;
use crate::node::underlay::{Underlay, managers::Managers};
use crate::node::underlay_lb::UnderlayLb;
use crate::node::version;
use crate::ovs::Ovs;
use crate::pod::domains;
use crate::pod::plug;
use crate::pod::plug::{Locks, Plugger, Timeouts};
use crate::pod::portloop;
use crate::pod::probes;
use crate::pod::trim;
use crate::records::{self, Records};
use crate::telemetry::metrics::Metrics;

/// How many host changes a slow subscriber may lag behind.
const CHANGES: usize = 4096;
/// How long calls in flight may take to end at shutdown: less than the manifest's `terminationGracePeriodSeconds`, 20.
const GRACE: Duration = Duration::from_secs(15);
/// How long `--check` waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the daemon until SIGTERM or SIGINT.
///
/// # Errors
/// For failures that waiting cannot fix: no API server configuration, missing privileges, or a socket that cannot be
/// bound.
pub async fn run(flags: Flags) -> anyhow::Result<()> {
    run_with(flags, ProxyFlags::default()).await
}

/// Like [`run`], with settings for the kube-proxy replacement.
///
/// # Errors
/// The same.
pub async fn run_with(flags: Flags, proxy: ProxyFlags) -> anyhow::Result<()> {
    let from_environment: Options = clap::Parser::try_parse_from(["kube-ovn-daemon"])?;
    run_with_options(flags, Options { proxy, ..from_environment }).await
}

/// Like [`run`], with all settings.
///
/// # Errors
/// As [`run`].
pub async fn run_with_options(flags: Flags, options: Options) -> anyhow::Result<()> {
    let flags = Arc::new(flags);
    let node = flags.node_name();
    tracing::info!(version = env!("CARGO_PKG_VERSION"), node, "kube-ovn-daemon is starting");
    tracing::info!(capabilities = capabilities(), "effective capabilities");
    for flag in flags.without_effect() {
        tracing::warn!(flag = flag.flag, remedy = flag.remedy, "this flag has no effect");
    }
    if let Some(finding) = fatal_flags(&flags) {
        anyhow::bail!("{finding}");
    }
    if let Err(error) = saved::restore(&saved::path(&flags)).await {
        tracing::warn!(error = format!("{error:#}"), "failed to restore the saved host firewall");
    }
    let cancel = CancellationToken::new();
    let _cancel_on_error = cancel.clone().drop_guard();
    let metrics =
        Arc::new(Metrics::new(&node).with_certificates(certificate::expiry(options.node_certificates)));
    let kube = client(&flags.kubeconfig, metrics.clone())
        .await
        .context("failed to load the API server configuration")?;
    let endpoints = Endpoint::parse_list(&flags.ovs_endpoint()).context("--ovs-socket")?;
    anyhow::ensure!(
        !endpoints.iter().any(Endpoint::needs_tls),
        "--ovs-socket: TLS is not supported for the local database; give the path of its socket"
    );
    let host = HostNet::own()
        .await
        .context("failed to open the host's network namespace (the daemon needs CAP_NET_ADMIN)")?;

    let mtu_before = mtu::before(&host.netlink).await;

    let mut cluster = Cluster::default();
    // The bandwidth plugin fails if the host end already has a qdisc.
    let conflist = crate::host::install::conflist::content(&flags.cni_conf_file, &flags.bind_socket);
    if conflist.is_ok_and(|content| crate::host::install::conflist::handles_bandwidth(&content)) {
        tracing::info!("Kubernetes' bandwidth annotations are left to the chained plugin");
        cluster = cluster.without_bandwidth();
    }
    let cluster = Arc::new(cluster);
    // The watches outlive shutdown, as calls in flight may still wait on them.
    let watching = CancellationToken::new();
    let _watching = watching.clone().drop_guard();
    let mut watches = spawn_watches(&kube, watch_scope(&flags, &node), &cluster, &watching);
    let counters = Arc::new(Counters::new(Tools::system(), metrics.clone()));
    let ovs = Ovs::connect(endpoints.clone()).measured(metrics.clone());
    let (sink, recorder) = EventSink::new(kube.clone(), &node);
    let feed = Changes::default();
    let changes = broadcast::Sender::new(CHANGES);
    let mut tasks = Tasks::default();
    tasks.keep("Kubernetes watch", async move { drop(watches.join_next().await) });
    tasks.keep("event recorder", sink.run());
    tasks.once("signal handler", profiles());
    tasks.keep("netlink driver", host.netlink.ended());
    tasks.keep("netlink monitor", monitor(host.clone(), changes.clone()));
    tasks.keep("drift listener", drift::listen(host.clone(), changes.clone()));
    let segments = Arc::new(Reflector::new("routed-subnets"));
    let links = Arc::new(Reflector::new("service-links").optional());
    let rules = Arc::new(crate::kube::rules::RuleWatches::new());
    let services = services::Services {
        rules: rules.clone(),
        links: links.clone(),
        segments: segments.clone(),
        flags: flags.clone(),
        settings: options.proxy,
        client: kube.clone(),
        cluster: cluster.clone(),
        ovs: ovs.clone(),
        host: host.clone(),
        metrics: metrics.clone(),
        changes: changes.subscribe(),
        recorder: recorder.clone(),
    };
    let (rerouted, service_watches) = services.start(&mut tasks, &cancel);

    let inputs = Inputs {
        flags: flags.clone(),
        node: node.clone(),
        client: Some(kube.clone()),
        cluster: cluster.clone(),
        ovs: ovs.clone(),
        host: host.clone(),
        changes: changes.subscribe(),
    };
    let (mut initialiser, network, status) = Initialiser::new(inputs).await?;
    let is_switching = !options.previous_pod_cidrs.is_empty();
    initialiser.is_switching = is_switching;
    let mut plugger = Plugger::new(
        node,
        cluster.clone(),
        ovs.clone(),
        host,
        network,
        recorder,
        metrics.clone(),
        Timeouts::default(),
        Locks::default(),
    );
    plugger.lookup = Some(PodLookup::new(kube.clone()));
    plugger.detect_conflicts = flags.enable_arp_detect_ip_conflict;
    plugger.probe_proxy = flags.proxies_probes().then(|| flags.clone());
    plugger.vhost =
        Some(crate::pod::plug::vhost::Folders::new(&flags.kubelet_dir, &daemons::ovs_folder(&flags)));
    let plugger = Arc::new(plugger);
    let (applied_sender, host_applied) = watch::channel(false);
    let (daemons_sender, daemons) = watch::channel(daemons::Daemons::default());
    let (ovs_folder, ovn_folder) = (daemons::ovs_folder(&flags), daemons::ovn_folder());
    let ovs_sockets = ovs_folder.clone();
    let recompute = daemons::recompute(ovn_folder.clone(), daemons::RECOMPUTE, cancel.clone());
    tasks.keep("ovn-controller recompute", recompute);
    let follow = daemons::follow(ovs_folder, ovn_folder, daemons_sender, cancel.clone());
    tasks.keep("OVS and OVN liveness monitor", follow);
    let readiness = Readiness { cluster, ovs, node: status, daemons, host_applied };

    // Sockets are bound before addresses move between interfaces.
    let bound =
        socket::bind(&flags.bind_socket).with_context(|| format!("bind {}", flags.bind_socket.display()))?;
    let api = server::Api { plugger: plugger.clone(), readiness: readiness.clone(), changes: feed.clone() };
    let mut servers = JoinSet::new();
    servers.spawn(file_guard::serve(flags.bind_socket.clone(), bound, server::router(api), cancel.clone()));
    let health = health::Health {
        socket: flags.bind_socket.clone(),
        readiness: readiness.clone(),
        metrics: flags.enable_metrics.then_some(metrics),
        counters: counters.clone(),
    };
    let terms = secure::Terms {
        min_version: &flags.tls_min_version,
        max_version: &flags.tls_max_version,
        cipher_suites: &flags.tls_cipher_suites,
    };
    let terms = if flags.secure_serving { terms } else { secure::Terms::default() };
    let tls = secure::server_config(terms, &plugger.node)?;
    let open_metrics = secure::hide_names(health::figures(health.clone()), kube.clone());
    let layer2_health = layer2::Health::default();
    for address in health::addresses(&flags, flags.pprof_port) {
        let listener = health::bind(address).await.with_context(|| format!("bind {address}"))?;
        let stop = cancel.clone();
        let probes = health::probes(health.clone()).merge(layer2_health.router());
        if flags.secure_serving {
            let guard = from_fn_with_state(secure::Access::new(kube.clone()), secure::guard);
            let whole = probes.clone().merge(health::figures(health.clone()).layer(guard));
            servers.spawn(secure::serve(listener, tls.clone(), whole, probes, stop));
        } else {
            let router = probes.merge(open_metrics.clone());
            servers.spawn(secure::serve_with_optional_tls(listener, tls.clone(), router, stop).map(Ok));
        }
    }
    let mut checked = conncheck::listen(&flags).await?;
    if !checked.is_empty() {
        tasks.keep("connectivity check listener", async move { drop(checked.join_next().await) });
    }
    let source =
        diagnostics::Source { readiness: readiness.clone(), plugger: plugger.clone(), changes: feed.clone() };
    let methods = diagnostics::module(source).context("diagnostics")?;
    let _diagnostics_file = match socket::bind(&flags.diagnostics_socket) {
        Ok((listener, file)) => {
            tasks.keep("diagnostics", diagnostics::serve(listener, methods));
            Some(file)
        }
        // Pods can be served without it.
        Err(error) => {
            let path = flags.diagnostics_socket.display().to_string();
            tracing::warn!(path, error = %error, "failed to bind the diagnostics socket; continuing without it");
            None
        }
    };

    let parts = NodeContext {
        node: plugger.node.clone(),
        client: Some(kube.clone()),
        cluster: plugger.cluster.clone(),
        ovs: plugger.ovs.clone(),
        host: plugger.host.clone(),
        recorder: plugger.recorder.clone(),
        status: readiness.node.clone(),
        feed: feed.clone(),
    };
    let ipsec = Ipsec::new(parts.clone(), kube.clone(), flags.clone());
    let (guarded, initialise) = (ipsec.guarded(), initialiser.run(cancel.clone()));
    tasks.keep("node initialisation loop", guarded.then(|()| initialise));
    tasks.keep("IPsec loop", ipsec.run(cancel.clone()));
    if options.node_certificates {
        tasks.keep("certificate renewal", certificate::run(parts.clone(), kube.clone()));
    }
    let server = crate::kube::load_config(&flags.kubeconfig).await?.cluster_url.to_string();
    let api_path = ApiPath::new(server, flags.diagnostics_socket.parent().map(Into::into));
    tasks.keep("protected address loop", api_path.clone().follow(parts.clone()));
    let underlay = Underlay::new(parts.clone(), flags.clone(), Managers::default()).guarding(&api_path);
    tasks.keep("provider network loop", underlay.run(changes.subscribe(), cancel.clone()));
    tasks.keep("external ARP loop", crate::node::external_arp::run(parts.ovs.clone(), ovs_sockets.clone()));
    tasks.keep(
        "conntrack size loop",
        crate::node::conntrack_size::publish(parts.clone(), ovs_sockets.clone()),
    );
    tasks.keep(
        "shared meter loop",
        crate::node::shared_meters::run(parts.cluster.clone(), ovs_sockets.clone()),
    );
    tasks.keep(
        "upstream gateway loop",
        crate::node::upstream_gateways::run(parts.clone(), ovs_sockets.clone()),
    );
    tasks.keep("IPv6 EIP loop", crate::node::ipv6_eips::run(parts.clone(), rules));
    let clients = crate::node::forwarding::run(parts.clone(), segments.clone(), flags.clone());
    tasks.keep("client filter loop", clients);
    tasks.keep(
        "routed tenant loop",
        crate::node::routed::run(parts.clone(), segments, kube.clone(), ovs_sockets.clone()),
    );
    tasks.keep("tunnel port loop", crate::node::flow_tunnels::run(parts.clone()));
    tasks.keep("WireGuard loop", crate::node::wireguard::run(parts.clone()));
    let underlay_lb = UnderlayLb::new(parts.clone(), ovs_sockets.clone());
    tasks.keep("underlay Service flow loop", underlay_lb.run(changes.subscribe(), cancel.clone()));
    let vips = Arc::new(Reflector::new("vips").optional());
    tasks.keep(
        "LoadBalancer rule loop",
        crate::node::load_balancers::run(parts.clone(), vips.clone(), service_watches.clone()),
    );
    tasks.keep("EgressIP loop", crate::node::egress_ips::run(parts.clone(), vips.clone()));
    let layer2 = Layer2 {
        context: parts.clone(),
        client: kube.clone(),
        vips,
        health: layer2_health,
        flags: flags.clone(),
        daemons: readiness.daemons.clone(),
    };
    tasks.keep("LoadBalancer address loop", layer2.run(changes.subscribe(), cancel.clone()));
    tasks.keep(
        "service link loop",
        crate::node::service_links::run(parts.clone(), links, kube.clone(), cancel.clone()),
    );
    let records = Records::new(options.enable_flow_records);
    let firewall = HostFirewall {
        context: parts.clone(),
        client: kube.clone(),
        services: service_watches,
        records: records.clone(),
        dns_caches: flags.node_local_dns_ip.0.clone(),
        saved: saved::path(&flags),
    };
    tasks.keep("host firewall loop", firewall.run(changes.subscribe(), cancel.clone()));
    tasks.keep(
        "domain name loop",
        domains::run(
            plugger.clone(),
            kube.clone(),
            ovs_sockets.clone(),
            options.cluster_dns.0,
            options.domain_min_ttl,
            cancel.clone(),
        ),
    );
    let sources = records::Sources {
        plugger: plugger.clone(),
        client: kube.clone(),
        database: endpoints,
        collectors: options.flow_collectors,
        folder: ovs_sockets,
        addresses: health::addresses(&flags, crds::flows::NODE_PORT),
    };
    tasks.once("flow record collector", records.run(sources));
    let exit = ExternalPort::new(parts.clone(), NetnsDir::of(&flags.netns_dir));
    // Awaited at shutdown, so that it can close its BFD sessions.
    let mut last = Tasks::default();
    last.keep("external port loop", exit.run(changes.subscribe(), cancel.clone()));
    let (stop, sources) = (
        cancel.clone(),
        preflight::Sources {
            flags: flags.clone(),
            plugger: plugger.clone(),
            client: kube.clone(),
            status: readiness.node.clone(),
            daemons: readiness.daemons.clone(),
        },
    );
    tasks.once("preflight check", async move {
        stop.run_until_cancelled(preflight::tell(sources)).await;
    });
    let (node_status, recorder) = (readiness.node.clone(), plugger.recorder.clone());
    tasks.once("MTU monitor", mtu::tell(node_status, mtu_before, recorder, plugger.node.clone()));
    let namespace = flags.env.pod_namespace.clone().unwrap_or_else(|| "kube-system".to_owned());
    let versions = version::report(
        plugger.clone(),
        kube.clone(),
        namespace.clone(),
        readiness.daemons.clone(),
        cancel.clone(),
    );
    tasks.keep("OVN version monitor", versions);
    let host_loop = HostLoop {
        flags: flags.clone(),
        plugger: plugger.clone(),
        changes: changes.subscribe(),
        reports: changes.clone(),
        applied: applied_sender,
        feed: feed.clone(),
        status: readiness.node.clone(),
        counters,
        home: DefaultVpcTracker::new(std::time::Instant::now()),
    };
    let (publish, clients) = watch::channel(None);
    let router = flags.cluster_router.clone();
    tasks.keep(
        "database client watch",
        crate::node::database_clients::follow(kube.clone(), options.database_clients, router, publish),
    );
    if options.node_certificates {
        let guard = crate::node::database_guard::run(parts, kube.clone(), namespace, clients.clone());
        tasks.keep("database guard loop", guard);
    }
    let previous_pods = options.previous_pod_cidrs.to_vec();
    tasks.keep(
        "host network loop",
        host_loop.run_with(rerouted, clients, previous_pods, api_path, cancel.clone()),
    );
    let ports = portloop::keep_ports(plugger.clone(), flags.clone(), changes.subscribe(), cancel.clone());
    tasks.keep("port settings loop", ports);
    tasks.keep(
        "probe proxy",
        probes::run_with(plugger.clone(), flags.clone(), Some(kube.clone()), cancel.clone()),
    );
    if flags.prepare_ports {
        tasks.keep("port preparation loop", plug::prepared::run(plugger.clone(), cancel.clone()));
    }
    let replug = plug::replug::run(plugger.clone(), changes.subscribe(), feed.clone(), cancel.clone());
    tasks.keep("port repair loop", replug);
    tasks.keep("heap trimmer", trim::give_back(plugger.clone(), cancel.clone()));
    let lost = plug::orphans::run(plugger, changes.subscribe(), feed, cancel.clone());
    tasks.keep("orphan cleanup loop", lost);
    let configuration = match is_switching {
        true => file_guard::conflist_if_switched(flags.clone(), readiness, cancel.clone()).boxed(),
        false => file_guard::conflist(flags.clone(), readiness, cancel.clone()).boxed(),
    };
    tasks.keep("CNI configuration guard", configuration);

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

/// The first fatal flag error, if any.
fn fatal_flags(flags: &Flags) -> Option<preflight::Finding> {
    preflight::contradictions(flags)
        .into_iter()
        .find(|finding| finding.severity == preflight::Severity::Fatal)
}

/// `--check`: prints what would keep pods from working.
///
/// # Errors
/// If a finding is fatal or the checks cannot run.
pub async fn check(flags: Flags) -> anyhow::Result<()> {
    let node = flags.node_name();
    let host = HostNet::own()
        .await
        .context("failed to open the host's network namespace (the daemon needs CAP_NET_ADMIN)")?;
    let ovs = Ovs::connect(Endpoint::parse_list(&flags.ovs_endpoint()).context("--ovs-socket")?);
    // Most checks work without an API server.
    let kube = client(&flags.kubeconfig, Arc::new(Metrics::new(&node))).await;
    if let Err(error) = &kube {
        tracing::warn!(error = format!("{error:#}"), "skipping checks that need the API server");
    }
    let cluster = Arc::new(Cluster::default());
    let cancel = CancellationToken::new();
    let _watches =
        kube.as_ref().ok().map(|kube| spawn_watches(kube, watch_scope(&flags, &node), &cluster, &cancel));
    let mut subnets = cluster.subnets.subscribe();
    let _ = tokio::time::timeout(TIMEOUT, subnets.wait_for(|subnets| subnets.synced)).await;
    let tunnel = ovs_tunnel(&ovs, &host).await;
    let wants_ipv6 = preflight::wants_ipv6(&flags, &cluster);
    let mut facts =
        preflight::gather(&flags.cni_conf_dir, &ovs, &host, kube.as_ref().ok(), tunnel, wants_ipv6).await;
    facts.forbidden = cluster.forbidden();
    let findings = preflight::findings(facts, &flags);
    cancel.cancel();
    let mut out = std::io::stdout().lock();
    for finding in &findings {
        writeln!(out, "{finding}")?;
    }
    let fatal = findings.iter().filter(|finding| finding.severity == preflight::Severity::Fatal).count();
    writeln!(out, "{} findings, {fatal} of them fatal", findings.len())?;
    anyhow::ensure!(fatal == 0, "{fatal} fatal findings");
    Ok(())
}

fn watch_scope<'a>(flags: &'a Flags, node: &'a str) -> WatchScope<'a> {
    WatchScope { node, external_gateway_namespace: &flags.external_gateway_config_ns }
}

/// The tunnel's link as OVS has it configured.
async fn ovs_tunnel(ovs: &Ovs, host: &HostNet) -> Option<(String, std::net::IpAddr)> {
    tokio::time::timeout(TIMEOUT, ovs.connected()).await.ok()?;
    let view = ovs.view();
    let text =
        view.root_external_id("ovn-encap-ip-default").or_else(|| view.root_external_id("ovn-encap-ip"))?;
    let ip: std::net::IpAddr = text.split(',').next()?.parse().ok()?;
    let addresses = host.netlink.addresses(None).await.ok()?;
    let index = addresses.iter().find(|address| address.net.addr() == ip)?.index;
    let links = host.netlink.links().await.ok()?;
    links.into_iter().find(|link| link.index == index).map(|link| (link.name, ip))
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
