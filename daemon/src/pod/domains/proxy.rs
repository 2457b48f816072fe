//! The DNS sockets in one pod.
//!
//! A lookup of an allowed name is repeated from the node, where the pod cannot forge the answer. All other queries go on
//! from inside the pod, so its policies and its VPC apply to them.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use secure::Slots;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::time::timeout;

use super::allow::Allower;
use super::message::Lookup;
use crate::host::netlink::OwnedNat;
use crate::host::sys::Namespace;

const TABLE: &str = "weir-dns";
/// The mark of the daemon's own sockets in the pod.
const MARK: u32 = 0x5765_0000;
const PORT: u16 = 53;
/// How long a server may take, and a TCP client may be idle.
const UPSTREAM: Duration = Duration::from_secs(4);
const IDLE: Duration = Duration::from_secs(10);
/// The most open queries and connections, per pod and server. More wait in the kernel.
const QUERIES: usize = 64;
const CONNECTIONS: usize = 16;
const DATAGRAM: usize = 4096;

/// The limits that all pods of the node share, each with a smaller one per namespace.
pub(super) struct Limits {
    /// UDP queries, which take up to 8 KiB each.
    udp: Slots,
    /// TCP queries, which take up to 256 KiB each.
    tcp: Slots,
    /// Threads that open a socket in a pod.
    threads: Slots,
}

impl Default for Limits {
    fn default() -> Self {
        Self { udp: Slots::new(2048, 256), tcp: Slots::new(256, 32), threads: Slots::new(16, 2) }
    }
}

pub(super) struct Proxy {
    limits: Arc<Limits>,
    allower: Arc<Allower>,
    netns: Namespace,
    port: String,
    namespace: String,
}

fn open(server: IpAddr, kind: Type, mark: Option<u32>) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address((server, PORT).into()), kind.nonblocking(), None)?;
    mark.map_or(Ok(()), |mark| socket.set_mark(mark))?;
    Ok(socket)
}

/// The two sockets that stand in for a server, on ports that the kernel chooses.
fn bind(server: IpAddr) -> io::Result<(std::net::UdpSocket, std::net::TcpListener)> {
    let loopback =
        if server.is_ipv4() { IpAddr::from(Ipv4Addr::LOCALHOST) } else { Ipv6Addr::LOCALHOST.into() };
    let udp = std::net::UdpSocket::bind((loopback, 0))?;
    let tcp = std::net::TcpListener::bind((loopback, 0))?;
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    Ok((udp, tcp))
}

async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}

async fn exchange(socket: Socket, server: IpAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let server = SocketAddr::new(server, PORT);
    let ask = async {
        if socket.r#type()? == Type::STREAM {
            let mut stream = TcpSocket::from_std_stream(socket.into()).connect(server).await?;
            write_message(&mut stream, query).await?;
            return read_message(&mut stream).await;
        }
        let socket = UdpSocket::from_std(socket.into())?;
        let mut answer = Vec::with_capacity(DATAGRAM);
        socket.connect(server).await?;
        socket.send(query).await?;
        socket.recv_buf(&mut answer).await?;
        Ok(answer)
    };
    timeout(UPSTREAM, ask).await?
}

impl Proxy {
    pub(super) fn new(
        limits: Arc<Limits>,
        allower: Arc<Allower>,
        netns: Namespace,
        port: &str,
        namespace: &str,
    ) -> Self {
        Self { limits, allower, netns, port: port.into(), namespace: namespace.into() }
    }

    /// Redirects the pod's queries for as long as the returned future lives.
    pub(super) async fn listen(self, servers: Vec<IpAddr>) -> io::Result<impl Future<Output = ()>> {
        let inside = move || {
            let mut sockets = Vec::new();
            let mut diversions = Vec::new();
            for server in servers {
                let ((udp, tcp), to) = (bind(server)?, SocketAddr::new(server, PORT));
                diversions.extend([(17, to, udp.local_addr()?.port()), (6, to, tcp.local_addr()?.port())]);
                sockets.push((server, udp, tcp));
            }
            io::Result::Ok((OwnedNat::create(TABLE, &diversions, MARK)?, sockets))
        };
        let (rules, sockets) = self.netns.run_async(inside).await??;
        let register =
            |(server, udp, tcp)| Ok((server, UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?));
        let sockets: Vec<_> = sockets.into_iter().map(register).collect::<io::Result<_>>()?;
        Ok(async move {
            let _rules = rules;
            let mut all = Vec::new();
            for (server, udp, tcp) in &sockets {
                all.push(futures::future::join(self.serve_udp(*server, udp), self.serve_tcp(*server, tcp)));
            }
            join_all(all).await;
        })
    }

    async fn serve_udp(&self, server: IpAddr, socket: &UdpSocket) {
        let (mut buffer, mut open) = (vec![0; DATAGRAM], FuturesUnordered::new());
        loop {
            tokio::select! {
                received = socket.recv_from(&mut buffer), if open.len() < QUERIES => {
                    let Ok((length, client)) = received else { continue };
                    let query = buffer[..length].to_vec();
                    open.push(async move {
                        let _slot = timeout(UPSTREAM, self.limits.udp.acquire(&self.namespace)).await?;
                        socket.send_to(&self.answer(server, Type::DGRAM, &query).await?, client).await
                    });
                }
                Some(_) = open.next() => {}
            }
        }
    }

    async fn serve_tcp(&self, server: IpAddr, listener: &TcpListener) {
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if open.len() < CONNECTIONS => match accepted {
                    Ok((stream, _)) => open.push(self.converse(server, stream)),
                    // Out of descriptors.
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                },
                Some(_) = open.next() => {}
            }
        }
    }

    async fn converse(&self, server: IpAddr, mut client: TcpStream) -> io::Result<()> {
        loop {
            // An idle connection holds no buffer, and so needs no slot.
            timeout(IDLE, client.peek(&mut [0])).await??;
            let _slot = timeout(UPSTREAM, self.limits.tcp.acquire(&self.namespace)).await?;
            let query = timeout(IDLE, read_message(&mut client)).await??;
            let answer = self.answer(server, Type::STREAM, &query).await?;
            timeout(IDLE, write_message(&mut client, &answer)).await??;
        }
    }

    async fn answer(&self, server: IpAddr, kind: Type, query: &[u8]) -> io::Result<Vec<u8>> {
        if let Some(answer) = self.answer_allowed(server, kind, query).await {
            return Ok(answer);
        }
        let slot = self.limits.threads.acquire(&self.namespace).await;
        let socket = self.netns.run_async(move || open(server, kind, Some(MARK))).await??;
        drop(slot);
        exchange(socket, server, query).await
    }

    /// `None` if no policy has the name, or the node gets no answer.
    async fn answer_allowed(&self, server: IpAddr, kind: Type, query: &[u8]) -> Option<Vec<u8>> {
        let lookup = Lookup::of(query)?;
        let name = lookup.name();
        let resolvers = Some(self.allower.resolvers(&self.port, &name)).filter(|all| !all.is_empty())?;
        // The pod must not know the ID that a forged answer would need.
        let id: [u8; 2] = rand::random();
        let answer =
            exchange(open(server, kind, None).ok()?, server, &[&id, &query[2..]].concat()).await.ok()?;
        let addresses = lookup.addresses(&answer).filter(|_| answer.starts_with(&id))?;
        self.allower.allow(&self.namespace, &resolvers, &name, &addresses).await;
        Some([&query[..2], &answer[2..]].concat())
    }
}
