//! Sees one pod's DNS packets, and holds an answer back until its addresses are allowed.
//!
//! The pod's queries take their usual path. Pods can forge answers, so only what the node is told itself is allowed.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use runtime::serve::Slots;
use socket2::{Domain, Socket, Type};
use tokio::io::Interest;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::allow::Allower;
use super::cluster_dns::ClusterDns;
use super::message::Lookup;
use super::packet::Packet;
use super::report::Reporter;
use super::streams::Streams;
use crate::host::netlink::{DnsQueue, Netfilter, QueuedPacket};
use crate::host::sys::{Namespace, watch_readable};

const LOOPBACK: u32 = 1;
/// The longest delay of an answer. musl repeats a query after 2.5 seconds, and other resolvers after 5.
const HOLD: Duration = Duration::from_millis(2400);
/// The node answers a query for an allowed name itself after this time, since a VPC may have no route to DNS.
const UNANSWERED: Duration = Duration::from_millis(300);
/// Larger queries are not kept for that.
const MAX_QUERY: usize = 1024;

/// The limits that all pods of the node share, each with a smaller one per namespace.
pub(super) struct Limits {
    answers: Slots,
    /// These are separate, so that a zone that never answers delays no other.
    queries: Slots,
    /// Threads that open a socket in a pod.
    threads: Slots,
}

impl Default for Limits {
    fn default() -> Self {
        Self { answers: Slots::new(1024, 128), queries: Slots::new(512, 64), threads: Slots::new(16, 2) }
    }
}

pub(super) struct Observer {
    pub(super) limits: Arc<Limits>,
    pub(super) allower: Arc<Allower>,
    pub(super) dns: Arc<ClusterDns>,
    pub(super) reporter: Reporter,
    pub(super) netns: Namespace,
    pub(super) port: String,
    pub(super) namespace: String,
    /// The node's last query failed, so holding answers back would only delay them.
    pub(super) unreachable: AtomicBool,
}

/// The work in progress. The channels are never used: each closes when its task ends or its entry is removed.
#[derive(Default)]
struct Pending<'a> {
    tasks: FuturesUnordered<BoxFuture<'a, ()>>,
    streams: Streams,
    /// By client and ID.
    queries: HashMap<(SocketAddr, u16), oneshot::Sender<()>>,
    /// The TCP segments that are held back, by client and the sequence number of their end.
    segments: HashMap<(SocketAddr, u32), oneshot::Sender<()>>,
}

/// A packet that goes on when this is dropped, so that stopping the observer loses no answer.
struct Held<'a> {
    queue: &'a DnsQueue,
    /// `None` once it has a verdict.
    id: Option<u32>,
    replacement: Option<Vec<u8>>,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id
            && let Err(error) = self.queue.release(id, self.replacement.as_deref())
        {
            tracing::warn!(%error, "failed to release a DNS packet");
        }
    }
}

/// Earlier releases redirected queries to an ephemeral port, which a kept socket's conntrack entry may still name.
fn forget_redirections() -> Result<()> {
    const FIRST_EPHEMERAL: u16 = 32_768;
    Netfilter::open()?.delete_flows(|flow| {
        let target = flow.reply.source;
        flow.original.destination.port() == 53
            && target.ip().is_loopback()
            && target.port() >= FIRST_EPHEMERAL
    })?;
    Ok(())
}

impl Observer {
    /// Sees the pod's packets for as long as the returned future lives.
    pub(super) async fn start(self) -> Result<impl Future<Output = ()>> {
        let open = || {
            forget_redirections()?;
            DnsQueue::open()
                .context("failed to open a netfilter queue, which needs nfnetlink_queue and nft_queue")
        };
        let queue = self.netns.run_async(open).await??;
        Ok(async move {
            let Err(error) = self.run(&queue).await;
            self.reporter.warn(format!("failed to read this pod's DNS packets: {error}"));
        })
    }

    async fn run(&self, queue: &DnsQueue) -> io::Result<std::convert::Infallible> {
        let readable = watch_readable(queue)?;
        let mut pending = Pending::default();
        loop {
            tokio::select! {
                queued = readable.async_io(Interest::READABLE, |_| queue.receive()) => {
                    self.dispatch(queue, queued?, &mut pending)?;
                }
                Some(()) = pending.tasks.next() => {
                    pending.queries.retain(|_, task| !task.is_closed());
                    pending.segments.retain(|_, task| !task.is_closed());
                }
            }
        }
    }

