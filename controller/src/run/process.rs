//! Process startup and shutdown. On SIGTERM: stop taking inputs, finish in-flight work, release the Lease,
//! exit.

use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use ovsdb::Session;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::changes::Changes;
use super::{Channels, Engine, Exit, Query, Sinks};
use crate::api::diagnostics;
use crate::api::health::{self, Health};
use crate::flags::options::{Options, Webhook};
use crate::flags::settings::Settings;
use crate::kube::client::{Api, load_config};
use crate::kube::events::Recorder;
use crate::kube::leader_election::{self, Candidate, LeaderGuard};
use crate::kube::watch::{Outlet, Watches};
use crate::kube::writer::Writer;
use crate::ovn::{chassis, copp, external_vpcs, northbound, plain};
use crate::questions::Questions;
use crate::telemetry::metrics::{Metrics, Shared, Statuses};
use crate::webhook::Probe;
use controller_core::compile::Compile;
use controller_core::model::datapath::Datapath;
use controller_core::model::facts::ObjectRef;
use controller_core::model::isolation::Isolation;
use controller_core::model::resource::Resource;
use controller_core::model::update::Decoded;
use controller_core::pipeline::Core;

/// Capacity of the queue from the watches to the core.
const WATCH_QUEUE: usize = 1_024;
/// Timeout for reading the controller's own Pod.
const POD_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the controller until it is signalled.
///
/// # Errors
/// If a setting is invalid.
pub async fn run(settings: Settings, compile: Compile) -> Result<ExitCode, String> {
    run_with(settings, Isolation::default(), compile).await
}

/// Like [`run`], with other isolation settings than the default.
///
/// # Errors
/// If a setting is invalid.
pub async fn run_with(
    settings: Settings,
    isolation: Isolation,
    compile: Compile,
) -> Result<ExitCode, String> {
    run_on(Datapath::default(), settings, isolation, compile).await
}

/// Like [`run_with`], for nodes whose datapath is known.
///
/// # Errors
/// If a setting is invalid.
pub async fn run_on(
    datapath: Datapath,
    settings: Settings,
    isolation: Isolation,
    compile: Compile,
) -> Result<ExitCode, String> {
    let webhook = Webhook::read(|name| std::env::var(name).ok()).map_err(|error| error.to_string())?;
    run_with_options(
        settings,
        Options { core: datapath.into(), isolation, webhook, external_vpcs: false },
        compile,
    )
    .await
}

