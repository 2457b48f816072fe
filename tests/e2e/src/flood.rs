//! A flood of packets that ovn-controller has to reject, and its effect on a neighbor.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::sockets::Host;

/// A host, and a closed port that it sends to.
pub struct Sender(UdpSocket);

impl Sender {
    /// Connects a UDP socket.
    pub fn new(host: &Host, closed: SocketAddr) -> Result<Self> {
        let any = if closed.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let socket = host.run(|| Ok(UdpSocket::bind(any)?))?;
        socket.connect(closed)?;
        socket.set_read_timeout(Some(Duration::from_millis(500)))?;
        Ok(Self(socket))
    }

    /// Sends one packet, and waits for its rejection.
    pub fn is_rejected(&self) -> bool {
        let refusals =
            [ErrorKind::ConnectionRefused, ErrorKind::HostUnreachable, ErrorKind::PermissionDenied];
        self.0
            .send(b"?")
            .and_then(|_| self.0.recv(&mut [0]))
            .is_err_and(|error| refusals.contains(&error.kind()))
    }

    /// Floods for `duration`, and returns the times at which `quiet` got no rejection.
    pub fn flood(&self, quiet: &Self, duration: Duration) -> Vec<Duration> {
        let began = Instant::now();
        let mut lost = Vec::new();

        // Each of the quiet host's packets follows a burst, and so would find a shared meter empty.
        while began.elapsed() < duration {
            for _ in 0..40 {
                let _ = self.0.take_error().and(self.0.send(b"x"));
            }
            lost.extend((!quiet.is_rejected()).then(|| began.elapsed()));
            std::thread::sleep(Duration::from_millis(5));
        }
        lost
    }
}
