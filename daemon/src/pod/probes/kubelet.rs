//! Tells the kubelet's connections from those of other processes on the node's network.
//!
//! The kubelet's name and cgroup differ between distributions. In all of them, it is the process that listens on the
//! port in its Node's status.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client};
use tokio::sync::{Mutex, Notify};

use crate::host::netlink::{tcp_connection, tcp_listeners};

/// The minimum interval between reads of the Node.
const PAUSE: Duration = Duration::from_secs(30);

/// Who has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Kubelet,
    Other,
    Unknown,
}

#[derive(Default)]
pub(super) struct Kubelet {
    /// 0 until the Node has been read.
    port: AtomicU16,
    /// Its lock also keeps a flood of connections from taking more than one thread.
    found: Arc<Mutex<Found>>,
    /// No process was found, so the port may have changed.
    missed: Notify,
    warned: AtomicBool,
}

/// The result of the last search among all processes.
#[derive(Default)]
struct Found {
    listeners: Vec<u32>,
    processes: Vec<u32>,
}

impl Kubelet {
    /// Reads the port, and again whenever the kubelet is not found there.
    pub(super) async fn follow_port(&self, client: Client, node: &str) {
        let nodes = Api::<Node>::all(client);
        loop {
            match nodes.get(node).await {
                Ok(node) => self.port.store(port_of(node).unwrap_or_default(), Ordering::Relaxed),
                Err(error) => tracing::warn!(%error, "failed to read the kubelet's port from its Node"),
            }
            tokio::time::sleep(PAUSE).await;
            self.missed.notified().await;
        }
    }

    pub(super) async fn caller(&self, from: SocketAddr, to: SocketAddr) -> Caller {
        let port = self.port.load(Ordering::Relaxed);
        let mut found = self.found.clone().lock_owned().await;
        let result = tokio::task::spawn_blocking(move || found.identify(port, from, to)).await;
        let result = result.unwrap_or_else(|error| Err(error.into()));

        let has_warned = self.warned.swap(result.is_err(), Ordering::Relaxed);
        result.unwrap_or_else(|error| {
            self.missed.notify_one();
            if !has_warned {
                tracing::warn!(%error, "failed to identify the kubelet, so any root process on the node can send declared probes");
            }
            Caller::Unknown
        })
    }
}

impl Found {
    fn identify(&mut self, port: u16, from: SocketAddr, to: SocketAddr) -> io::Result<Caller> {
        let sockets = self.kubelet_sockets(port)?;
        Ok(match tcp_connection(from, to)? {
            Some(inode) if sockets.contains(&inode) => Caller::Kubelet,
            Some(_) => Caller::Other,
            // NAT has changed its source port, or it is bound to an interface.
            None => Caller::Unknown,
        })
    }

    /// The inodes of all of the kubelet's sockets.
    fn kubelet_sockets(&mut self, port: u16) -> io::Result<HashSet<u32>> {
        if port == 0 {
            return Err(io::Error::other("its Node has no status.daemonEndpoints"));
        }

        let mut sockets = self.sockets();
        if sockets.is_empty() {
            self.search(tcp_listeners(port)?)?;
            sockets = self.sockets();
        }

        if sockets.is_empty() {
            return Err(io::Error::other(format!("no visible process listens on port {port}")));
        }
        Ok(sockets)
    }

    /// The sockets of those processes that still listen.
    fn sockets(&self) -> HashSet<u32> {
        let by_process = self.processes.iter().map(|pid| sockets_of(*pid));
        by_process.filter(|sockets| has_any(sockets, &self.listeners)).flatten().collect()
    }

    /// Reads the descriptors of every process, unless that was done for the same listeners.
    fn search(&mut self, listeners: Vec<u32>) -> io::Result<()> {
        if listeners == self.listeners || listeners.is_empty() {
            return Ok(());
        }

        let all =
            fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        self.processes = all.filter(|pid| has_any(&sockets_of(*pid), &listeners)).collect();
        self.listeners = listeners;
        Ok(())
    }
}

fn has_any(sockets: &HashSet<u32>, wanted: &[u32]) -> bool {
    wanted.iter().any(|inode| sockets.contains(inode))
}

fn sockets_of(pid: u32) -> HashSet<u32> {
    let inode = |descriptor: fs::DirEntry| {
        let target = fs::read_link(descriptor.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    };
    fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().filter_map(inode).collect()
}

fn port_of(node: Node) -> Option<u16> {
    node.status?.daemon_endpoints?.kubelet_endpoint?.port.try_into().ok()
}