    fn dispatch<'a>(
        &'a self,
        queue: &'a DnsQueue,
        queued: QueuedPacket,
        pending: &mut Pending<'a>,
    ) -> io::Result<()> {
        let mut held = Held { queue, id: Some(queued.id), replacement: None };
        let Some(packet) = Packet::parse(queued.bytes).filter(|it| !it.payload().is_empty()) else {
            return Ok(());
        };
        if queued.arrived_on.is_none() {
            drop(held);
            self.expect_answer(packet, pending);
            return Ok(());
        }
        let client = packet.destination;
        let segment =
            packet.sequence.map(|start| (client, start.wrapping_add(packet.payload().len() as u32)));
        if segment.is_some_and(|segment| pending.segments.contains_key(&segment)) {
            // This retransmission would overtake the original.
            held.id = None;
            return queue.discard(queued.id);
        }
        let messages = match packet.sequence {
            Some(sequence) => pending.streams.push(client, sequence, packet.payload()),
            None => vec![packet.payload().to_vec()],
        };
        let mut answers = Vec::from_iter(messages.iter().filter_map(|message| Lookup::parse(message)));
        for answer in &answers {
            pending.queries.remove(&(client, answer.id));
        }
        answers.retain(|answer| !self.allower.missing(&self.port, answer).is_empty());
        // A proxy in the pod passes on answers that were seen already, or gives addresses that never leave the pod.
        if answers.is_empty() || queued.arrived_on == Some(LOOPBACK) {
            return Ok(());
        }
        let Some(slot) = self.limits.answers.try_acquire(&self.namespace) else {
            self.reporter
                .warn("too many DNS answers have new addresses at once, so some allowed nothing".into());
            return Ok(());
        };
        let (entry, running) = oneshot::channel();
        pending.segments.extend(segment.map(|segment| (segment, entry)));
        pending.tasks.push(self.hold(held, packet, answers).map(|()| drop((slot, running))).boxed());
        Ok(())
    }

    async fn hold(&self, mut held: Held<'_>, mut packet: Packet, answers: Vec<Lookup>) {
        let original = packet.bytes().to_vec();
        let mut work = std::pin::pin!(async {
            for answer in &answers {
                if let Err(error) = self.confirm(answer, &mut packet).await {
                    self.reporter.warn(format!(
                        "failed to allow the addresses of {}: {error:#}",
                        answer.names[0].trim_end_matches('.')
                    ));
                }
            }
            (packet.bytes() != original).then(|| packet.bytes().to_vec())
        });
        let limit = if self.unreachable.load(Ordering::Relaxed) { Duration::ZERO } else { HOLD };
        match timeout(limit, &mut work).await {
            Ok(replacement) => held.replacement = replacement,
            Err(_) => {
                drop(held);
                work.await;
            }
        }
    }

    /// Repeats a lookup from the node, and allows the result.
    async fn confirm(&self, answer: &Lookup, packet: &mut Packet) -> Result<()> {
        let Some(name) = answer.names.iter().find(|name| self.allower.has_name(&self.port, name)) else {
            return Ok(());
        };
        let confirmed = self.dns.resolve(name, answer.kind).await;
        self.unreachable.store(confirmed.is_err(), Ordering::Relaxed);
        let mut confirmed = confirmed
            .context("the node gets no answer from the cluster's DNS, whose policies must admit the nodes")?;
        // The pod may have asked a cache whose entry is newer.
        let longest = answer.addresses.iter().map(|(_, ttl)| *ttl).max().unwrap_or_default();
        confirmed.addresses.iter_mut().for_each(|(_, ttl)| *ttl = longest.max(*ttl));
        self.allower.allow(&self.port, &self.namespace, &confirmed).await?;

        // A CDN gives other addresses each time, so the pod gets those of the node.
        let mut unconfirmed = self.allower.missing(&self.port, answer);
        unconfirmed.retain(|ip| confirmed.addresses.iter().all(|(other, _)| other != ip));
        let server = packet.source;
        let mut substitutes = confirmed.addresses.iter().cycle();
        for ip in unconfirmed {
            ensure!(
                self.dns.has(server),
                "{} answered {ip}, but the cluster's DNS does not; list a node-local cache in the chart value agent.clusterDNS",
                server.ip()
            );
            let replaced = substitutes.next().is_some_and(|(new, _)| packet.replace_address(ip, *new));
            ensure!(replaced, "the cluster's DNS does not confirm {ip} to the node");
        }
        Ok(())
    }

    fn expect_answer<'a>(&'a self, packet: Packet, pending: &mut Pending<'a>) {
        if self.dns.has(packet.destination)
            && packet.payload().len() <= MAX_QUERY
            && let Some(query) = Lookup::parse(packet.payload())
            && self.allower.has_name(&self.port, &query.names[0])
            && let Some(slot) = self.limits.queries.try_acquire(&self.namespace)
        {
            let (entry, answered) = oneshot::channel();
            pending.queries.insert((packet.source, query.id), entry);
            pending.tasks.push(Box::pin(async move {
                let _slot = slot;
                tokio::select! {
                    _ = answered => {}
                    result = self.answer_from_node(&packet) => {
                        if let Err(error) = result {
                            tracing::debug!("failed to answer a pod's DNS query: {error:#}");
                        }
                    }
                }
            }));
        }
    }

    async fn answer_from_node(&self, query: &Packet) -> Result<()> {
        tokio::time::sleep(UNANSWERED).await;
        let (lookup, bytes) = self.dns.forward(query.payload()).await?;
        if let Err(error) = self.allower.allow(&self.port, &self.namespace, &lookup).await {
            self.reporter.warn(format!("failed to allow the addresses of a domain name: {error:#}"));
        }
        let answer =
            Packet::datagram(query.destination, query.source, &bytes).context("the answer is too long")?;
        let client = SocketAddr::new(query.source.ip(), 0);
        let send = move || {
            let socket = Socket::new(
                Domain::for_address(client),
                Type::RAW.nonblocking(),
                Some(libc::IPPROTO_RAW.into()),
            )?;
            socket.send_to(answer.bytes(), &client.into())
        };
        let _slot = self.limits.threads.acquire(&self.namespace).await;
        self.netns.run_async(send).await??;
        Ok(())
    }
}
