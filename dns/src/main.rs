//! `weir-dns`: the DNS server of routed classes. See `docs/tasks/routed-tenants.md`.
//!
//! It forwards queries to the cluster's DNS, so the answers are those of the default network. It recognizes a tenant by
//! the query's source, hides the names that the tenant may not see, and limits its share. CoreDNS's views could do the
//! first two, but each new tenant would have to wait for a reload.

mod limits;
mod server;
mod tenants;
mod upstream;
mod view;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use tokio::net::{TcpListener, UdpSocket};
use tokio::signal::unix::{SignalKind, signal};

use crate::server::Server;
use crate::upstream::Upstream;

const PORT: u16 = 53;
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// How long it goes on serving after SIGTERM, until the nodes have stopped sending it queries.
const DRAIN: Duration = Duration::from_secs(5);

/// Answers the DNS queries of routed tenants. The controller runs it.
#[derive(Parser)]
#[command(name = "weir-dns", version)]
struct Arguments {}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    Arguments::parse();
    logging::start(logging::Format::Message, logging::Filter::new("weir_dns=info"), std::io::stderr)?;
    runtime::process::raise_file_limit();

    let mut terminate = signal(SignalKind::terminate())?;
    let drained = async {
        terminate.recv().await;
        tokio::time::sleep(DRAIN).await;
    };
    tokio::select! {
        result = serve() => result,
        () = drained => Ok(()),
    }
}

async fn serve() -> Result<()> {
    let text =
        std::fs::read_to_string(RESOLV_CONF).with_context(|| format!("failed to read {RESOLV_CONF}"))?;
    let upstream = Upstream::parse(&text).with_context(|| format!("cannot use {RESOLV_CONF}"))?;
    let tenants = tenants::follow().await?;

    // The first serves both families, unless the kernel has no IPv6.
    let addresses = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, PORT)), (Ipv4Addr::UNSPECIFIED, PORT).into()];
    let udp = UdpSocket::bind(&addresses[..]).await.context("failed to listen on UDP port 53")?;
    let tcp = TcpListener::bind(&addresses[..]).await.context("failed to listen on TCP port 53")?;

    tracing::info!("serving {} from {}", upstream.domain, upstream.address);
    let server = Arc::new(Server { upstream, tenants });
    let ended =
        tokio::try_join!(tokio::spawn(server.clone().serve_udp(udp)), tokio::spawn(server.serve_tcp(tcp)));
    Ok(ended.map(drop)?)
}
