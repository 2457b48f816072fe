//! Echoed TCP and UDP streams whose two ends a test holds.

mod socket;
mod streams;

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use lab::checks::probe::PodView;
use lab::netns;

use self::socket::{Opening, Socket};
pub use self::streams::{Datagrams, Streams};
use crate::cluster::Cluster;
use crate::sockets::{Host, netns_of};

/// The path of a network namespace. Unlike a [`Host`], it does not keep that namespace from ending.
#[derive(Clone)]
pub struct Place(PathBuf);

impl Place {
    /// A node, or the host `out`, `vlan100` or `vlan200`.
    pub fn lab(cluster: &Cluster, name: &str) -> Self {
        Self(netns::path(&cluster.lab.plan.netns(name)))
    }

    /// A pod.
    pub fn pod(cluster: &Cluster, pod: &PodView) -> Result<Self> {
        netns_of(cluster, pod).map(Self)
    }

    /// Makes its new TCP connections retransmit every two seconds. One that pauses for a minute shows nothing about its path.
    ///
    /// Does nothing before Linux 6.15.
    pub fn limit_backoff(&self) -> Result<()> {
        const LONGEST_PAUSE: &str = "/proc/sys/net/ipv4/tcp_rto_max_ms";

        self.run(|| {
            if std::fs::exists(LONGEST_PAUSE)? {
                std::fs::write(LONGEST_PAUSE, "2000")?;
                // Otherwise a connection would give up after half a minute.
                std::fs::write("/proc/sys/net/ipv4/tcp_retries2", "255")?;
            }
            Ok(())
        })
    }

    fn open(&self, how: Opening, address: SocketAddr) -> Result<Socket> {
        self.run(|| Socket::open(how, address))
    }

    fn run<T: Send>(&self, run: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        Host::at("a test's host", &self.0)?.run(run)
    }
}
