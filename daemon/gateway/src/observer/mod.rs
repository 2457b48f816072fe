//! `weir-gateway observe`: the metrics and the connection log of an egress gateway pod.
//!
//! It runs in a container of its own. A container that ends makes the pod unready, so failures are logged and retried.

mod log;
mod metrics;

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use crds::gateway::observability::{CONFIG_KEY, Connection, Event, PORT, Settings};
use host::netlink::{Flow, FlowEvents, Netlink};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

use self::metrics::Metrics;

const INTERVAL: Duration = Duration::from_secs(1);
/// The interface with the pod's address in Kubernetes. The external network must not reach the metrics.
const POD_INTERFACE: &str = "eth0";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

struct Observer {
    pod: String,
    settings: watch::Sender<Arc<Settings>>,
    metrics: Metrics,
}

impl Observer {
    /// The labels of every metric, and the fields of every record.
    fn identity(&self, settings: &Settings) -> [(&'static str, String); 4] {
        [
            ("namespace", settings.namespace.clone()),
            ("name", settings.name.clone()),
            ("pod", self.pod.clone()),
            ("node", settings.nodes.get(&self.pod).cloned().unwrap_or_default()),
        ]
    }
}

pub(crate) async fn run(directory: &Path) -> Result<()> {
    let hostname =
        std::fs::read_to_string("/proc/sys/kernel/hostname").context("failed to read the hostname")?;
    let observer = Arc::new(Observer {
        pod: hostname.trim().to_owned(),
        settings: watch::Sender::default(),
        metrics: Metrics::default(),
    });
    let following = observer.clone();
    std::thread::spawn(move || follow_connections(&following));
    tokio::join!(follow_settings(&observer, directory), async {
        while let Err(error) = serve(&observer).await {
            tracing::warn!("failed to serve metrics: {error:#}");
            tokio::time::sleep(10 * INTERVAL).await;
        }
    });
    Ok(())
}

async fn follow_settings(observer: &Observer, directory: &Path) {
    let read =
        || anyhow::Ok(serde_json::from_slice::<Settings>(&std::fs::read(directory.join(CONFIG_KEY))?)?);
    let mut reported = None;
    loop {
        let problem = read().map(|settings| observer.settings.send_replace(Arc::new(settings))).err();
        let problem = problem.map(|error| error.to_string());
        if let Some(problem) = problem.as_ref().filter(|_| problem != reported) {
            tracing::warn!("{}: {problem}", crate::files::unusable(directory, CONFIG_KEY));
        }
        reported = problem;
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn serve(observer: &Arc<Observer>) -> Result<()> {
    let observer = observer.clone();
    // A scrape lists all connections, so they take turns.
    let turn = Arc::new(Mutex::new(()));
    let scrape = async move || {
        let turn = turn.lock_owned().await;
        let encode = move || metrics::encode(&observer).inspect(|_| drop(turn));
        match tokio::task::spawn_blocking(encode).await {
            Ok(Ok(text)) => ([(header::CONTENT_TYPE, OPEN_METRICS)], text).into_response(),
            _ => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    };
    let router = Router::new().route("/metrics", get(scrape)).route("/healthz", get(async || "ok\n"));
    let mut listeners = Vec::new();
    for address in pod_addresses().await? {
        listeners.push(TcpListener::bind(SocketAddr::new(address, PORT)).await?);
    }
    let servers =
        listeners.into_iter().map(|it| runtime::serve::http(it, router.clone(), CancellationToken::new()));
    servers.collect::<tokio::task::JoinSet<_>>().join_all().await;
    Ok(())
}

async fn pod_addresses() -> Result<Vec<IpAddr>> {
    let netlink = Netlink::open()?;
    let link = netlink.require_link(POD_INTERFACE).await?;
    let addresses = netlink.addresses(Some(link.index)).await?;
    Ok(addresses.iter().filter(|address| !address.link_scope).map(|address| address.net.addr()).collect())
}

/// Blocks its thread.
fn follow_connections(observer: &Observer) {
    let mut log = log::Writer::start();
    loop {
        if let Err(error) = read_events(observer, &mut log) {
            tracing::warn!("failed to follow connections: {error:#}");
            observer.metrics.follows_events.set(0);
            std::thread::sleep(10 * INTERVAL);
        }
    }
}

/// Returns while nothing needs the events, which cost the kernel time for each connection.
fn read_events(observer: &Observer, log: &mut log::Writer) -> Result<()> {
    let wanted = || {
        let settings = observer.settings.borrow().clone();
        (settings.conntrack_metrics || settings.log.is_some()).then_some(settings)
    };
    if wanted().is_none() {
        std::thread::sleep(INTERVAL / 10);
        return Ok(());
    }
    let mut events = FlowEvents::open()?;
    observer.metrics.follows_events.set(1);
    loop {
        let Some(received) = events.receive()? else {
            observer.metrics.overflows.inc();
            continue;
        };
        let Some(settings) = wanted() else { return Ok(()) };
        for change in &received {
            let Some(connection) = connection(&change.flow) else { continue };
            let event = if change.has_ended { Event::End } else { Event::Start };
            observer.metrics.count(event, &connection, change.counters);
            let Some(limits) = settings.log.as_ref().filter(|log| log.selects(event, &connection)) else {
                continue;
            };
            let record = || log::record(observer.identity(&settings), event, &connection, change);
            observer.metrics.count_record(log.write(limits, record));
        }
    }
}

fn connection(flow: &Flow) -> Option<Connection> {
    let original = (flow.original.source, flow.original.destination);
    Connection::new(flow.protocol, original, (flow.reply.destination, flow.reply.source))
}
