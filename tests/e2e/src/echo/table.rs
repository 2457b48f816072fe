//! The sockets of one machine, behind requests that can also be sent to a guest.

use std::collections::BTreeMap;
use std::io::{BufRead, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::sockets::Host;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Opening {
    UdpServer,
    UdpClient,
    TcpListener,
    TcpClient(Duration),
}

/// The answer is a socket's number or a number of bytes.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Open {
        netns: PathBuf,
        how: Opening,
        address: SocketAddr,
    },
    LimitBackoff {
        netns: PathBuf,
    },
    Accept {
        listener: usize,
    },
    Send {
        socket: usize,
        bytes: usize,
    },
    /// Reads all that has arrived. With `echo`, it is sent back.
    Receive {
        socket: usize,
        echo: bool,
    },
    Close {
        socket: usize,
    },
}

enum Socket {
    Udp(UdpSocket),
    Listener(TcpListener),
    Tcp(TcpStream),
}

impl Socket {
    fn open(how: Opening, address: SocketAddr) -> Result<Self> {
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

    /// An error, such as after an ICMP message or a reset, shows as data that does not arrive.
    fn send(&mut self, data: &[u8]) -> usize {
        match self {
            Self::Udp(socket) => socket.send(data).unwrap_or(0),
            Self::Tcp(stream) => stream.write(data).unwrap_or(0),
            Self::Listener(_) => 0,
        }
    }

    /// Reads once, and returns 0 if nothing has arrived.
    fn receive(&mut self, echo: bool) -> usize {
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
                let bytes = stream.read(&mut buffer).unwrap_or(0);
                if echo && bytes > 0 {
                    let _ = stream.write(&buffer[..bytes]);
                }
                bytes
            }
            Self::Listener(_) => 0,
        }
    }
}

#[derive(Default)]
pub(super) struct Table {
    sockets: BTreeMap<usize, Socket>,
    opened: usize,
}

impl Table {
    pub(super) fn handle(&mut self, request: Request) -> Result<usize> {
        match request {
            Request::Open { netns, how, address } => {
                let socket = Host::at("a test's host", &netns)?.run(|| Socket::open(how, address))?;
                Ok(self.add(socket))
            }
            Request::LimitBackoff { netns } => {
                Host::at("a test's host", &netns)?.run(limit_backoff)?;
                Ok(0)
            }
            Request::Accept { listener } => {
                let Socket::Listener(listener) = self.socket(listener)? else { bail!("not a listener") };
                // Just after an edit, a cached flow can still block the end of a handshake that the client has completed.
                socket2::SockRef::from(&*listener).set_read_timeout(Some(Duration::from_secs(5)))?;
                let socket = Socket::tcp(listener.accept()?.0)?;
                Ok(self.add(socket))
            }
            Request::Send { socket, bytes } => Ok(self.socket(socket)?.send(&vec![b'x'; bytes])),
            Request::Receive { socket, echo } => {
                let socket = self.socket(socket)?;
                Ok(std::iter::repeat_with(|| socket.receive(echo)).take_while(|bytes| *bytes > 0).sum())
            }
            Request::Close { socket } => {
                self.sockets.remove(&socket);
                Ok(0)
            }
        }
    }

    fn add(&mut self, socket: Socket) -> usize {
        self.opened += 1;
        self.sockets.insert(self.opened, socket);
        self.opened
    }

    fn socket(&mut self, number: usize) -> Result<&mut Socket> {
        self.sockets.get_mut(&number).context("no such socket")
    }
}

/// Does nothing before Linux 6.15.
fn limit_backoff() -> Result<()> {
    const LONGEST_PAUSE: &str = "/proc/sys/net/ipv4/tcp_rto_max_ms";

    if std::fs::exists(LONGEST_PAUSE)? {
        std::fs::write(LONGEST_PAUSE, "2000")?;
        // Otherwise a connection would give up after half a minute.
        std::fs::write("/proc/sys/net/ipv4/tcp_retries2", "255")?;
    }
    Ok(())
}

/// Answers each line of JSON on the standard input with one on the standard output.
pub fn serve() -> Result<()> {
    let mut table = Table::default();
    for line in std::io::stdin().lock().lines() {
        let answer = table.handle(serde_json::from_str(&line?)?).map_err(|error| format!("{error:#}"));
        println!("{}", serde_json::to_string(&answer)?);
    }
    Ok(())
}
