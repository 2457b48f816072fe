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
use futures::future::{join_all, select_all};
use futures::stream::FuturesUnordered;
use socket2::SockRef;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::request;
use super::targets::{Target, Targets, can_repeat};
use crate::gateway::probes::{PORT, PROXY, REFUSE};
use crate::host::netlink::Queue;
use crate::kube::ProbeRequest;

/// How long a pod may take to accept a connection. The kubelet's own timeout is usually shorter.
const CONNECT: Duration = Duration::from_secs(10);
/// How long a pod may keep a connection that the kubelet has closed.
const LINGER: Duration = Duration::from_secs(1);

/// Serves until a socket fails.
pub(super) async fn serve(targets: &Targets) -> anyhow::Result<Infallible> {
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
    let (mut verdicts, mut relays) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        tokio::select! {
            packet = queue.next() => {
                let (id, packet) = packet.context("read the netfilter queue")?;
                verdicts.push(async move { (id, mark(targets, &packet).await) });
            }
            Some((id, mark)) = verdicts.next() => queue.accept(id, mark).context("send a verdict")?,
            (accepted, ..) = select_all(listeners.iter().map(|listener| Box::pin(listener.accept()))) => {
                relays.push(relay(targets, accepted.context("accept a connection")?.0));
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
async fn mark(targets: &Targets, packet: &[u8]) -> Option<u32> {
    let to = request::destination(packet)?;
    let pods = Some(targets.at(to)).filter(|pods| !pods.is_empty())?;
    let checked = pods.iter().filter(|pod| pod.expects(to.port(), &ProbeRequest::Tcp));
    let open = join_all(checked.map(|pod| connect(targets, pod, to))).await.iter().all(Result::is_ok);
    Some(if open { PROXY } else { REFUSE })
}

/// Connects to a pod from inside its network namespace.
async fn connect(targets: &Targets, pod: &Target, to: SocketAddr) -> io::Result<TcpStream> {
    let namespace = targets.namespace(pod).ok_or_else(|| io::Error::other("the pod's sandbox is gone"))?;
    let open = if to.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    timeout(CONNECT, namespace.run_async(open).await??.connect(to)).await?
}

/// Passes a connection on to the pod that expects its request.
async fn relay(targets: &Targets, mut kubelet: TcpStream) -> io::Result<()> {
    let socket = SockRef::from(&kubelet);
    let to =
        if kubelet.local_addr()?.is_ipv4() { socket.original_dst_v4() } else { socket.original_dst_v6() };
    let to = to?.as_socket().ok_or(io::ErrorKind::InvalidData)?;
    let head = timeout(CONNECT, request::read_head(&mut kubelet)).await??;
    // The SYN of a TCP probe has been checked, and nothing follows it.
    if head.is_empty() {
        return Ok(());
    }
    let (pods, request) = (targets.at(to), request::parse(&head));
    // A pod that has the address and port to itself also gets the requests that follow its redirects.
    let expects = |pod: &&Target| match &request {
        _ if pods.len() == 1 => pod.probes(to.port()).any(|probe| probe.request != ProbeRequest::Tcp),
        Some(request) => pod.expects(to.port(), request),
        None => false,
    };
    let chosen: Vec<&Target> = pods.iter().filter(expects).collect();
    match (chosen.as_slice(), &request) {
        ([pod], _) => {
            let mut pod = connect(targets, pod, to).await?;
            pod.write_all(&head).await?;
            let ((mut from_kubelet, mut to_kubelet), (mut from_pod, mut to_pod)) =
                (kubelet.split(), pod.split());
            let forward = async {
                tokio::io::copy(&mut from_kubelet, &mut to_pod).await?;
                to_pod.shutdown().await?;
                tokio::time::sleep(LINGER).await;
                Ok(())
            };
            tokio::select! {
                ended = forward => ended,
                ended = tokio::io::copy(&mut from_pod, &mut to_kubelet) => ended.map(drop),
            }
        }
        ([_, _, ..], Some(request)) if can_repeat(&chosen, to.port(), request) => {
            let ask = async |pod| {
                let mut pod = connect(targets, pod, to).await?;
                pod.write_all(&head).await?;
                timeout(CONNECT, request::read_head(&mut pod)).await?
            };
            let responses: Vec<io::Result<_>> = join_all(chosen.iter().copied().map(ask)).await;
            let good = responses.iter().all(|head| head.as_deref().is_ok_and(request::is_success));
            // No pod's response may appear in another pod's events.
            let status = if good { "200 OK" } else { "503 Service Unavailable" };
            kubelet.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n").as_bytes()).await
        }
        _ => Err(io::Error::other(format!("no single pod expects this request at {to}"))),
    }
}
