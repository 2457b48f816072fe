//! OVN's databases and northd. Controllers reach the northbound database through a relay that counts their
//! transactions, including those that change nothing.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use ovsdb::framer::Framer;
use ovsdb::testing::real::{Cluster, Place, Root, Server};
use ovsdb::{Endpoint, Operation, Options, Session};
use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};

use crate::objects;
use crate::process::Running;

/// As in the image.
const ALLOCATOR: &str = "libjemalloc.so.2";

enum Northbound {
    Standalone(Server),
    Raft(Cluster),
}

pub(crate) struct Ovn {
    pub(crate) northd: Running,
    northbound: Northbound,
    pub(crate) southbound: Server,
    /// The value of `--ovn-nb-addr`.
    pub(crate) relay: String,
    transactions: Arc<AtomicU64>,
}

impl Northbound {
    fn servers(&self) -> Vec<&Server> {
        match self {
            Self::Standalone(server) => vec![server],
            Self::Raft(cluster) => (0..cluster.len()).map(|index| cluster.member(index)).collect(),
        }
    }

    fn address(&self) -> String {
        self.servers().iter().map(|server| server.endpoint().to_string()).collect::<Vec<_>>().join(",")
    }
}

impl Ovn {
    /// Starts OVN with a chassis for each node. With `raft`, the northbound database has three members.
    pub(crate) async fn start(raft: bool) -> Result<Self> {
        let root = Root::from_env()?;
        let start = |schema: &str, place: Place| {
            let place = Place { preload: Some(ALLOCATOR.into()), ..place };
            Server::start_at(&root.file(&format!("usr/share/ovn/{schema}.ovsschema"))?, place)
        };
        let northbound = if raft {
            Northbound::Raft(Cluster::northbound(3)?)
        } else {
            Northbound::Standalone(start("ovn-nb", Place::default())?)
        };
        let southbound = start("ovn-sb", Place::loopback()?)?;
        let northd = start_northd(&root, &northbound, &southbound, Northd::Default)?;

        add_chassis(&southbound, 0..objects::NODES)?;

        let transactions = Arc::<AtomicU64>::default();
        let mut relays = Vec::new();
        for server in northbound.servers() {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            relays.push(format!("tcp:{}", listener.local_addr()?));
            let (socket, transactions) = (server.socket(), transactions.clone());
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    if let Ok(server) = UnixStream::connect(&socket).await {
                        tokio::spawn(relay(client, server, transactions.clone()));
                    }
                }
            });
        }
        Ok(Self { northd, northbound, southbound, relay: relays.join(","), transactions })
    }

    /// Ends northd, so that it does not slow down a cluster's growth.
    pub(crate) fn stop_northd(&mut self) {
        self.northd.kill();
    }

    /// Restarts northd, and waits until it has caught up.
    pub(crate) fn restart_northd(&mut self, variant: Northd) -> Result<()> {
        self.restart_northd_of(&Root::from_env()?, variant)
    }

    /// The same with the northd in another folder.
    pub(crate) fn restart_northd_of(&mut self, root: &Root, variant: Northd) -> Result<()> {
        self.stop_northd();
        self.northd = start_northd(root, &self.northbound, &self.southbound, variant)?;
        self.sync()
    }

    /// Makes northd start a pass from scratch.
    pub(crate) fn recompute(&self) -> Result<()> {
        let folder = self.southbound.directory();
        let socket = format!("--target={}/ovn-northd.{}.ctl", folder.display(), self.northd.pid());
        self.southbound.root().run("usr/bin/ovn-appctl", folder, &[&socket, "inc-engine/recompute"])?;
        Ok(())
    }

    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        self.northbound.servers().iter().map(|server| server.endpoint()).collect()
    }

    /// The process of the first northbound server.
    pub(crate) fn northbound_pid(&self) -> Option<u32> {
        self.northbound.servers().first()?.pid()
    }

    /// The three-member northbound database.
    pub(crate) fn cluster(&mut self) -> Result<&mut Cluster> {
        match &mut self.northbound {
            Northbound::Raft(cluster) => Ok(cluster),
            Northbound::Standalone(_) => anyhow::bail!("the northbound database is not clustered"),
        }
    }

    /// The controllers' transactions so far.
    pub(crate) fn transactions(&self) -> u64 {
        self.transactions.load(Ordering::Relaxed)
    }

    /// Waits until northd has caught up.
    pub(crate) fn sync(&self) -> Result<()> {
        let database = format!("--db={}", self.northbound.address());
        let arguments = [&*database, "--timeout=600", "--wait=sb", "sync"];
        self.southbound.root().run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments)?;
        Ok(())
    }

    pub(crate) async fn logical_flows(&self) -> Result<i64> {
        let options = Options::new(vec![self.southbound.endpoint()], "OVN_Southbound");
        // A mutation without effect returns the count, where a select would return every row.
        let count = Operation::mutate("Logical_Flow").mutation("priority", ovsdb::Mutator::Add, 0);
        let results = Session::connect(options).0.transact(vec![count.build()]).await?;
        Ok(results.first().and_then(|result| result.count).context("no count of flows")?.try_into()?)
    }
}

/// How northd runs.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Northd {
    /// As in the image.
    Default,
    /// As with the chart value `ovn.northdShortcuts=false`.
    WithoutShortcuts,
}

fn start_northd(
    root: &Root,
    northbound: &Northbound,
    southbound: &Server,
    variant: Northd,
) -> Result<Running> {
    let folder = southbound.directory();
    let mut northd = root.command("usr/bin/ovn-northd", folder)?;
    northd.arg(format!("--ovnnb-db={}", northbound.address()));
    northd.arg(format!("--ovnsb-db=unix:{}", southbound.socket().display()));
    northd.env("OVN_NORTHD_SHORTCUTS", (variant == Northd::Default).to_string());
    northd.env("OVN_NORTHD_WAIT_FOR_CLIENTS", "true");
    northd.env("LD_PRELOAD", ALLOCATOR);
    Running::start(&mut northd, &folder.join("northd.log"))
}

/// Registers the chassis of these nodes.
pub(crate) fn add_chassis(southbound: &Server, nodes: Range<usize>) -> Result<()> {
    let mut chassis = format!("--db={}", southbound.endpoint());
    for node in nodes {
        let (name, ip) = (objects::node_name(node), objects::node_ip(node));
        chassis += &format!(" -- chassis-add {name} geneve {ip} -- set Chassis {name} hostname={name}");
    }
    let arguments: Vec<_> = chassis.split(' ').collect();
    southbound.root().run("usr/bin/ovn-sbctl", southbound.directory(), &arguments)?;
    Ok(())
}

async fn relay(mut client: TcpStream, mut server: UnixStream, transactions: Arc<AtomicU64>) -> Result<()> {
    #[derive(Deserialize)]
    struct Message<'a> {
        method: Option<&'a str>,
    }
    client.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        let mut framer = Framer::new(usize::MAX);
        while from_client.read_buf(framer.buffer()).await? > 0 {
            while let Some(message) = framer.next_message()? {
                let transact = serde_json::from_slice::<Message<'_>>(&message)?.method == Some("transact");
                transactions.fetch_add(transact.into(), Ordering::Relaxed);
                to_server.write_all(&message).await?;
            }
        }
        Ok(())
    };
    tokio::select! {
        result = requests => result,
        result = tokio::io::copy(&mut from_server, &mut to_client) => Ok(result.map(drop)?),
    }
}
