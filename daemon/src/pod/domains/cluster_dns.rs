//! Asks the cluster's DNS from the node, where a pod cannot forge the answer.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

use super::message::Lookup;

const PORT: u16 = 53;
const DATAGRAM: usize = 4096;
/// An unanswered query is repeated at this interval, to the next server.
const REPEAT: Duration = Duration::from_millis(500);
const ATTEMPTS: u32 = 3;
const TIMEOUT: Duration = Duration::from_secs(4);

/// The servers' addresses.
pub(super) struct ClusterDns(pub(super) Vec<IpAddr>);

impl ClusterDns {
    pub(super) fn has(&self, server: SocketAddr) -> bool {
        self.0.contains(&server.ip())
    }

    /// All addresses of one kind.
    pub(super) async fn resolve(&self, name: &str, kind: RecordType) -> Result<Lookup> {
        let mut query = Message::query();
        query.metadata.recursion_desired = true;
        query.add_query(Query::query(Name::from_ascii(name)?, kind));
        let query = query.to_vec()?;
        let (lookup, _) = self.ask(&query, false).await?;
        if lookup.truncated { Ok(self.ask(&query, true).await?.0) } else { Ok(lookup) }
    }

    /// The answer to a pod's UDP query, parsed and as it is.
    pub(super) async fn forward(&self, query: &[u8]) -> Result<(Lookup, Vec<u8>)> {
        self.ask(query, false).await
    }

    async fn ask(&self, query: &[u8], tcp: bool) -> Result<(Lookup, Vec<u8>)> {
        ensure!(!self.0.is_empty(), "no DNS server is known");
        let asked = &Lookup::parse(query).context("invalid query")?;
        let attempts = (0..ATTEMPTS).zip(self.0.iter().cycle()).map(|(number, server)| {
            Box::pin(async move {
                if number > 0 {
                    sleep(REPEAT * number).await;
                }
                // The pod must not know the ID that a forged answer would need.
                let id: u16 = rand::random();
                let own = [&id.to_be_bytes(), &query[2..]].concat();
                let answer = if tcp { by_tcp(*server, &own).await? } else { by_udp(*server, &own).await? };
                let lookup = Lookup::parse(&answer).filter(|it| it.id == id && it.names[0] == asked.names[0]);
                anyhow::Ok((lookup.context("invalid answer")?, [&query[..2], &answer[2..]].concat()))
            })
        });
        let first = futures::future::select_ok(attempts);
        Ok(timeout(TIMEOUT, first).await.ok().context("timed out")??.0)
    }
}

async fn by_udp(server: IpAddr, query: &[u8]) -> Result<Vec<u8>> {
    let any =
        if server.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect((server, PORT)).await?;
    socket.send(query).await?;
    let mut answer = Vec::with_capacity(DATAGRAM);
    socket.recv_buf(&mut answer).await?;
    Ok(answer)
}

async fn by_tcp(server: IpAddr, query: &[u8]) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect((server, PORT)).await?;
    stream.write_all(&[&u16::try_from(query.len())?.to_be_bytes(), query].concat()).await?;
    let mut answer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}
