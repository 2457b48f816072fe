//! TCP and UDP streams whose two ends the test holds. One thread drives all of them.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::Result;
use e2e::sockets::Host;

/// Bytes, each sent in a packet of its own.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) sent: usize,
    pub(super) arrived: usize,
    pub(super) echoed: usize,
}

/// A TCP connection and a UDP flow to one address and port.
pub(super) struct Streams {
    listener: TcpListener,
    tcp_client: TcpStream,
    tcp_server: TcpStream,
    udp_client: UdpSocket,
    udp_server: UdpSocket,
    pub(super) tcp: Counts,
    pub(super) udp: Counts,
}

impl Streams {
    pub(super) fn open(client: &Host, server: &Host, to: SocketAddr) -> Result<Self> {
        let listener = server.run(|| Ok(TcpListener::bind(to)?))?;
        let [tcp_client, tcp_server] = connect(client, &listener)?;

        let udp_server = server.run(|| Ok(UdpSocket::bind(to)?))?;
        let udp_client = client.run(|| Ok(UdpSocket::bind((tcp_client.local_addr()?.ip(), 0))?))?;
        udp_client.connect(to)?;
        udp_server.connect(udp_client.local_addr()?)?;
        udp_client.set_nonblocking(true)?;
        udp_server.set_nonblocking(true)?;

        let none = Counts::default();
        Ok(Self { listener, tcp_client, tcp_server, udp_client, udp_server, tcp: none, udp: none })
    }

    /// Replaces a TCP connection that was blocked, since its next retransmission may be a minute away.
    pub(super) fn reconnect(&mut self, client: &Host) -> Result<()> {
        [self.tcp_client, self.tcp_server] = connect(client, &self.listener)?;
        Ok(())
    }

    pub(super) fn reset_counts(&mut self) {
        self.tcp = Counts::default();
        self.udp = Counts::default();
    }

    pub(super) fn send(&mut self) -> Result<()> {
        self.tcp.sent += self.tcp_client.write(b"!")?;
        self.udp.sent += self.udp_client.send(b"!")?;
        Ok(())
    }

    /// Echoes what has reached the server, and counts what has returned to the client.
    pub(super) fn receive(&mut self) -> Result<()> {
        while has_byte(self.tcp_server.read(&mut [0]))? {
            self.tcp.arrived += self.tcp_server.write(b"!")?;
        }
        while has_byte(self.udp_server.recv(&mut [0]))? {
            self.udp.arrived += self.udp_server.send(b"!")?;
        }

        while has_byte(self.tcp_client.read(&mut [0]))? {
            self.tcp.echoed += 1;
        }
        while has_byte(self.udp_client.recv(&mut [0]))? {
            self.udp.echoed += 1;
        }
        Ok(())
    }
}

fn connect(client: &Host, listener: &TcpListener) -> Result<[TcpStream; 2]> {
    let to = listener.local_addr()?;
    let client = client.run(|| Ok(TcpStream::connect_timeout(&to, Duration::from_secs(20))?))?;
    let ends = [client, listener.accept()?.0];

    for end in &ends {
        end.set_nodelay(true)?;
        end.set_nonblocking(true)?;
    }
    Ok(ends)
}

fn has_byte(read: std::io::Result<usize>) -> Result<bool> {
    match read {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
        read => Ok(read? > 0),
    }
}
