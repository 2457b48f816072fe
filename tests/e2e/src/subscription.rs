//! UDP streams on which only the server sends, after one datagram of the client.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::open_connections::INTERVAL;
use crate::servers::eventually;
use crate::sockets::Host;

/// The datagrams of one round.
pub(crate) const WINDOW: usize = 10;

/// Both ends of such a stream.
pub struct Subscription {
    client: UdpSocket,
    server: UdpSocket,
    subscriber: SocketAddr,
}

impl Subscription {
    /// Subscribes to a new socket of `server`, which listens on the port of `to`.
    pub fn open(client: &Host, server: &Host, to: (IpAddr, u16)) -> Result<Self> {
        let any = if to.0.is_ipv4() { IpAddr::from([0; 4]) } else { Ipv6Addr::UNSPECIFIED.into() };
        let server = server.run(|| {
            let socket = socket2::Socket::new(
                socket2::Domain::for_address((any, 0).into()),
                socket2::Type::DGRAM,
                None,
            )?;
            if any.is_ipv6() {
                socket.set_only_v6(true)?;
            }
            socket.bind(&SocketAddr::new(any, to.1).into())?;
            Ok(UdpSocket::from(socket))
        })?;
        server.set_read_timeout(Some(Duration::from_millis(500)))?;

        // A socket that was refused keeps its conntrack entries, so each attempt has a new one.
        let (client, subscriber) = eventually(&format!("a subscription to {to:?}"), || {
            let socket = client.run(|| Ok(UdpSocket::bind((any, 0))?))?;
            socket.set_read_timeout(Some(Duration::from_millis(500)))?;
            socket.send_to(b"?", to)?;
            let subscriber = server.recv_from(&mut [0])?.1;
            server.send_to(b"!", subscriber)?;
            socket.recv(&mut [0])?;
            Ok((socket, subscriber))
        })?;
        client.set_nonblocking(true)?;
        Ok(Self { client, server, subscriber })
    }

    /// A firewall on the server's host makes this fail, which is one more way to lose the datagram.
    fn publish(&self) {
        let _ = self.server.send_to(b"!", self.subscriber);
    }

    fn take(&self) -> usize {
        std::iter::from_fn(|| self.client.recv(&mut [0]).ok()).count()
    }
}

/// Sends a round on each stream, and returns how many datagrams each has delivered since the last round.
pub(crate) fn deliveries(streams: &[Subscription]) -> Vec<usize> {
    for _ in 0..WINDOW {
        streams.iter().for_each(Subscription::publish);
        std::thread::sleep(INTERVAL);
    }
    streams.iter().map(Subscription::take).collect()
}

/// Waits until the open streams deliver, and the others do not.
pub fn expect_delivery(streams: &[Subscription], open: &[bool]) -> Result<()> {
    eventually(&format!("the streams to be open as in {open:?}"), || {
        let counts = deliveries(streams);
        ensure!(counts.iter().map(|count| *count > 0).eq(open.iter().copied()), "delivered: {counts:?}");
        Ok(())
    })
}
