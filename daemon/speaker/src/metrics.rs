//! Serves `/metrics` and `/readyz`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::flags::Flags;
use crate::routes::Routes;

pub(crate) const ESTABLISHED: i64 = 6;
const BFD_UP: i64 = 1;
pub(crate) const BGP_STATE: &str = "/state/session_state";
const BFD_STATE: &str = "/state/bfd_state/session_state";
/// Names, help texts, and where GoBGP reports the values.
const SESSION_GAUGES: [(&str, &str, &str); 5] = [
    ("bgp_peer_session_state", "The session's state, from 1 (Idle) to 6 (Established)", BGP_STATE),
    ("bgp_peer_flap_count", "How often the session went down", "/state/flops"),
    ("bgp_peer_out_queue", "Messages waiting to be sent", "/state/queues/output"),
    ("bgp_peer_received_messages", "Messages received", "/state/messages/received/total"),
    ("bgp_peer_sent_messages", "Messages sent", "/state/messages/sent/total"),
];

/// The text of the last poll; `None` until the routes are first announced.
#[derive(Default)]
pub(crate) struct Metrics(Arc<watch::Sender<Option<String>>>);

impl Metrics {
    pub(crate) fn update(&self, sessions: &[Value], routes: &Routes) {
        let mut registry = Registry::with_prefix("kube_ovn_speaker");
        // GoBGP omits zeros.
        let number = |session: &Value, path| session.pointer(path).and_then(Value::as_i64).unwrap_or(0);
        let mut register = |name, help, value: &dyn Fn(&Value) -> i64| {
            let gauges = Family::<_, Gauge>::default();
            for session in sessions {
                let peer = session["conf"]["neighbor_address"].as_str().unwrap_or_default().to_owned();
                gauges.get_or_create(&[("peer", peer)]).set(value(session));
            }
            registry.register(name, help, gauges);
        };
        register("bgp_peer_up", "Whether the session is established", &|session| {
            (number(session, BGP_STATE) == ESTABLISHED).into()
        });
        if sessions.iter().any(|session| session["bfd"]["enabled"] == true) {
            register("bfd_peer_up", "Whether the BFD session is up", &|session| {
                (number(session, BFD_STATE) == BFD_UP).into()
            });
            let help = "The BFD session's state: 1 (Up), 2 (Down), 3 (AdminDown) or 4 (Init)";
            register("bfd_peer_session_state", help, &|session| number(session, BFD_STATE));
        }
        for (name, help, path) in SESSION_GAUGES {
            register(name, help, &|session| number(session, path));
        }
        let prefixes = Gauge::<i64>::default();
        prefixes.set(routes.len() as i64);
        registry.register("bgp_prefixes", "Prefixes that the speaker announces", prefixes);
        let mut text = String::new();
        self.0.send_replace(encode(&mut text, &registry).is_ok().then_some(text));
    }

    pub(crate) async fn serve(&self, flags: &Flags) -> Result<()> {
        let (polled, ready) = (self.0.clone(), self.0.clone());
        let ready = async move || match *ready.borrow() {
            Some(_) => (StatusCode::OK, "ready\n"),
            None => (StatusCode::SERVICE_UNAVAILABLE, "waiting for GoBGP and the API server\n"),
        };
        let metrics = async move || {
            let text = polled.borrow().clone().unwrap_or_else(|| "# EOF\n".into());
            ([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], text)
        };
        let mut router = Router::new().route("/readyz", get(ready));
        if flags.enable_metrics {
            router = router.route("/metrics", get(metrics));
        }
        let address = flags.node_ips.first().copied().unwrap_or(Ipv4Addr::LOCALHOST.into());
        let address = SocketAddr::new(address, flags.pprof_port);
        let listener = tokio::net::TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("failed to listen on {address}"))?;
        let tls = runtime::serve::server_config(runtime::serve::Terms::default(), "kube-ovn-speaker")?;
        runtime::serve::serve_with_optional_tls(listener, tls, router, CancellationToken::new()).await;
        Ok(())
    }
}
