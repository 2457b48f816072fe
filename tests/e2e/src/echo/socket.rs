//! One end of a stream. Only opening and accepting block.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Result, bail};

#[derive(Clone, Copy)]
pub(super) enum Opening {
    UdpServer,
    UdpClient,
    TcpListener,
    TcpClient(Duration),
}

pub(super) enum Socket {
    Udp(UdpSocket),
    Listener(TcpListener),
    Tcp(TcpStream),
}

impl Socket {
    pub(super) fn open(how: Opening, address: SocketAddr) -> Result<Self> {
        let udp = match how {
            Opening::TcpListener => return Ok(Self::Listener(TcpListener::bind(address)?)),
            Opening::TcpClient(limit) => return Self::tcp(TcpStream::connect_timeout(&address, limit)?),
            Opening::UdpServer => UdpSocket::bind(address)?,
            Opening::UdpClient if address.is_ipv4() => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
            Opening::UdpClient => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
        };

        // Like most clients, it discards answers from any other address.
        if matches!(how, Opening::UdpClient) {
            udp.connect(address)?;
        }
        udp.set_nonblocking(true)?;
        Ok(Self::Udp(udp))
    }

    fn tcp(stream: TcpStream) -> Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Self::Tcp(stream))
    }

    pub(super) fn accept(&self) -> Result<Self> {
        let Self::Listener(listener) = self else { bail!("not a listener") };
        // Just after an edit, a cached flow can still block the end of a handshake that the client has completed.
        socket2::SockRef::from(listener).set_read_timeout(Some(Duration::from_secs(5)))?;
        Self::tcp(listener.accept()?.0)
    }

    /// An error, such as after an ICMP message or a reset, shows as data that does not arrive.
    pub(super) fn send(&self, bytes: usize) {
        let data = vec![b'x'; bytes];
        let _ = match self {
            Self::Udp(socket) => socket.send(&data),
            Self::Tcp(stream) => (&*stream).write(&data),
            Self::Listener(_) => Ok(0),
        };
    }

    /// Reads all that has arrived, and returns its length. With `echo`, it is sent back.
    pub(super) fn receive(&self, echo: bool) -> usize {
        std::iter::repeat_with(|| self.read(echo)).take_while(|bytes| *bytes > 0).sum()
    }

    /// Reads once, and returns 0 if nothing has arrived.
    fn read(&self, echo: bool) -> usize {
        let mut buffer = [0; 16_384];
        match self {
            Self::Udp(socket) => {
                let Ok((bytes, sender)) = socket.recv_from(&mut buffer) else { return 0 };
                if echo {
                    let _ = socket.send_to(&buffer[..bytes], sender);
                }
                bytes
            }
            Self::Tcp(stream) => {
                let bytes = (&*stream).read(&mut buffer).unwrap_or(0);
                if echo && bytes > 0 {
                    let _ = (&*stream).write(&buffer[..bytes]);
                }
                bytes
            }
            Self::Listener(_) => 0,
        }
    }
}
