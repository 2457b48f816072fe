//! A gateway between a VPC and an external network, made of network namespaces. Needs root.
//!
//! ```text
//! pods 10.1.0.5-7 ── router 10.1.0.1, 10.0.0.1 ── eth0 10.0.0.2, net1 192.0.2.2 ── outside 192.0.2.1, 198.51.100.1
//! ```
//!
//! Addresses are written as IPv4. [`Family::ip`] gives their IPv6 twins.
#![allow(dead_code, clippy::unwrap_used, clippy::panic)]

use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command, Output};
use std::time::Duration;
use std::{fs, io, thread};

use host::sys::Namespace;
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use test_support::WAIT;

const PROGRAM: &str = env!("CARGO_BIN_EXE_weir-gateway");
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// How long to wait for what must not arrive.
const SILENCE: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
}

pub(crate) const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

impl Family {
    pub(crate) fn ip(self, address: &str) -> IpAddr {
        let address: Ipv4Addr = address.parse().unwrap();
        let [a, b, c, d] = address.octets().map(u16::from);
        if self == Self::V4 { address.into() } else { [0xfd00, a, b, c, 0, 0, 0, d].into() }
    }

    pub(crate) fn net(self, cidr: &str) -> String {
        let (address, length) = cidr.split_once('/').unwrap();
        let length: u8 = length.parse().unwrap();
        let length = match (self, length) {
            (Self::V4, _) | (_, 0) => length,
            (_, ..=24) => 16 + 2 * length,
            _ => 96 + length,
        };
        format!("{}/{length}", self.ip(address))
    }

    pub(crate) fn at(self, address: &str, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip(address), port)
    }
}

/// Joins the lists of two configurations.
fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Array(into), Value::Array(from)) => into.extend(from),
        (Value::Object(into), Value::Object(from)) => {
            from.into_iter().for_each(|(key, value)| merge(into.entry(key).or_insert(Value::Null), value));
        }
        (into, from) => *into = from,
    }
}

/// A configuration with both gateways and what `part` returns for each family.
pub(crate) fn config(part: impl Fn(Family) -> Value) -> Value {
    let mut config = json!({});
    for f in FAMILIES {
        merge(
            &mut config,
            json!({"internalGateways": [f.ip("10.0.0.1")], "externalGateways": [f.ip("192.0.2.1")]}),
        );
        merge(&mut config, part(f));
    }
    config
}

pub(crate) fn eventually(what: &str, holds: impl FnMut() -> bool) {
    let wait = WAIT.within(PATIENCE).every(Duration::from_millis(10));
    assert!(wait.until_blocking(holds), "timed out waiting until {what}");
}

pub(crate) struct Host(pub(crate) Namespace);

impl Host {
    pub(crate) fn new() -> Self {
        let host = Self(Namespace::fresh().unwrap());
        host.sh("ip link set lo up; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad");
        host
    }

    fn output(&self, program: &'static str, arguments: &[&str]) -> Output {
        let mut command = Command::new(program);
        command.args(arguments);
        self.0.run(move || command.output()).unwrap().unwrap()
    }

    pub(crate) fn sh(&self, script: &str) -> String {
        let output = self.output("sh", &["-ec", script]);
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    pub(crate) fn link(&self, name: &str, other: &Self, peer: &str) {
        let namespace = format!("/proc/{}/fd/{}", std::process::id(), other.0.raw_fd());
        self.sh(&format!("ip link add {name} up type veth peer name {peer} netns {namespace}"));
        other.sh(&format!("ip link set {peer} up"));
    }

    pub(crate) fn address(&self, link: &str, cidr: &str) {
        self.sh(&FAMILIES.map(|f| format!("ip address add {} dev {link}", f.net(cidr))).join(";"));
    }

    pub(crate) fn route(&self, cidr: &str, via: &str) {
        self.sh(&FAMILIES.map(|f| format!("ip route add {} via {}", f.net(cidr), f.ip(via))).join(";"));
    }

    /// Sends each client both addresses of its connection, then echoes.
    pub(crate) fn serve(&self) {
        let listener = self.0.run(|| TcpListener::bind("[::]:80")).unwrap().unwrap();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || {
                    let [server, client] =
                        [stream.local_addr()?, stream.peer_addr()?].map(|a| a.ip().to_canonical());
                    writeln!(&stream, "{server} {client}")?;
                    io::copy(&mut &stream, &mut &stream)
                });
            }
        });
    }

    pub(crate) fn udp(&self, address: SocketAddr) -> UdpSocket {
        let socket = self.0.run(move || UdpSocket::bind(address)).unwrap().unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket
    }

    pub(crate) fn connect(&self, from: IpAddr, to: SocketAddr) -> Connection {
        let socket =
            self.0.run(move || Socket::new(Domain::for_address(to), Type::STREAM, None)).unwrap().unwrap();
        socket.bind(&SocketAddr::new(from, 0).into()).unwrap();
        socket
            .connect_timeout(&to.into(), PATIENCE)
            .unwrap_or_else(|error| panic!("{from} to {to}: {error}"));
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut stream = BufReader::new(TcpStream::from(socket));
        let mut line = String::new();
        stream.read_line(&mut line).unwrap();
        let (server, client) = line.trim().split_once(' ').unwrap();
        Connection { server: server.parse().unwrap(), client: client.parse().unwrap(), stream }
    }
}

