//! How `weir-gateway ready` asks the agent.
//!
//! The socket is abstract: it belongs to the network namespace and goes with the process, so an answer is never stale.

use std::io::Read;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::AsyncWriteExt;

const SOCKET: &str = "weir-gateway";
const READY: &str = "ready";
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) fn listen() -> Result<tokio::net::UnixListener> {
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?)
        .context("cannot open the readiness socket; is another weir-gateway running in this pod?")?;
    listener.set_nonblocking(true)?;
    Ok(tokio::net::UnixListener::from_std(listener)?)
}

pub(crate) async fn answer(mut probe: tokio::net::UnixStream, problem: Option<&str>) {
    // A probe that has timed out is gone.
    let _ = probe.write_all(problem.unwrap_or(READY).as_bytes()).await;
}

pub(crate) fn ask() -> Result<()> {
    let mut agent = UnixStream::connect_addr(&SocketAddr::from_abstract_name(SOCKET)?)
        .context("weir-gateway is not running")?;
    agent.set_read_timeout(Some(PATIENCE))?;
    let mut answer = String::new();
    agent.read_to_string(&mut answer).context("weir-gateway does not answer")?;
    match answer.as_str() {
        READY => Ok(()),
        "" => bail!("weir-gateway is stopping"),
        problem => bail!("{problem}"),
    }
}
