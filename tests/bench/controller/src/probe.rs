//! Finds when new TCP connections begin or cease to reach a server.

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
/// Connections have ceased once none has arrived for this long.
const SILENCE: Duration = Duration::from_millis(300);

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
    connect_until(client, target, patience, move || listener.accept().ok().map(|_| Instant::now()))
}

/// Likewise until it accepts no more, and returns the time of the last one.
pub(crate) fn last_connection(
    client: &Plugged,
    target: SocketAddr,
    listener: TcpListener,
    patience: Duration,
) -> impl Future<Output = Result<Option<Instant>>> + use<> {
    let mut last = Instant::now();
    connect_until(client, target, patience, move || {
        while listener.accept().is_ok() {
            last = Instant::now();
        }
        (last.elapsed() > SILENCE).then_some(last)
    })
}

fn connect_until<F: FnMut() -> Option<Instant> + Send + 'static>(
    client: &Plugged,
    target: SocketAddr,
    patience: Duration,
    mut look: F,
) -> impl Future<Output = Result<Option<Instant>>> + use<F> {
    let (netns, (sender, result)) = (client.netns.clone(), tokio::sync::oneshot::channel());
    let mut attempts = move || {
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
            if let Some(time) = look() {
                return Ok(Some(time));
            }
        }
        Ok(None)
    };
    thread::spawn(move || sender.send(attempts()));
    async { result.await? }
}
