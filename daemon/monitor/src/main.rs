//! `weir-monitor`: serves the metrics of Kube-OVN's pinger and monitor. See `docs/operations/monitoring.md`.

mod database;
mod gauges;
mod ovn;
mod ovs;
mod pinger;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use clap::{Parser, Subcommand};
use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::registry::Registry;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use gauges::Gauges;

/// Serves metrics of the pod network, Open vSwitch and OVN.
#[derive(Parser)]
#[command(name = "weir-monitor", version)]
struct Arguments {
    /// The address to listen on
    #[arg(long, env = "POD_IP")]
    address: IpAddr,
    /// This node's name
    #[arg(long, env = "NODE_NAME")]
    node: String,
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Probe the network from a pod, and report this node's Open vSwitch, on port 8080
    Pinger(pinger::Options),
    /// Report this node's OVN databases and ovn-northd, on port 10661
    Ovn,
}

/// How often OVS and OVN are read. Scrapes get the last result, so they put no load on either.
const POLL: Duration = Duration::from_secs(15);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Arguments { address, node, role } = Arguments::parse();
    runtime::logging::start(
        runtime::logging::Format::Message,
        runtime::logging::Filter::new("weir_monitor=info"),
        std::io::stderr,
    )?;
    let mut registry = Registry::default();
    let (port, pinger) = match role {
        Role::Pinger(options) => {
            (8080, Some(pinger::Pinger::new(options, &node, address, &mut registry).await?))
        }
        Role::Ovn => (10661, None),
    };
    let registry = Arc::new(registry);
    let polled = Arc::new(Mutex::new(String::new()));
    let poll = async {
        loop {
            let mut gauges = Gauges::new(&node);
            if pinger.is_some() {
                ovs::collect(&mut gauges).await
            } else {
                ovn::collect(&mut gauges).await
            }
            let mut text = String::new();
            encode_registry(&mut text, &gauges.into_registry())?;
            *polled.lock().unwrap_or_else(PoisonError::into_inner) = text;
            tokio::time::sleep(POLL).await;
        }
    };
    let latest = polled.clone();
    let metrics = async move || {
        let mut text = latest.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let _ = encode(&mut text, &registry);
        ([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], text)
    };
    let address = SocketAddr::new(address, port);
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .with_context(|| format!("failed to listen on {address}"))?;
    let client = kube::Client::try_default().await.context("failed to load the API server configuration")?;
    let routes = runtime::serve::hide_names(Router::new().route("/metrics", get(metrics)), client);
    let tls = runtime::serve::server_config(runtime::serve::Terms::default(), &node)?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        () = runtime::serve::serve_with_optional_tls(listener, tls, routes, CancellationToken::new()) => Ok(()),
        result = poll => result,
        Some(()) = futures::future::OptionFuture::from(pinger.as_ref().map(pinger::Pinger::run)) => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
