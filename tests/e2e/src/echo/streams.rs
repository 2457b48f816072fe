//! A TCP connection and a UDP flow. One thread drives any number of them.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use lab::progress::scaled;

use super::Place;
use super::socket::{Opening, Socket};
use crate::servers::eventually;

/// The bytes of one protocol.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// What the client tried to send.
    pub sent: usize,
    /// What reached the server.
    pub arrived: usize,
    /// What returned to the client.
    pub echoed: usize,
}

/// A client's socket and the server's.
struct Ends {
    client: Socket,
    server: Socket,
}

impl Ends {
    fn send(&self, bytes: usize, counts: &mut Counts) {
        counts.sent += bytes;
        self.client.send(bytes);
    }

    fn receive(&self, counts: &mut Counts) {
        counts.arrived += self.server.receive(true);
        counts.echoed += self.client.receive(false);
    }
}

/// Where a client sends to, and where the server listens.
struct Route {
    client: Place,
    to: SocketAddr,
    server: Place,
    listen: SocketAddr,
}

impl Route {
    /// Each attempt has a listener of its own, so that it cannot accept an earlier one's connection.
    fn connect(&self) -> Result<Ends> {
        eventually(&format!("a connection to {}", self.to), || {
            let listener = self.server.open(Opening::TcpListener, self.listen)?;
            let client =
                self.client.open(Opening::TcpClient(scaled(Duration::from_millis(2500))), self.to)?;
            Ok(Ends { client, server: listener.accept()? })
        })
    }
}

/// Both protocols to one address and port.
pub struct Streams {
    route: Route,
    tcp_ends: Ends,
    udp_ends: Ends,
    /// Since the last reset.
    pub tcp: Counts,
    /// Since the last reset.
    pub udp: Counts,
}

impl Streams {
    /// Waits until the client reaches a server at `listen` by connecting to `to`.
    pub fn open(client: &Place, to: SocketAddr, server: &Place, listen: SocketAddr) -> Result<Self> {
        let route = Route { client: client.clone(), to, server: server.clone(), listen };
        let tcp_ends = route.connect()?;
        let udp_ends = Ends {
            client: client.open(Opening::UdpClient, to)?,
            server: server.open(Opening::UdpServer, listen)?,
        };

        Ok(Self { route, tcp_ends, udp_ends, tcp: Counts::default(), udp: Counts::default() })
    }

    /// Replaces a TCP connection that was blocked, since its next retransmission may be a minute away.
    pub fn reconnect(&mut self) -> Result<()> {
        self.tcp_ends = self.route.connect()?;
        Ok(())
    }

    /// Sets all counts to 0.
    pub fn reset_counts(&mut self) {
        self.tcp = Counts::default();
        self.udp = Counts::default();
    }

    /// Writes to the connection.
    pub fn send_tcp(&mut self, bytes: usize) {
        self.tcp_ends.send(bytes, &mut self.tcp);
    }

    /// Sends one datagram.
    pub fn send_udp(&mut self, bytes: usize) {
        self.udp_ends.send(bytes, &mut self.udp);
    }

    /// Echoes what has reached the server, and counts what has returned to the client.
    pub fn receive(&mut self) {
        self.tcp_ends.receive(&mut self.tcp);
        self.udp_ends.receive(&mut self.udp);
    }
}

/// UDP in one direction, for a path that may be closed from the start.
pub struct Datagrams(Ends);

impl Datagrams {
    /// Sends nothing yet.
    pub fn open(client: &Place, to: SocketAddr, server: &Place, listen: SocketAddr) -> Result<Self> {
        Ok(Self(Ends {
            client: client.open(Opening::UdpClient, to)?,
            server: server.open(Opening::UdpServer, listen)?,
        }))
    }

    /// Sends one more, and returns whether any has arrived since the last call.
    pub fn send(&self) -> bool {
        self.0.client.send(1);
        self.0.server.receive(false) > 0
    }
}
