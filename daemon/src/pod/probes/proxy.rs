//! The probe proxy: decides on each queued SYN, and relays the connections that it redirected to itself.
//!
//! A TCP probe succeeds once the handshake does. Its SYN therefore waits in the queue while the proxy connects to the
//! pod, and is refused if that fails.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context;
use futures::future::select_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use runtime::serve::{Slot, Slots};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::declared::Declared;
use super::kubelet::{Caller, Kubelet};
use super::request::{self, Next};
use super::targets::{Target, Targets, is_doubtful_hook, owner, recipient};
use crate::host::netlink::Queue;
use crate::kube::ProbeRequest;
use crate::routing::probes::{PORT, PROXY, REFUSE};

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

/// What all connections share.
struct Proxy<'a> {
    targets: &'a Targets<'a>,
    kubelet: &'a Kubelet,
    declared: Declared,
    slots: Slots,
}

/// Serves until a socket fails or it is stopped. It then frees its port first, and finishes the open probes.
pub(super) async fn serve(
    targets: &Targets<'_>,
    kubelet: &Kubelet,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let mut listeners = Vec::new();
    for ip in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
        match TcpListener::bind((ip, PORT)).await {
            Ok(listener) => listeners.push(listener),
            // The node has no IPv6.
            Err(error) if ip.is_ipv6() && error.kind() != io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error).context(format!("listen on {}", SocketAddr::new(ip, PORT))),
        }
    }
    let queue = bind_queue().await.with_context(|| format!("bind netfilter queue {PORT}"))?;

    let slots = Slots::per_client(OPEN_PER_NAMESPACE);
    let proxy = &Proxy { targets, kubelet, declared: Declared::default(), slots };
    let (mut verdicts, mut relays) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        tokio::select! {
            () = stop.cancelled(), if verdicts.is_empty() => break,
            packet = queue.next() => {
                let (id, packet) = packet.context("read the netfilter queue")?;
                verdicts.push(async move { (id, mark(proxy, &packet).await) });
            }
            Some((id, mark)) = verdicts.next() => queue.accept(id, mark).context("send a verdict")?,
            (accepted, ..) = select_all(listeners.iter().map(|listener| Box::pin(listener.accept()))) => {
                relays.push(relay(proxy, accepted.context("accept a connection")?.0));
            }
            Some(relayed) = relays.next() => {
                if let Err(error) = relayed {
                    tracing::debug!(%error, "a probe failed");
                }
            }
        }
    }

    // The listeners go last, since a successor binds the queue as soon as it has them.
    drop(queue);
    for listener in listeners {
        while let Some(Ok((stream, _))) = listener.accept().now_or_never() {
            relays.push(relay(proxy, stream));
        }
    }
    let _ = timeout(LINGER, relays.count()).await;
    Ok(())
}

/// A process that is exiting can release the port a moment before the queue.
async fn bind_queue() -> io::Result<Queue> {
    for _ in 0..20 {
        match Queue::bind(PORT).await {
            Ok(queue) => return Ok(queue),
            Err(_) => tokio::time::sleep(super::TAKEOVER).await,
        }
    }
    Queue::bind(PORT).await
}

/// The mark for a SYN. One that is no probe gets none, and follows the node's routes.
async fn mark(proxy: &Proxy<'_>, packet: &[u8]) -> Option<u32> {
    let [from, to] = request::ends(packet)?;
    let oldest = proxy.targets.at(to.ip()).into_iter().find(|pod| pod.probes(to.port()).next().is_some())?;
    if proxy.kubelet.caller(from, to).await == Caller::Other {
        return None;
    }

    let open = !oldest.expects(to.port(), &ProbeRequest::Tcp) || connect(proxy, &oldest, to).await.is_ok();
    Some(if open { PROXY } else { REFUSE })
}

/// Connects to a pod from inside its network namespace.
async fn connect(proxy: &Proxy<'_>, pod: &Target, to: SocketAddr) -> io::Result<(TcpStream, Slot)> {
    let Some(slot) = proxy.slots.try_acquire(&pod.pod.namespace) else {
        let namespace = &pod.pod.namespace;
        tracing::warn!(
            namespace,
            "failing a probe, because its namespace has {OPEN_PER_NAMESPACE} open ones"
        );
        return Err(io::ErrorKind::QuotaExceeded.into());
    };
    let namespace =
        proxy.targets.namespace(pod).ok_or_else(|| io::Error::other("the pod's sandbox is gone"))?;
    let open = if to.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let stream = timeout(CONNECT, namespace.run_async(open).await??.connect(to)).await??;
    Ok((stream, slot))
}

/// Passes a connection on to the pod that expects its request.
async fn relay(proxy: &Proxy<'_>, mut kubelet: TcpStream) -> io::Result<()> {
    let socket = SockRef::from(&kubelet);
    let to =
        if kubelet.local_addr()?.is_ipv4() { socket.original_dst_v4() } else { socket.original_dst_v6() };
    let to = to?.as_socket().ok_or(io::ErrorKind::InvalidData)?;
    let head = timeout(CONNECT, request::read_head(&mut kubelet)).await??;
    // The SYN of a TCP probe has been checked, and nothing follows it.
    if head.is_empty() {
        return Ok(());
    }

    // A process can mark its own SYN, so the caller is checked again.
    let caller = proxy.kubelet.caller(kubelet.peer_addr()?, to).await;
    let unexpected = || io::Error::other(format!("no pod expects this request at {to}"));
    let request = request::parse(&head).filter(|_| caller != Caller::Other).ok_or_else(unexpected)?;

    let pods = proxy.targets.at(to.ip());
    let port = to.port();
    let pod =
        if proxy.targets.is_shared(to.ip()) { recipient(&pods, port, &request) } else { owner(&pods, port) };
    let pod = pod.filter(|pod| proxy.declared.admits(pod, to, &request, caller)).ok_or_else(unexpected)?;
    if is_doubtful_hook(&pods, pod, port, &request) {
        return kubelet.write_all(UNAVAILABLE).await;
    }

    let is_http = matches!(request, ProbeRequest::Http { .. });
    let (mut stream, _slot) = connect(proxy, pod, to).await?;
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
        if let ProbeRequest::Http { path, .. } = &request {
            let response = request::read_head(&mut from_pod).await?;
            let next = request::next(&response, to);
            if leads_to_another(&pods, pod, next) {
                return to_kubelet.write_all(UNAVAILABLE).await;
            }
            if next != Next::Nothing
                && let Some(location) = request::location(&String::from_utf8_lossy(&response))
            {
                proxy.declared.add_redirect(pod, to, path, location);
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
