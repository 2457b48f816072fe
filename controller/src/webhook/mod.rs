//! The admission webhook: refuses bad objects, and keeps pods on the nodes that have their networks.
//!
//! Each controller listens with a certificate and a secret path of its own, and the leader registers itself. So the
//! webhook needs no Secret, Service or proxy. Whatever goes wrong, a request is allowed.

mod admit;
mod affinity;
mod references;
mod registration;
mod request;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use axum::Router;
use axum::routing::post;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::admit::{Reviewer, admit};
use self::registration::Registration;
use crate::flags::options::Webhook;
use crate::kube::client::Api;
use crate::kube::leader_election::LeaderGuard;
use crate::questions::Questions;

pub(crate) async fn start(
    Webhook { ip, port, strict: configured }: Webhook,
    api: &Api,
    namespace: &str,
    leader: LeaderGuard,
    questions: Questions,
    stop: CancellationToken,
) -> Result<(), String> {
    let failed = |error| format!("failed to start the webhook on port {port}: {error}");
    let listener = TcpListener::bind(SocketAddr::new(ip, port)).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    let (tls, certificate) = secure::pinned_server_config(&ip.to_string()).map_err(failed)?;
    // Pods can reach the port, and must not learn about other namespaces from it.
    let path = format!("/{}", uuid::Uuid::new_v4());
    let strict = Arc::new(AtomicBool::new(true));
    let reviewer = Reviewer::new(api.clone(), questions, strict.clone());
    let routes = Router::new().route(&path, post(admit)).with_state(Arc::new(reviewer));
    tokio::spawn(secure::serve(listener, tls, routes, Router::new(), stop.clone()));
    let url = format!("https://{address}{path}");
    let registration =
        Registration { api: api.clone(), namespace: namespace.into(), url, certificate, configured, strict };
    tokio::spawn(stop.run_until_cancelled_owned(registration.keep(leader)));
    Ok(())
}