/// Whether no datagram arrives.
pub(crate) fn silent(socket: &UdpSocket) -> bool {
    socket.set_read_timeout(Some(SILENCE)).unwrap();
    let silent = socket.recv(&mut [0; 2048]).is_err();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    silent
}

pub(crate) struct Connection {
    /// The addresses that the server sees.
    pub(crate) server: IpAddr,
    pub(crate) client: IpAddr,
    stream: BufReader<TcpStream>,
}

impl Connection {
    pub(crate) fn echoes(&mut self) -> bool {
        let mut line = String::new();
        writeln!(self.stream.get_ref(), "hello").is_ok()
            && self.stream.read_line(&mut line).is_ok()
            && line == "hello\n"
    }
}

pub(crate) struct Network {
    pub(crate) pods: Host,
    pub(crate) router: Host,
    pub(crate) gateway: Host,
    pub(crate) outside: Host,
    directory: tempfile::TempDir,
    versions: u32,
    agent: Option<Child>,
}

impl Network {
    /// The gateway has no address on the external network yet, and no agent.
    pub(crate) fn new() -> Self {
        let [pods, router, gateway, outside] = [(); 4].map(|()| Host::new());
        pods.link("eth0", &router, "pods");
        gateway.link("eth0", &router, "gateway");
        gateway.link("net1", &outside, "eth0");
        for pod in ["10.1.0.5/24", "10.1.0.6/24", "10.1.0.7/24"] {
            pods.address("eth0", pod);
        }
        pods.route("0.0.0.0/0", "10.1.0.1");
        router.address("pods", "10.1.0.1/24");
        router.address("gateway", "10.0.0.1/24");
        router.route("0.0.0.0/0", "10.0.0.2");
        router.sh("echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding");
        gateway.address("eth0", "10.0.0.2/24");
        gateway.sh("ip route add default via 10.0.0.1; ip route add default via fd00:a::1");
        outside.address("eth0", "192.0.2.1/24");
        outside.address("lo", "198.51.100.1/32");
        for host in [&pods, &gateway, &outside] {
            host.serve();
        }
        let directory = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("..data/config.json", directory.path().join("config.json")).unwrap();
        Self { pods, router, gateway, outside, directory, versions: 0, agent: None }
    }

    /// A running gateway with an external address of its own.
    pub(crate) fn with(config: &Value) -> Self {
        let mut network = Self::new();
        network.gateway.address("net1", "192.0.2.2/24");
        network.write(&config.to_string());
        network.start();
        network.wait_ready();
        network
    }

    /// Replaces the file as the kubelet does.
    pub(crate) fn write(&mut self, text: &str) {
        self.versions += 1;
        let at = |name: &str| self.directory.path().join(name);
        let version = format!("..{}", self.versions);
        fs::create_dir(at(&version)).unwrap();
        fs::write(at(&version).join("config.json"), text).unwrap();
        std::os::unix::fs::symlink(&version, at("..data_tmp")).unwrap();
        fs::rename(at("..data_tmp"), at("..data")).unwrap();
    }

    pub(crate) fn apply_routing(&self, routing: &Value) {
        self.apply_file(crds::bgp::CONFIG_KEY, routing);
    }

    pub(crate) fn apply_file(&self, name: &str, content: &Value) {
        self.write_file(name, content);
        self.wait_ready();
    }

    pub(crate) fn write_file(&self, name: &str, content: &Value) {
        let draft = self.directory.path().join("draft");
        fs::write(&draft, content.to_string()).unwrap();
        fs::rename(draft, self.directory.path().join(name)).unwrap();
    }

    pub(crate) fn remove_config(&self) {
        fs::remove_file(self.directory.path().join("..data")).unwrap();
    }

    /// The agent handles a changed file before a probe.
    pub(crate) fn apply(&mut self, config: &Value) {
        self.write(&config.to_string());
        self.wait_ready();
    }

    pub(crate) fn start(&mut self) {
        self.spawn(Command::new(PROGRAM));
    }

    /// Starts an agent that cannot start `bfdd`, so that no BFD session comes up.
    pub(crate) fn start_without_bfdd(&mut self) {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", r#"mount -t tmpfs -o ro none /run; exec "$0" "$@""#, PROGRAM]);
        self.spawn(command);
    }

    fn spawn(&mut self, mut command: Command) {
        command.arg("--config-directory").arg(self.directory.path());
        command.stderr(fs::File::create(self.log_file()).unwrap());
        self.agent = Some(self.gateway.0.run(move || command.spawn()).unwrap().unwrap());
    }

    pub(crate) fn stop(&mut self) {
        self.gateway.sh(&format!("kill -TERM {}", self.pid()));
        assert!(self.agent.take().unwrap().wait().unwrap().success());
    }

    pub(crate) fn pid(&self) -> u32 {
        self.agent.as_ref().unwrap().id()
    }

    fn log_file(&self) -> std::path::PathBuf {
        self.directory.path().join("log")
    }

    /// The log since the last start.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// What the readiness probe prints, if it fails.
    pub(crate) fn problem(&self) -> Option<String> {
        let output = self.gateway.output(PROGRAM, &["ready"]);
        (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
    }

    pub(crate) fn wait_ready(&self) {
        eventually("the gateway is ready", || self.problem().is_none());
    }

    pub(crate) fn wait_problem(&self, part: &str) {
        eventually(part, || self.problem().is_some_and(|problem| problem.contains(part)));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            let _ = agent.kill();
            let _ = agent.wait();
        }
        if thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}
