//! The admission webhook: refuses bad objects, and keeps pods on the nodes that have their networks.
//!
//! Each controller listens with a certificate and a secret path of its own, and the leader registers itself. So the
//! webhook needs no Secret, and a Service only where the API server cannot call it directly.
//! Whatever goes wrong, a request is allowed.
//!
//! It reviews eight requests per namespace at a time, and one of over 64 KiB in all. Before it objects, it waits up to
//! half a second for objects that were just created. The leader writes the two configurations named `weir-webhook`,
//! which Kubernetes deletes when `webhook.enabled` is turned off.

mod admit;
mod affinity;
mod probe;
mod references;
mod registration;
mod request;
mod route;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::admit::{Reviewer, admit};
pub(crate) use self::probe::Probe;
use self::registration::Registration;
use self::route::{Listener, Route};
use crate::flags::settings::Webhook;
use crate::kube::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;
use crate::questions::Questions;

/// The name of the ClusterRole, the Service and both configurations.
const NAME: &str = "weir-webhook";
const TIMEOUT: Duration = Duration::from_secs(5);

/// Reads an object, which is `null` if it does not exist.
async fn find(api: &Api, path: &str) -> Result<Value, ApiError> {
    match api.get(path, TIMEOUT).await {
        Err(error) if error.is_not_found() => Ok(Value::Null),
        result => Ok(serde_json::from_slice(&result?).unwrap_or_default()),
    }
}

pub(crate) async fn start(
    Webhook { ip, port, via_service }: Webhook,
    api: &Api,
    namespace: &str,
    leader: LeaderGuard,
    questions: Questions,
    stop: CancellationToken,
) -> Result<Arc<Probe>, String> {
    let failed = |error| {
        format!("failed to start the webhook on port {port}: {error}; set webhook.port to a free one")
    };
    let socket = TcpListener::bind(SocketAddr::new(ip, port)).await.map_err(failed)?;
    let address = socket.local_addr().map_err(failed)?;
    // Pods can reach the port, and must not learn about other namespaces from it.
    let secret = uuid::Uuid::new_v4().to_string();
    let listener = Listener { address, secret, namespace: namespace.into() };
    let names = Route::ALL.map(|route| listener.server_name(route));
    let (tls, certificate) = runtime::serve::pinned_server_config(&names).map_err(failed)?;

    let reviewer = Reviewer::new(api.clone(), questions);
    let probe = Arc::new(Probe::new(api.clone(), leader.clone(), address));
    let mut routes = Router::new();
    for route in Route::ALL {
        let probe = probe.clone();
        let handler = move |reviewer, body| {
            probe.count_call(route);
            admit(reviewer, body)
        };
        routes = routes.route(&listener.path(route), post(handler));
    }
    let routes = routes.with_state(Arc::new(reviewer));
    tokio::spawn(runtime::serve::serve(socket, tls, routes, Router::new(), stop.clone()));

    let registration = Registration {
        api: api.clone(),
        listener,
        probe: probe.clone(),
        certificate,
        prefers_service: via_service,
    };
    tokio::spawn(stop.run_until_cancelled_owned(registration.keep(leader)));
    Ok(probe)
}
