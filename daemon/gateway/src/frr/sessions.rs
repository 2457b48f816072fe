//! Tells the node's daemon the state of the sessions.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::time::Duration;

use anyhow::{Context, Result};
use crds::bgp::{SOCKET, Session};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::{Frr, RUN};
use crate::vty::Vty;

const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn ask(daemon: &str, command: &str) -> Result<Vec<u8>> {
    Vty::connect(&format!("{RUN}/{daemon}.vty")).await?.run(command).await
}

pub(super) async fn serve(frr: &Frr) -> Result<()> {
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?)
        .context("failed to open the socket for the state of BGP sessions")?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::UnixListener::from_std(listener)?;
    loop {
        let (mut client, _) = listener.accept().await?;
        let peers = frr.wanted.borrow().as_ref().map(|it| it.peering.neighbors.clone()).unwrap_or_default();
        let answer = timeout(TIMEOUT, ask("bgpd", "show bgp neighbors json")).await;
        let shown: Value =
            answer.ok().and_then(|it| serde_json::from_slice(&it.ok()?).ok()).unwrap_or_default();
        let failure = frr.problem.borrow().clone().unwrap_or_else(|| "FRR is starting".into());
        let sessions = peers.iter().map(ToString::to_string).map(|peer| match shown.get(&peer) {
            Some(neighbor) => session(peer, neighbor),
            None => Session::new(peer, &failure),
        });
        let sessions = sessions.chain(frr.blocked.borrow().clone());
        // A client that has timed out is gone.
        let _ = timeout(TIMEOUT, client.write_all(&serde_json::to_vec(&Vec::from_iter(sessions))?)).await;
    }
}

/// The state of a session that is down changes with each attempt, so only the last error is reported.
fn session(peer: String, neighbor: &Value) -> Session {
    if neighbor["bgpState"] != "Established" {
        let error = neighbor["lastNotificationReason"]
            .as_str()
            .map(|reason| format!("; the last error was {reason}"));
        return Session::new(peer, format!("not established{}", error.unwrap_or_default()));
    }
    let families = neighbor["addressFamilyInfo"].as_object().into_iter().flat_map(|all| all.values());
    let count =
        |key| families.clone().filter_map(|it| it[key].as_u64()).sum::<u64>().try_into().unwrap_or(u32::MAX);
    let mut session = Session::new(peer, "");
    (session.learned, session.announced) = (count("acceptedPrefixCounter"), count("sentPrefixCounter"));
    session
}
