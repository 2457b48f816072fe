//! HTTP probes and metrics, on port 10660 by default.
//!
//! - `/livez`, `/healthz`: the event loop is running.
//! - `/readyz`: all watches have synced, the northbound database is loaded and the Lease is accessible, on
//!   leaders and followers alike. The body lists what is missing. With `?exclude=northbound-outage`, the database only has
//!   to have been loaded once, so that the Service of the flows API keeps its endpoints.
//! - `/metrics`: requires TLS and authorization with `--secure-serving`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Extension, Router};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::kube::leader_election::LeaderGuard;
use crate::telemetry::metrics::{Metrics, Shared, Statuses};

/// The event loop publishes every few seconds; after this long without a snapshot it is stuck.
const STUCK: Duration = Duration::from_secs(60);
/// The same for a loop that computes or waits for a CPU.
const ENDLESS: Duration = Duration::from_secs(30 * 60);
const NOT_LOADED: &str = "northbound database is not loaded";

/// State for the HTTP handlers.
#[derive(Clone)]
pub(crate) struct Health {
    /// State of core and database.
    pub shared: Shared,
    /// State of watches.
    pub watches: Statuses,
    /// Metrics, when they are served.
    pub metrics: Option<Arc<Metrics>>,
    /// State of the leader election.
    pub election: LeaderGuard,
    /// Cancelled on shutdown, which fails readiness.
    pub(crate) stopping: CancellationToken,
}

impl Health {
    /// Why the process is not ready; empty when it is.
    pub(crate) fn unready(&self) -> Vec<String> {
        let mut reasons: Vec<String> = self
            .watches
            .missing()
            .into_iter()
            .map(|(kind, problem)| match problem.as_str() {
                "" => format!("watch of {} has not loaded", kind.plural()),
                problem => format!("watch of {} has not loaded: {problem}", kind.plural()),
            })
            .collect();
        let database = self.shared.database();
        if !database.synced {
            let problem = database.last_error.map(|error| format!(": {error}")).unwrap_or_default();
            reasons.push(format!("{NOT_LOADED}{problem}"));
        }
        reasons.extend(self.election.obstacle());
        if self.stopping.is_cancelled() {
            reasons.push("shutting down".to_owned());
        }
        reasons
    }

    /// Why the process should be restarted; empty when it should not.
    pub(crate) fn dead(&self) -> Vec<String> {
        let limit = if self.shared.loop_is_busy() { ENDLESS } else { STUCK };
        match self.shared.snapshot().at {
            Some(at) if at.elapsed() > limit => {
                vec![format!("the event loop has not responded for {:?}", at.elapsed())]
            }
            _ => Vec::new(),
        }
    }

    fn probes(self) -> Router {
        Router::new()
            .route("/livez", get(live))
            .route("/healthz", get(live))
            .route("/readyz", get(ready).layer(Extension(Arc::<AtomicBool>::default())))
            .with_state(self)
    }

    fn metrics_routes(self) -> Router {
        Router::new().route("/metrics", get(metrics)).with_state(self)
    }
}

/// TLS settings for `/metrics`.
#[derive(Clone)]
pub(crate) struct Secure {
    /// Certificate and versions.
    pub config: Arc<rustls::ServerConfig>,
    /// Authorizes clients.
    pub access: runtime::serve::Access,
}

fn response(reasons: &[String]) -> (StatusCode, String) {
    if reasons.is_empty() {
        (StatusCode::OK, "ok\n".to_owned())
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, reasons.join("\n") + "\n")
    }
}

async fn live(State(health): State<Health>) -> impl IntoResponse {
    response(&health.dead())
}

async fn ready(
    State(health): State<Health>,
    Extension(was_ready): Extension<Arc<AtomicBool>>,
    RawQuery(query): RawQuery,
) -> impl IntoResponse {
    let mut reasons = health.unready();
    if was_ready.fetch_or(reasons.is_empty(), Ordering::Relaxed)
        && query.as_deref() == Some("exclude=northbound-outage")
    {
        reasons.retain(|reason| !reason.starts_with(NOT_LOADED));
    }
    response(&reasons)
}

async fn metrics(State(health): State<Health>) -> impl IntoResponse {
    let text = health.metrics.as_ref().map(|metrics| metrics.encode());
    match text {
        Some(Ok(text)) => {
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            (StatusCode::OK, [(header::CONTENT_TYPE, kind)], text).into_response()
        }
        Some(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
        None => (StatusCode::NOT_FOUND, "metrics are disabled (--enable-metrics=false)\n").into_response(),
    }
}

/// Binds all addresses.
///
/// # Errors
/// If an address cannot be bound.
pub(crate) async fn bind(addresses: &[SocketAddr]) -> Result<Vec<TcpListener>, String> {
    let mut listeners = Vec::new();
    for address in addresses {
        let listener = TcpListener::bind(address).await.map_err(|error| {
            format!("{address}: {error}; free the port, or choose another with --pprof-port")
        })?;
        listeners.push(listener);
    }
    Ok(listeners)
}

/// Serves until `stop`. With `secure`, metrics require TLS and a token. Probes work with and without TLS and
/// need no token, since the kubelet sends none.
pub(crate) async fn serve(
    listeners: Vec<TcpListener>,
    health: Health,
    secure: Option<Secure>,
    stop: CancellationToken,
) {
    let servers = listeners.into_iter().map(|listener| {
        let (probes, metrics_routes) = (health.clone().probes(), health.clone().metrics_routes());
        let (secure, stop) = (secure.clone(), stop.clone());
        async move {
            let Some(Secure { config, access }) = secure else {
                return runtime::serve::http(listener, probes.merge(metrics_routes), stop).await;
            };
            let guard = axum::middleware::from_fn_with_state(access, runtime::serve::guard);
            let all = probes.clone().merge(metrics_routes.layer(guard));
            if let Err(error) = runtime::serve::serve(listener, config, all, probes, stop).await {
                tracing::error!(%error, "probe server failed");
            }
        }
    });
    futures::future::join_all(servers).await;
}

/// Serves until `stop`, without requiring TLS or a token. See [`runtime::serve::hide_names`] for what a token adds.
pub(crate) async fn serve_open(
    listeners: Vec<TcpListener>,
    health: Health,
    tls: Arc<rustls::ServerConfig>,
    client: kube::Client,
    stop: CancellationToken,
) {
    let routes = health.clone().probes().merge(runtime::serve::hide_names(health.metrics_routes(), client));
    let serve = |listener| {
        runtime::serve::serve_with_optional_tls(listener, tls.clone(), routes.clone(), stop.clone())
    };
    futures::future::join_all(listeners.into_iter().map(serve)).await;
}
