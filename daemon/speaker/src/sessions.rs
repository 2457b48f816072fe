//! Tells the node's daemon the state of the sessions, for the Node's condition.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};

use anyhow::{Context, Result};
use crds::bgp::{SOCKET, Session};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;

use crate::metrics::{BGP_STATE, ESTABLISHED};

/// The answer, as JSON. It is empty until the first poll.
#[derive(Default)]
pub(crate) struct Sessions(watch::Sender<Vec<u8>>);

impl Sessions {
    pub(crate) fn update(&self, peers: &[Value]) {
        let mut sessions = Vec::from_iter(peers.iter().map(|peer| {
            let up = peer.pointer(BGP_STATE).and_then(Value::as_i64) == Some(ESTABLISHED);
            let address = peer["conf"]["neighbor_address"].as_str().unwrap_or_default();
            Session::new(address, if up { "" } else { "not established" })
        }));
        sessions.sort_by(|a, b| a.peer.cmp(&b.peer));
        if sessions.is_empty() {
            sessions.push(Session::new("none", "no flag names one, and no BgpConf selects this node"));
        }
        self.0.send_replace(serde_json::to_vec(&sessions).unwrap_or_default());
    }

    pub(crate) async fn serve(&self) -> Result<()> {
        let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?).context(
            "failed to open the socket for the state of sessions; is another speaker running on this node?",
        )?;
        listener.set_nonblocking(true)?;
        let listener = tokio::net::UnixListener::from_std(listener)?;
        loop {
            let (mut client, _) = listener.accept().await?;
            let answer = self.0.borrow().clone();
            // It fits into the socket's buffer.
            let _ = client.write_all(&answer).await;
        }
    }
}