/// Like [`run`], with all settings.
///
/// # Errors
/// If a setting is invalid.
pub async fn run_with_options(
    mut settings: Settings,
    options: Options,
    compile: Compile,
) -> Result<ExitCode, String> {
    let Options { core: mut core_config, isolation, webhook, external_vpcs } = options;
    core_config.base = Arc::new(settings.core.clone());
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
    let watches = Watches::spawn(&api, resources, &Outlet::Updates(deliver.clone()), &watches_stop);
    drop(deliver);
    let files =
        settings.nb_tls.clone().map(|tls| [Some(tls.ca), tls.identity.map(|(certificate, _)| certificate)]);
    let certificates = secure::Expiry::of(files.into_iter().flatten().flatten());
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
        let secure = health::Secure { config, access: secure::Access::new(api.kube()) };
        tokio::spawn(health::serve(listeners, health.clone(), Some(secure), servers_stop.clone()));
    } else {
        let tls = secure::server_config(secure::Terms::default(), &settings.pod_name)
            .map_err(|error| format!("failed to create the certificate for metrics: {error}"))?;
        tokio::spawn(health::serve_open(listeners, health.clone(), tls, api.kube(), servers_stop.clone()));
    }

    let identity: Arc<OnceLock<String>> = Arc::default();
    let (queries_out, queries) = mpsc::channel(64);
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
        queries: queries_out,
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
    if external_vpcs && !settings.standby {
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
    }
    if !settings.standby {
        if let Some(webhook) = webhook {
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
        crate::flows::start(&core_config, &settings, &api, (authority.clone(), ask), &stop)?;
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
    let core = Core::with_config(core_config, compile).with_isolation(isolation);
    let engine = Engine::new(core.with_extensions(), sinks, shared, metrics, changes)
        .standing_by()
        .answering(questions);
    let sources = Channels { watches: watches_in, database, leadership, replies, silent, queries };
    // Use a dedicated thread, so that a long compile delays neither probes nor Lease renewal.
    let runtime = tokio::runtime::Handle::current();
    let engine_stop = stop.clone();
    let mut engine =
        tokio::task::spawn_blocking(move || runtime.block_on(engine.drive(sources, engine_stop)));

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
    #[derive(Deserialize)]
    struct Pod {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        uid: String,
    }
    if let Some(uid) = uid {
        return format!("{name}_{uid}");
    }
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
    loop {
        let problem = match api.get(&path, POD_TIMEOUT).await {
            Ok(body) => match serde_json::from_slice::<Pod>(&body) {
                Ok(pod) => return format!("{name}_{}", pod.metadata.uid),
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

/// Process state for the diagnostics API.
struct Diagnostics {
    started: Instant,
    /// Known once the election has begun.
    identity: Arc<OnceLock<String>>,
    version: String,
    /// Addresses of probes and metrics.
    listening: Vec<String>,
    certificates: secure::Expiry,
    health: Health,
    changes: Changes,
    queries: mpsc::Sender<Query>,
    questions: Questions,
    /// Set once the webhook has started, or has failed to.
    webhook_probe: Arc<OnceLock<Result<Arc<Probe>, String>>>,
}

impl Diagnostics {
    async fn query(&self, query: impl FnOnce(oneshot::Sender<Value>) -> Query) -> Option<Value> {
        let (answer, answered) = oneshot::channel();
        self.queries.send(query(answer)).await.ok()?;
        answered.await.ok()
    }

    fn watches(&self) -> Value {
        watches_json(&self.health.watches)
    }
}

/// Watch states as JSON.
fn watches_json(statuses: &Statuses) -> Value {
    let rows = statuses.all().into_iter().map(|(kind, status)| {
        json!({
            "kind": kind.plural(),
            "loaded": status.loaded,
            "absent": status.absent,
            "age_s": status.proof.map(|proof| proof.elapsed().as_secs_f64()),
            "objects": status.objects,
            "checksum": format!("{:016x}", status.checksum),
            "version": status.version,
            "lists": status.lists,
            "events": status.events,
            "bad_objects": status.bad,
            "failures": status.failures,
            "problem": status.problem,
        })
    });
    rows.collect()
}

impl diagnostics::Source for Diagnostics {
    fn status(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(async move {
            let core = self.query(Query::Status).await?;
            let webhook = match self.webhook_probe.get() {
                Some(Ok(probe)) => probe.status().await,
                Some(Err(problem)) => Some(json!({ "reachable": false, "detail": problem })),
                None => None,
            };
            let snapshot = self.health.shared.snapshot();
            let database = self.health.shared.database();
            Some(json!({
                "version": self.version,
                "identity": self.identity.get(),
                "listening": self.listening,
                "certificate_warnings": self.certificates.warnings(),
                "uptime_s": self.started.elapsed().as_secs_f64(),
                "ready": self.health.unready().is_empty(),
                "unready": self.health.unready(),
                "leadership": {
                    "elected": snapshot.elected,
                    "writing": snapshot.leading,
                    "holder": self.health.shared.holder(),
                },
                "lag_s": snapshot.lag.as_secs_f64(),
                "in_flight": {
                    "transactions": snapshot.transactions_in_flight,
                    "writes": snapshot.writes_in_flight,
                },
                "watches": self.watches(),
                "database": {
                    "synced": database.synced,
                    "endpoint": database.endpoint,
                    "connections": database.connections,
                    "resyncs": database.resyncs,
                    "missing_columns": database.missing,
                    "last_error": database.last_error,
                },
                "southbound": self.health.shared.southbound(),
                "webhook": webhook,
                "core": core,
            }))
        })
    }

    fn plan(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(self.query(Query::Plan))
    }

    fn verify(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(self.query(Query::Verify))
    }

    fn explain(&self, object: ObjectRef) -> BoxFuture<'_, Option<Value>> {
        Box::pin(self.query(move |answer| Query::Explain(object, answer)))
    }

    fn preview_decoded(&self, objects: Vec<Decoded>) -> BoxFuture<'_, Option<Value>> {
        Box::pin(async move {
            let fork = self.questions.ask(Core::fork).await?;
            tokio::task::spawn_blocking(move || json!(fork.map(|fork| fork.apply(objects)))).await.ok()
        })
    }

    fn counters(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(self.query(Query::Counters))
    }

    fn changes(&self) -> broadcast::Receiver<Arc<Value>> {
        self.changes.subscribe()
    }
}
