//! Echoed TCP and UDP streams whose two ends a test holds, on either datapath.
//!
//! The test cannot enter a guest's network namespaces, so the program `guest-sockets` holds its sockets there.

mod streams;
mod table;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::rc::Rc;

use anyhow::{Context, Result, anyhow};
use lab::checks::probe::PodView;
use lab::state::Node;
use lab::{kernel, netns, node};

pub use self::streams::{Datagrams, Streams};
pub use self::table::serve;
use self::table::{Opening, Request, Table};
use crate::cluster::Cluster;

const PROGRAM: &str = "guest-sockets";

/// What holds sockets.
enum Machine {
    Own(Table),
    Guest { process: Child, input: ChildStdin, output: BufReader<ChildStdout> },
}

impl Machine {
    fn guest(cluster: &Cluster, guest: &Node) -> Result<Self> {
        // Guests share this folder with the machine.
        let copy = cluster.lab.node_dir(guest).join("etc").join(PROGRAM);
        if !copy.exists() {
            std::fs::copy(crate::frames::built_program(PROGRAM)?, copy)?;
        }

        let mut command = node::command_in(&cluster.lab, guest)?;
        command.arg(format!("/opt/weir-lab/etc/{PROGRAM}"));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;

        let input = process.stdin.take().context("no standard input")?;
        let output = BufReader::new(process.stdout.take().context("no standard output")?);
        Ok(Self::Guest { process, input, output })
    }

    fn handle(&mut self, request: Request) -> Result<usize> {
        match self {
            Self::Own(table) => table.handle(request),
            Self::Guest { input, output, .. } => {
                input.write_all(format!("{}\n", serde_json::to_string(&request)?).as_bytes())?;

                let mut line = String::new();
                output.read_line(&mut line)?;
                let answer: Result<usize, String> =
                    serde_json::from_str(&line).with_context(|| format!("{PROGRAM} answers {line:?}"))?;
                answer.map_err(|error| anyhow!(error))
            }
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Self::Guest { process, .. } = self {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

type Shared = Rc<RefCell<Machine>>;

/// Finds the places of one lab.
pub struct Places<'a> {
    cluster: &'a Cluster,
    own: Shared,
    guests: BTreeMap<String, Shared>,
}

impl<'a> Places<'a> {
    /// Starts nothing yet.
    pub fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, own: Rc::new(Machine::Own(Table::default()).into()), guests: BTreeMap::new() }
    }

    /// The host `out`, `vlan100` or `vlan200`.
    pub fn host(&self, name: &str) -> Place {
        Place { machine: self.own.clone(), netns: netns::path(&self.cluster.lab.plan.netns(name)) }
    }

    /// A node's own network.
    pub fn node(&mut self, name: &str) -> Result<Place> {
        let node = self.cluster.lab.node(name)?;
        if !kernel::is_guest(&self.cluster.lab, &node) {
            return Ok(self.host(name));
        }
        Ok(Place { machine: self.guest(&node)?, netns: "/proc/1/ns/net".into() })
    }

    /// A pod. On a guest, no other pod of that node may have its IPv4 address.
    pub fn pod(&mut self, pod: &PodView) -> Result<Place> {
        let cluster = self.cluster;
        let node = cluster.lab.node(&pod.node)?;
        if !kernel::is_guest(&cluster.lab, &node) {
            return Ok(Place { machine: self.own.clone(), netns: crate::sockets::netns_of(cluster, pod)? });
        }

        let address = pod.address(true)?;
        let script = format!(
            "for netns in /run/netns/*; do
                ! nsenter --net=$netns busybox grep -qwF {address} /proc/net/fib_trie || exec echo $netns
            done; exit 1"
        );
        Ok(Place { machine: self.guest(&node)?, netns: cluster.sh(&node, &script)?.trim().into() })
    }

    fn guest(&mut self, node: &Node) -> Result<Shared> {
        if !self.guests.contains_key(&node.name) {
            self.guests.insert(node.name.clone(), Rc::new(Machine::guest(self.cluster, node)?.into()));
        }
        Ok(self.guests[&node.name].clone())
    }
}

/// A network namespace.
#[derive(Clone)]
pub struct Place {
    machine: Shared,
    netns: PathBuf,
}

impl Place {
    /// Makes its new TCP connections retransmit every two seconds. One that pauses for a minute shows nothing about its path.
    pub fn limit_backoff(&self) -> Result<()> {
        self.machine.borrow_mut().handle(Request::LimitBackoff { netns: self.netns.clone() }).map(drop)
    }

    fn open(&self, how: Opening, address: SocketAddr) -> Result<Socket> {
        Socket::new(&self.machine, Request::Open { netns: self.netns.clone(), how, address })
    }
}

/// It is closed on drop.
struct Socket {
    machine: Shared,
    number: usize,
}

impl Socket {
    fn new(machine: &Shared, request: Request) -> Result<Self> {
        let number = machine.borrow_mut().handle(request)?;
        Ok(Self { machine: machine.clone(), number })
    }

    fn accept(&self) -> Result<Self> {
        Self::new(&self.machine, Request::Accept { listener: self.number })
    }

    fn send(&self, bytes: usize) -> Result<usize> {
        self.machine.borrow_mut().handle(Request::Send { socket: self.number, bytes })
    }

    fn receive(&self, echo: bool) -> Result<usize> {
        self.machine.borrow_mut().handle(Request::Receive { socket: self.number, echo })
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = self.machine.borrow_mut().handle(Request::Close { socket: self.number });
    }
}
