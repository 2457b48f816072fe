//! The cluster's DNS, which the kubelet names in this pod's resolv.conf.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use hickory_proto::rr::Name;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

#[derive(Clone, Copy)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

pub(crate) struct Upstream {
    pub(crate) address: SocketAddr,
    /// The cluster's domain.
    pub(crate) domain: Name,
}

impl Upstream {
    pub(crate) fn parse(resolv_conf: &str) -> Result<Self> {
        let values = |key| {
            resolv_conf.lines().filter_map(move |line| line.strip_prefix(key)).flat_map(str::split_whitespace)
        };

        let server =
            values("nameserver").find_map(|text| text.parse().ok()).context("it has no nameserver")?;
        // The list begins with NAMESPACE.svc.DOMAIN and svc.DOMAIN.
        let domain = values("search").nth(1).and_then(|name| name.strip_prefix("svc."));
        let domain = domain.context("its search list lacks the cluster's domain")?;

        let mut domain = Name::from_ascii(domain)?;
        domain.set_fqdn(true);
        Ok(Self { address: SocketAddr::new(server, crate::PORT), domain })
    }

    /// Returns the answer to a well-formed query, which may be `size` bytes long over UDP. The client retries.
    pub(crate) async fn ask(&self, query: &[u8], transport: Transport, size: u16) -> Result<Vec<u8>> {
        // A late answer to another tenant's query can reach the same port. That tenant must not know the ID.
        let id: [u8; 2] = rand::random();
        let own = [&id, &query[2..]].concat();

        let mut answer = match transport {
            Transport::Udp => self.by_udp(&own, size).await?,
            Transport::Tcp => self.by_tcp(&own).await?,
        };
        ensure!(answer.starts_with(&id), "the answer belongs to another query");
        answer[..2].copy_from_slice(&query[..2]);
        Ok(answer)
    }

    async fn by_udp(&self, query: &[u8], size: u16) -> io::Result<Vec<u8>> {
        let any = if self.address.is_ipv4() {
            IpAddr::from(Ipv4Addr::UNSPECIFIED)
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(self.address).await?;
        socket.send(query).await?;

        let mut answer = Vec::with_capacity(size.into());
        socket.recv_buf(&mut answer).await?;
        Ok(answer)
    }

    async fn by_tcp(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect(self.address).await?;
        // Sockets in TIME_WAIT would let one tenant use up the local ports.
        stream.set_zero_linger()?;
        write_message(&mut stream, query).await?;
        read_message(&mut stream).await
    }
}

pub(crate) async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(crate) async fn write_message(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_comes_from_the_search_list() {
        let upstream =
            Upstream::parse("search svc.svc.k8s.test svc.k8s.test k8s.test\nnameserver fd00::a\n").unwrap();
        assert_eq!(upstream.domain.to_string(), "k8s.test.");
        assert_eq!(upstream.address.to_string(), "[fd00::a]:53");

        // Without the domain, every tenant's names would count as outside names.
        assert!(Upstream::parse("search example.test\nnameserver 192.0.2.1\n").is_err());
    }
}
