//! Typed control socket commands.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cluster::ClusterStatus;
use super::{Error, call, socket_of};

/// Longest that a command may take unless [`Daemon::timeout`] says otherwise.
const PATIENCE: Duration = Duration::from_secs(10);

/// A daemon of OVS or OVN, by its control socket.
///
/// ```no_run
/// # async fn demo() -> Result<(), ovsdb::unixctl::Error> {
/// use ovsdb::unixctl::Daemon;
/// let server = Daemon::at("/run/ovn/ovnnb_db.ctl");
/// println!("{}", server.version().await?);
/// let cluster = server.cluster_status("OVN_Northbound").await?;
/// println!("{:?} in term {}, {} members", cluster.role, cluster.term, cluster.servers.len());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Daemon {
    socket: PathBuf,
    timeout: Duration,
}

impl Daemon {
    /// The daemon that listens at a socket.
    pub fn at(socket: impl Into<PathBuf>) -> Self {
        Self { socket: socket.into(), timeout: PATIENCE }
    }
    /// The daemon of that name (`ovn-northd`), found by its pid file.
    pub fn in_rundir(rundir: &Path, name: &str) -> Result<Self, Error> {
        socket_of(rundir, name).map(Self::at)
    }
    /// Bounds every command.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Any command; its text.
    pub async fn call(&self, command: &str, args: &[&str]) -> Result<String, Error> {
        call(&self.socket, command, args, self.timeout).await
    }

    /// Calls a command that says nothing when all is well.
    async fn act(&self, command: &str, args: &[&str]) -> Result<(), Error> {
        match self.call(command, args).await?.trim() {
            "" => Ok(()),
            // Some commands report failure as a success with text.
            text => Err(Error::Refused(text.to_owned())),
        }
    }

    /// `version`: name and version of the program, first line.
    pub async fn version(&self) -> Result<String, Error> {
        Ok(self.call("version", &[]).await?.lines().next().unwrap_or_default().to_owned())
    }
    /// `exit`: the daemon ends.
    pub async fn exit(&self) -> Result<(), Error> {
        self.act("exit", &[]).await
    }

    // ovsdb-server

    /// `ovsdb-server/reconnect`: drops every connection.
    pub async fn drop_connections(&self) -> Result<(), Error> {
        self.act("ovsdb-server/reconnect", &[]).await
    }

    // ovsdb-server of a cluster

    /// `cluster/status`: what a member knows of its cluster.
    pub async fn cluster_status(&self, database: &str) -> Result<ClusterStatus, Error> {
        ClusterStatus::parse(&self.call("cluster/status", &[database]).await?)
    }
    /// `cluster/leave`: the member starts to leave; [`Self::cluster_status`] shows
    /// when it has.
    pub async fn cluster_leave(&self, database: &str) -> Result<(), Error> {
        self.act("cluster/leave", &[database]).await
    }
    /// `cluster/kick`: the leader removes a member, named by its id or address.
    pub async fn cluster_kick(&self, database: &str, member: &str) -> Result<(), Error> {
        match self.call("cluster/kick", &[database, member]).await?.trim() {
            "" | "sent removal request to leader" | "started removal" => Ok(()),
            text => Err(Error::Refused(text.to_owned())),
        }
    }
    /// `cluster/change-election-timer`: at most doubles or halves the timer, which the
    /// leader alone does.
    pub async fn change_election_timer(&self, database: &str, timer: Duration) -> Result<(), Error> {
        let milliseconds = timer.as_millis().to_string();
        let text = self.call("cluster/change-election-timer", &[database, &milliseconds]).await?;
        match text.trim() {
            "" => Ok(()),
            text if text.starts_with("change of election timer initiated") => Ok(()),
            text => Err(Error::Refused(text.to_owned())),
        }
    }

    // ovn-northd

    /// `status` of ovn-northd: `active`, `standby` or `paused`.
    pub async fn northd_status(&self) -> Result<String, Error> {
        let text = self.call("status", &[]).await?;
        let status = text.trim().strip_prefix("Status:").map(|s| s.trim().to_owned());
        status.ok_or_else(|| unreadable("status", &text))
    }
}

pub(super) fn unreadable(command: &str, text: &str) -> Error {
    Error::Protocol(format!("{command} answered {:?}", text.chars().take(200).collect::<String>()))
}
