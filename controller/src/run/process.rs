//! Process startup and shutdown. On SIGTERM: stop taking inputs, finish in-flight work, release the Lease,
//! exit.

use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use ovsdb::Session;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::changes::Changes;
use super::diagnostics::Diagnostics;
use super::{Engine, Exit, Sinks, Sources};
use crate::api::diagnostics;
use crate::api::health::{self, Health};
use crate::flags::settings::Settings;
use crate::kube::client::{Api, load_config};
use crate::kube::events::Recorder;
use crate::kube::leader_election::{self, Candidate, LeaderGuard};
use crate::kube::watch::Watches;
use crate::kube::writer::Writer;
use crate::ovn::{chassis, copp, external_vpcs, northbound, plain};
use crate::questions::Questions;
use crate::telemetry::metrics::{Metrics, Shared};
use crate::webhook::Probe;
use controller_core::model::resource::Resource;
use controller_core::pipeline::Core;

/// Capacity of the queue from the watches to the core.
const WATCH_QUEUE: usize = 1_024;
/// Timeout for reading the controller's own Pod.
const POD_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the controller until it is signalled.
///
/// # Errors
/// If a setting is invalid.
pub async fn run(mut settings: Settings) -> Result<ExitCode, String> {
    let config = load_config(settings.kubeconfig.as_deref()).await?;
    info!(api = %config.cluster_url, database = settings.nb_endpoints, "starting");
    if let Some(proxy) = &config.proxy_url {
        warn!(%proxy, "ignoring the proxy and connecting to the API server directly; remove proxy-url or HTTPS_PROXY");
    }

    let latency: Arc<OnceLock<Arc<Metrics>>> = Arc::default();
    let api = Api::connect(&config)
        .map_err(|error| {
            format!("API server: {}; check the credentials", crate::kube::client::chain(&error))
        })?
        .observed(latency.clone());

    let mut terminate = signal(SignalKind::terminate()).map_err(|error| error.to_string())?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| error.to_string())?;
    let stop = CancellationToken::new();
    let shared = Shared::default();
    let changes = Changes::default();

    let (deliver, watches_in) = mpsc::channel(WATCH_QUEUE);
    let watches_stop = stop.child_token();
    let adapt = |resource: Resource| if settings.standby { resource } else { resource.for_leader() };
    let resources = Resource::watched().into_iter().map(adapt).collect();
    let watches = Watches::start(&api, resources, &deliver, &watches_stop);
    drop(deliver);

    let files =
        settings.nb_tls.clone().map(|tls| [Some(tls.ca), tls.identity.map(|(certificate, _)| certificate)]);
    let certificates = runtime::serve::Expiry::of(files.into_iter().flatten().flatten());
    let metrics = Metrics::new().with_state(shared.clone(), watches.statuses.clone());
    let metrics = Arc::new(metrics.with_certificates(certificates.clone()));
    let _ = latency.set(metrics.clone());

    let unhonoured = controller_core::compile::unhonoured_options(&settings.core);
    if !unhonoured.is_empty() {
        warn!(options = ?unhonoured, "stock OVN does not honour these options; they need Kube-OVN's patched OVN, see docs/reference/compatibility.md");
        metrics.patched_options(&unhonoured);
    }

    // Start probes first, so that they can report connection failures.
    let servers_stop = CancellationToken::new();
    let authority = LeaderGuard::default();
    let health = Health {
        shared: shared.clone(),
        watches: watches.statuses.clone(),
        metrics: settings.metrics.then(|| metrics.clone()),
        election: authority.clone(),
        stopping: stop.clone(),
    };

    let listeners = health::bind(&settings.listen).await?;
    let listening =
        listeners.iter().filter_map(|listener| listener.local_addr().ok()).map(|at| at.to_string()).collect();
    if let Some(config) = settings.secure.clone() {
        let secure = health::Secure { config, access: runtime::serve::Access::new(api.kube()) };
        tokio::spawn(health::serve(listeners, health.clone(), Some(secure), servers_stop.clone()));
    } else {
        let tls = runtime::serve::server_config(runtime::serve::Terms::default(), &settings.pod_name)
            .map_err(|error| format!("failed to create the certificate for metrics: {error}"))?;
        tokio::spawn(health::serve_open(listeners, health.clone(), tls, api.kube(), servers_stop.clone()));
    }

    let identity: Arc<OnceLock<String>> = Arc::default();
    let (ask, questions) = mpsc::channel(256);
    let ask = Questions(ask);
    let webhook_probe: Arc<OnceLock<Result<Arc<Probe>, String>>> = Arc::default();
    let view = Arc::new(Diagnostics {
        started: Instant::now(),
        identity: identity.clone(),
        version: settings.core.version.to_string(),
        listening,
        certificates,
        health: health.clone(),
        changes: changes.clone(),
        questions: ask.clone(),
        webhook_probe: webhook_probe.clone(),
    });
    let methods = diagnostics::module(view).map_err(|error| error.to_string())?;
    let diagnostics = tokio::spawn({
        let (path, stop) = (settings.diagnostics_socket.clone(), servers_stop.clone());
        async move { diagnostics::run(&path, methods, stop).await }
    });

    if settings.follows_members {
        let allowed = plain::allow_if_needed(&mut settings, api.kube());
        tokio::select! {
            () = allowed => {}
            _ = terminate.recv() => return Ok(ExitCode::SUCCESS),
        }
    }
    let nb_options = northbound::options(&settings)?;
    let sb_options = chassis::session::options(&settings)?;
    let (session, database) = Session::connect(nb_options);
    let (replies_out, replies) = mpsc::unbounded_channel();
    let sinks = Sinks {
        session,
        writer: Writer::new(api.clone(), authority.clone(), metrics.clone(), replies_out),
        recorder: Recorder::start(api.clone(), authority.clone(), metrics.clone(), settings.pod_name.clone()),
        authority: authority.clone(),
        refresher: watches.refresher.clone(),
    };

    match sb_options {
        Some(options) => {
            let parts = chassis::session::Parts {
                nodes: shared.nodes(),
                authority: authority.clone(),
                recorder: sinks.recorder.clone(),
                metrics: metrics.clone(),
                shared: shared.clone(),
            };
            tokio::spawn(chassis::session::run(options, parts, stop.clone()));
        }
        None => warn!(
            "no southbound database is configured, so chassis are not tagged; set OVN_SB_ADDR or --ovn-sb-addr"
        ),
    }
    tokio::spawn(
        stop.clone().run_until_cancelled_owned(copp::run(copp::options(&settings)?, authority.clone())),
    );
    if settings.external_vpcs && !settings.standby {
        let mirror = external_vpcs::run(
            external_vpcs::options(&settings)?,
            api.clone(),
            settings.core.cluster_router.clone(),
            authority.clone(),
        );
        tokio::spawn(stop.clone().run_until_cancelled_owned(mirror));
    }

    if !settings.standby {
        tokio::spawn(crate::kube::toleration::add(
            api.clone(),
            settings.namespace.clone(),
            settings.pod_name.clone(),
        ));
        if let Some(webhook) = settings.webhook {
            let probe = crate::webhook::start(
                webhook,
                &api,
                &settings.namespace,
                authority.clone(),
                ask.clone(),
                stop.clone(),
            )
            .await;
            // The network does not depend on the webhook, whose port another program may have.
            if let Err(error) = &probe {
                warn!(error, "objects are not checked on admission");
            }
            let _ = webhook_probe.set(probe);
        }
        crate::flows::start(&settings, &api, (authority.clone(), ask), &stop)?;
    }

    let probe_guard = authority.clone();
    let (leadership_out, leadership) = mpsc::channel(4);
    let election_stop = CancellationToken::new();
    let election = tokio::spawn({
        let (stop, metrics, shared) = (election_stop.clone(), metrics.clone(), shared.clone());
        let (api, namespace, timing) = (api.clone(), settings.namespace.clone(), settings.lease);
        let (name, uid, standby) = (settings.pod_name.clone(), settings.pod_uid.clone(), settings.standby);
        async move {
            if standby {
                info!("not taking part in the leader election because of --standby");
                authority.set_obstacle(None);
                // Returning would close the leadership channel, which stops the engine.
                return stop.cancelled().await;
            }
            let found = tokio::select! {
                () = stop.cancelled() => return,
                found = find_identity(&api, &namespace, &name, uid) => found,
            };
            let _ = identity.set(found.clone());
            let candidate = Candidate { api, namespace, identity: found, timing, authority };
            let note = move |holder: &str| {
                metrics.lease_holder(holder);
                shared.set_holder(holder);
            };
            leader_election::campaign(candidate, stop, leadership_out, note).await;
        }
    });

    let (silent_out, silent) = mpsc::channel(4);
    let join = settings.core.node_switch.clone();
    tokio::spawn(crate::ovn::gateway_probe::run(shared.clone(), probe_guard, join, silent_out, stop.clone()));
    let engine = Engine::new(Core::new(settings.core), sinks, shared, metrics, changes);
    let sources = Sources { watches: watches_in, database, leadership, replies, silent, questions };

    // Use a dedicated thread, so that a long compile delays neither probes nor Lease renewal.
    let runtime = tokio::runtime::Handle::current();
    let engine_stop = stop.clone();
    let mut engine = tokio::task::spawn_blocking(move || runtime.block_on(engine.run(sources, engine_stop)));

    let exit = tokio::select! {
        result = &mut engine => result,
        _ = terminate.recv() => { info!("received SIGTERM"); stop.cancel(); (&mut engine).await }
        _ = interrupt.recv() => { info!("received SIGINT"); stop.cancel(); (&mut engine).await }
    };
    let exit = exit.unwrap_or(Exit::Broken("the event loop panicked"));
    stop.cancel();

    // Release the Lease only after all writes have stopped.
    election_stop.cancel();
    if tokio::time::timeout(Duration::from_secs(5), election).await.is_err() {
        warn!("timed out releasing the Lease");
    }
    servers_stop.cancel();
    let _ = tokio::time::timeout(Duration::from_secs(1), diagnostics).await;

    Ok(match exit {
        Exit::Stopped => {
            info!("stopped");
            ExitCode::SUCCESS
        }
        reason => {
            error!(?reason, "exiting after a fatal error");
            ExitCode::FAILURE
        }
    })
}

/// The election identity: the pod's name and UID, so that only a restarted container of the same pod can
/// reclaim the Lease immediately.
///
/// Without `POD_UID`, retries the API server until it responds; the election needs it anyway.
async fn find_identity(api: &Api, namespace: &str, name: &str, uid: Option<String>) -> String {
    if let Some(uid) = uid {
        return format!("{name}_{uid}");
    }
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
    loop {
        let problem = match api.get(&path, POD_TIMEOUT).await {
            Ok(body) => match serde_json::from_slice::<Pod>(&body) {
                Ok(pod) => return format!("{name}_{}", pod.metadata.uid.unwrap_or_default()),
                Err(error) => error.to_string(),
            },
            Err(error) if error.code().is_some_and(|code| code < 500 && code != 429) => error.to_string(),
            Err(_) => {
                tokio::time::sleep(Duration::from_secs(1)).await;
                continue;
            }
        };
        info!(
            problem,
            "failed to get the controller's Pod, so a restart will wait for the Lease to expire; set POD_UID from metadata.uid"
        );
        return format!("{name}_{}", uuid::Uuid::new_v4());
    }
}
