//! Finds when new TCP connections begin to reach a server.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use socket2::{Domain, Socket, Type};

use crate::chassis::Plugged;

/// The time between two connection attempts.
const INTERVAL: Duration = Duration::from_millis(5);
/// Older attempts are closed before they would send their SYN again.
const OPEN_ATTEMPTS: usize = 100;

/// Listens in a pod.
pub(crate) fn listen(server: &Plugged, port: u16) -> Result<TcpListener> {
    let inside = || {
        lab::netns::enter(&server.netns)?;
        let listener = TcpListener::bind((server.ip, port))?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    };
    thread::scope(|scope| scope.spawn(inside).join()).map_err(|_| anyhow!("the listener panicked"))?
}

/// Opens connections from `client` to `target` until `listener` accepts one, and returns that time. Returns `None`
/// after `patience`.
pub(crate) fn first_connection(
    client: &Plugged,
    target: SocketAddr,
    listener: TcpListener,
    patience: Duration,
) -> impl Future<Output = Result<Option<Instant>>> + use<> {
    let (netns, (sender, result)) = (client.netns.clone(), tokio::sync::oneshot::channel());
    let attempts = move || {
        lab::netns::enter(&netns)?;
        let (began, mut open) = (Instant::now(), VecDeque::new());
        while began.elapsed() < patience {
            let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None)?;
            socket.set_linger(Some(Duration::ZERO))?;
            // It is in progress. The server shows whether it succeeded.
            let _ = socket.connect(&target.into());
            open.truncate(OPEN_ATTEMPTS);
            open.push_front(socket);
            thread::sleep(INTERVAL);
            if listener.accept().is_ok() {
                return Ok(Some(Instant::now()));
            }
        }
        Ok(None)
    };
    thread::spawn(move || sender.send(attempts()));
    async { result.await? }
}
