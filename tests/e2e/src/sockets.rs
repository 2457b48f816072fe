//! The test's own sockets in pods and on the lab's hosts. They start no process, so hundreds can be tried at once.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use lab::checks::probe::PodView;
use lab::{netns, node};
use nix::sched::{CloneFlags, setns};

use crate::cluster::Cluster;
use crate::servers::eventually;

/// Long enough for one retransmission.
const CONNECT: Duration = Duration::from_millis(1800);

/// The path of a pod's network namespace on the machine.
pub(crate) fn netns_of(cluster: &Cluster, pod: &PodView) -> Result<PathBuf> {
    let on = cluster.lab.node(&pod.node)?;
    // From outside the node, its /var/run symlink would resolve to the machine's /run.
    let path = crate::flow::netns(cluster, &on, pod)?.replace("/var/run/", "/run/");
    node::path_in(&cluster.lab, &on, &path)
}

/// A network namespace.
pub struct Host {
    /// What its servers answer with.
    pub name: String,
    netns: File,
}

impl Host {
    /// That of a pod.
    pub fn pod(cluster: &Cluster, pod: &PodView) -> Result<Self> {
        Self::at(&pod.name, &netns_of(cluster, pod)?)
    }

    /// That of `out`, `vlan100` or `vlan200`.
    pub fn lab(cluster: &Cluster, name: &str) -> Result<Self> {
        Self::at(name, &netns::path(&cluster.lab.plan.netns(name)))
    }

    /// The one at a path, such as `/proc/PID/ns/net`.
    pub fn at(name: &str, netns: &Path) -> Result<Self> {
        Ok(Self { name: name.into(), netns: File::open(netns)? })
    }

    /// Runs a function there. Sockets that it opens stay there.
    pub fn run<T: Send>(&self, run: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let entered = || {
            setns(&self.netns, CloneFlags::CLONE_NEWNET)?;
            run()
        };
        std::thread::scope(|scope| scope.spawn(entered).join())
            .map_err(|_| anyhow!("panic in {}", self.name))?
    }

    /// Answers TCP and UDP on these ports with `NAME CLIENT-IP`, until the test's process ends.
    pub fn serving(self, ports: &[u16]) -> Result<Self> {
        for port in ports {
            let address = (Ipv6Addr::UNSPECIFIED, *port);
            let (tcp, udp) = self.run(|| Ok((TcpListener::bind(address)?, UdpSocket::bind(address)?)))?;
            let name = self.name.clone();
            let answer = move |client: SocketAddr| format!("{name} {}", client.ip().to_canonical());
            let again = answer.clone();
            std::thread::spawn(move || {
                while let Ok((mut stream, client)) = tcp.accept() {
                    let _ = stream.write_all(answer(client).as_bytes());
                }
            });
            std::thread::spawn(move || {
                while let Ok((_, client)) = udp.recv_from(&mut [0]) {
                    let _ = udp.send_to(again(client).as_bytes(), client);
                }
            });
        }
        Ok(self)
    }

    /// The answer to a new TCP connection.
    pub fn ask(&self, to: impl Into<SocketAddr>) -> Result<String> {
        let (to, mut answer) = (to.into(), String::new());
        let mut stream = self.run(|| Ok(TcpStream::connect_timeout(&to, CONNECT)?))?;
        stream.set_read_timeout(Some(CONNECT))?;
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }

    /// Waits until new connections get an answer that [`agrees`].
    pub fn expect(&self, to: (IpAddr, u16), expected: Option<&str>) -> Result<()> {
        wait(&format!("{} to get {expected:?} from {to:?}", self.name), expected, || self.ask(to))
    }

    /// Opens a UDP flow.
    pub fn stream(&self, to: (IpAddr, u16)) -> Result<Stream> {
        let socket =
            self.run(|| Ok(UdpSocket::bind(if to.0.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?))?;
        socket.connect(to)?;
        socket.set_read_timeout(Some(Duration::from_millis(500)))?;
        Ok(Stream(socket))
    }
}

/// Whether an answer begins with the expected words, or there is neither.
pub fn agrees(answer: &Result<String>, expected: Option<&str>) -> bool {
    match (answer, expected) {
        (Ok(answer), Some(words)) => format!("{answer} ").starts_with(&format!("{words} ")),
        (answer, expected) => answer.is_err() && expected.is_none(),
    }
}

fn wait(what: &str, expected: Option<&str>, ask: impl Fn() -> Result<String>) -> Result<()> {
    eventually(what, || {
        let answer = ask();
        ensure!(agrees(&answer, expected), "got {answer:?}");
        Ok(())
    })
}

/// One UDP flow, whose conntrack entries outlive a change of the configuration.
pub struct Stream(UdpSocket);

impl Stream {
    /// The answer to one datagram.
    pub fn ask(&self) -> Result<String> {
        let mut answer = [0; 128];
        self.0.send(b"?")?;
        let length = self.0.recv(&mut answer)?;
        Ok(String::from_utf8_lossy(&answer[..length]).into())
    }

    /// Keeps sending until the answer [`agrees`].
    pub fn expect(&self, expected: Option<&str>) -> Result<()> {
        wait(&format!("the flow to {} to get {expected:?}", self.0.peer_addr()?), expected, || self.ask())
    }
}

/// Both ends of a TCP connection that stays open.
pub struct Conversation {
    client: TcpStream,
    server: TcpStream,
}

impl Conversation {
    /// Connects to a new listener of `server`.
    pub fn open(client: &Host, server: &Host, to: (IpAddr, u16)) -> Result<Self> {
        let listener = server.run(|| Ok(TcpListener::bind(to)?))?;
        let client = client.run(|| Ok(TcpStream::connect_timeout(&to.into(), CONNECT)?))?;
        let server = listener.accept()?.0;
        server.set_read_timeout(Some(Duration::from_secs(5)))?;
        Ok(Self { client, server })
    }

    /// Sends a byte to the server.
    pub fn say(&mut self) -> Result<()> {
        self.client.write_all(b"!")?;
        self.server.read_exact(&mut [0]).map_err(|error| anyhow!("the open connection was cut: {error}"))
    }
}
