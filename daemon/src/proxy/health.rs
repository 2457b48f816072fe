//! The endpoints that load balancers check: the node's own, and each Service's `healthCheckNodePort`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::state::HealthPorts;
use crate::api::health::bind;
use crate::kube::{EventType, ObjectRef, Recorder};

/// The pause before a port that is in use is tried again.
const RETRY: Duration = Duration::from_secs(2);

/// What the endpoints report.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Health {
    /// The last attempt to write the rules succeeded.
    pub(super) synced: bool,
    /// The node is about to be deleted.
    pub(super) draining: bool,
    pub(super) ports: HealthPorts,
}

/// Keeps a server on the node's port, unless that is 0, and on each Service's.
pub(super) async fn serve(
    node_port: u16,
    mut health: watch::Receiver<Health>,
    node: &str,
    recorder: &Recorder,
    tenants: &runtime::serve::Tenants,
) {
    let (mut servers, mut failed) = (BTreeMap::new(), BTreeSet::new());
    loop {
        let mut wanted: BTreeSet<u16> = health.borrow_and_update().ports.keys().copied().collect();
        wanted.extend((node_port != 0).then_some(node_port));
        servers.retain(|port, _| wanted.contains(port));
        failed.retain(|port| wanted.contains(port));
        for port in wanted {
            if servers.contains_key(&port) {
                continue;
            }
            match bind(SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port)).await {
                Ok(listener) => {
                    let router = if port == node_port {
                        of_node(&health)
                    } else {
                        of_service(port, &health, tenants.clone())
                    };
                    let server =
                        tokio::spawn(runtime::serve::http(listener, router, CancellationToken::new()));
                    servers.insert(port, AbortOnDropHandle::new(server));
                    failed.remove(&port);
                }
                Err(error) if failed.insert(port) => {
                    let message = format!(
                        "Cannot serve load balancers' health checks on port {port}: {error}. Stop kube-proxy, or \
                         whatever else listens there"
                    );
                    tracing::warn!("{message}");
                    recorder.record(
                        ObjectRef::node(node, ""),
                        EventType::Warning,
                        "HealthCheckPortFailed",
                        message,
                    );
                }
                Err(_) => {}
            }
        }
        tokio::select! {
            Ok(()) = health.changed() => {}
            () = tokio::time::sleep(RETRY), if !failed.is_empty() => {}
            else => return,
        }
    }
}

fn status(good: bool) -> StatusCode {
    if good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

fn of_node(health: &watch::Receiver<Health>) -> Router {
    let answer = |drains: bool| {
        let health = health.clone();
        get(async move || {
            let health = health.borrow();
            let body = json!({"healthy": health.synced, "nodeEligible": !health.draining});
            (status(health.synced && !(drains && health.draining)), Json(body))
        })
    };
    Router::new().route("/healthz", answer(true)).route("/livez", answer(false))
}

fn of_service(port: u16, health: &watch::Receiver<Health>, tenants: runtime::serve::Tenants) -> Router {
    // Start following the namespaces now, because a health check must not wait for the API server.
    tenants.may_exist_now();
    let health = health.clone();
    Router::new().fallback(async move || {
        let health = health.borrow();
        let (service, count) = health.ports.get(&port).cloned().unwrap_or_default();
        // Otherwise a tenant could list the Services of others by scanning a node's ports.
        let (namespace, name) = if tenants.may_exist_now() { Default::default() } else { service };
        let body = json!({
            "service": {"namespace": &*namespace, "name": &*name},
            "localEndpoints": count,
            "serviceProxyHealthy": health.synced,
        });
        (
            status(health.synced && count > 0),
            [("x-load-balancing-endpoint-weight", count.to_string())],
            Json(body),
        )
    })
}
