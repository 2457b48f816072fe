//! The probe proxy: decides on each queued SYN, and relays the connections that it redirected to itself.
//!
//! A TCP probe succeeds once the handshake does. Its SYN therefore waits in the queue while the proxy connects to the
//! pod, and is refused if that fails.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context;
use futures::StreamExt;
use futures::future::select_all;
use futures::stream::FuturesUnordered;
use secure::{Slot, Slots};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::request::{self, Next};
use super::targets::{Target, Targets, is_doubtful_hook, owner, recipient};
use crate::gateway::probes::{PORT, PROXY, REFUSE};
use crate::host::netlink::Queue;
use crate::kube::ProbeRequest;

/// How long a pod may take to accept a connection. The kubelet's own timeout is usually shorter.
const CONNECT: Duration = Duration::from_secs(10);
/// How long a pod may keep a connection that the kubelet has closed.
const LINGER: Duration = Duration::from_secs(1);
/// How many probes of one namespace may be open. The kernel's queue, which all share, holds 1,024 SYNs.
const OPEN_PER_NAMESPACE: usize = 128;
/// The most bytes that are relayed in each direction. The kubelet reads 10 KiB of a response.
const MAX_BYTES: u64 = 1 << 20;
/// The response that stands in for one that cannot be given. It fails a probe, but not a hook.
const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// Serves until a socket fails.
pub(super) async fn serve(targets: &Targets<'_>) -> anyhow::Result<Infallible> {
    let mut listeners = Vec::new();
    for ip in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
        match TcpListener::bind((ip, PORT)).await {
            Ok(listener) => listeners.push(listener),
            // The node has no IPv6.
            Err(error) if ip.is_ipv6() && error.kind() != io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error).context(format!("listen on {}", SocketAddr::new(ip, PORT))),
        }
    }
    let queue = Queue::bind(PORT).await.with_context(|| format!("bind netfilter queue {PORT}"))?;
    let slots = &Slots::per_client(OPEN_PER_NAMESPACE);
    let (mut verdicts, mut relays) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        tokio::select! {
            packet = queue.next() => {
                let (id, packet) = packet.context("read the netfilter queue")?;
                verdicts.push(async move { (id, mark(targets, slots, &packet).await) });
            }
            Some((id, mark)) = verdicts.next() => queue.accept(id, mark).context("send a verdict")?,
            (accepted, ..) = select_all(listeners.iter().map(|listener| Box::pin(listener.accept()))) => {
                relays.push(relay(targets, slots, accepted.context("accept a connection")?.0));
            }
            Some(relayed) = relays.next() => {
                if let Err(error) = relayed {
                    tracing::debug!(%error, "a probe failed");
                }
            }
        }
    }
}

/// The mark for a SYN. One that is no probe gets none, and follows the node's routes.
async fn mark(targets: &Targets<'_>, slots: &Slots, packet: &[u8]) -> Option<u32> {
    let to = request::destination(packet)?;
    let oldest = targets.at(to.ip()).into_iter().find(|pod| pod.probes(to.port()).next().is_some())?;
    let open =
        !oldest.expects(to.port(), &ProbeRequest::Tcp) || connect(targets, slots, &oldest, to).await.is_ok();
    Some(if open { PROXY } else { REFUSE })
}

/// Connects to a pod from inside its network namespace.
async fn connect(
    targets: &Targets<'_>,
    slots: &Slots,
    pod: &Target,
    to: SocketAddr,
) -> io::Result<(TcpStream, Slot)> {
    let Some(slot) = slots.try_acquire(&pod.pod.namespace) else {
        let namespace = &pod.pod.namespace;
        tracing::warn!(
            namespace,
            "failing a probe, because its namespace has {OPEN_PER_NAMESPACE} open ones"
        );
        return Err(io::ErrorKind::QuotaExceeded.into());
    };
    let namespace = targets.namespace(pod).ok_or_else(|| io::Error::other("the pod's sandbox is gone"))?;
    let open = if to.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let stream = timeout(CONNECT, namespace.run_async(open).await??.connect(to)).await??;
    Ok((stream, slot))
}

/// Passes a connection on to the pod that expects its request.
async fn relay(targets: &Targets<'_>, slots: &Slots, mut kubelet: TcpStream) -> io::Result<()> {
    let socket = SockRef::from(&kubelet);
    let to =
        if kubelet.local_addr()?.is_ipv4() { socket.original_dst_v4() } else { socket.original_dst_v6() };
    let to = to?.as_socket().ok_or(io::ErrorKind::InvalidData)?;
    let head = timeout(CONNECT, request::read_head(&mut kubelet)).await??;
    // The SYN of a TCP probe has been checked, and nothing follows it.
    if head.is_empty() {
        return Ok(());
    }
    let (pods, request, port) = (targets.at(to.ip()), request::parse(&head), to.port());
    let pod = match &request {
        _ if !targets.is_shared(to.ip()) => owner(&pods, port),
        Some(request) => recipient(&pods, port, request),
        None => None,
    };
    let pod = pod.ok_or_else(|| io::Error::other(format!("no pod expects this request at {to}")))?;
    if request.as_ref().is_some_and(|request| is_doubtful_hook(&pods, pod, port, request)) {
        return kubelet.write_all(UNAVAILABLE).await;
    }
    let is_http = matches!(request, Some(ProbeRequest::Http { .. }));
    let (mut stream, _slot) = connect(targets, slots, pod, to).await?;
    stream.write_all(&head).await?;
    let (from_kubelet, mut to_kubelet) = kubelet.split();
    let (from_pod, mut to_pod) = stream.split();
    let mut from_kubelet = from_kubelet.take(MAX_BYTES);
    let mut from_pod = from_pod.take(MAX_BYTES);
    let forward = async {
        if !is_http {
            tokio::io::copy(&mut from_kubelet, &mut to_pod).await?;
        } else if from_kubelet.read(&mut [0]).await? > 0 {
            // A second request may be another pod's hook. The kubelet repeats it on a new connection.
            return Ok(());
        }
        to_pod.shutdown().await?;
        tokio::time::sleep(LINGER).await;
        Ok(())
    };
    let back = async {
        if is_http && pods.len() > 1 {
            let response = request::read_head(&mut from_pod).await?;
            if leads_to_another(&pods, pod, request::next(&response, to)) {
                return to_kubelet.write_all(UNAVAILABLE).await;
            }
            to_kubelet.write_all(&response).await?;
        }
        tokio::io::copy(&mut from_pod, &mut to_kubelet).await.map(drop)
    };
    tokio::select! {
        ended = forward => ended,
        ended = back => ended,
    }
}

/// Whether a pod's response could make the kubelet send a request, with the probe's headers, to another pod.
fn leads_to_another(pods: &[Target], from: &Target, next: Next) -> bool {
    let reached = match next {
        Next::Nothing => None,
        Next::Http(port) => owner(pods, port),
        Next::Https(port) => recipient(pods, port, &ProbeRequest::Https),
        Next::Unknown => pods.first(),
    };
    reached.is_some_and(|reached| reached.pod.uid != from.pod.uid)
}
