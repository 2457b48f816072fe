//! Copies of both databases, with a server and an ovn-northd that nothing else can reach.

use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tempfile::TempDir;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use crate::backup::backup;
use crate::northd;
use crate::process::output;
use crate::settings::{Database, Paths};

const LIMIT: Duration = Duration::from_secs(600);

pub(super) struct Copies {
    folder: TempDir,
}

impl Copies {
    pub(super) async fn take(paths: &Paths) -> Result<Self> {
        let copies = Self { folder: tempfile::tempdir_in(&paths.data)? };
        for database in Database::ALL {
            backup(paths, database, File::create(copies.file(database))?).await?;
        }
        Ok(copies)
    }

    pub(super) fn file(&self, database: Database) -> String {
        self.path(database.short())
    }

    /// Lets a new northd write to the copies until it has nothing left to do.
    pub(super) async fn recompute(&self) -> Result<()> {
        let remote = format!("--remote=punix:{}", self.path("socket"));
        let mut server =
            self.start("ovsdb-server", &[remote, self.file(Database::Nb), self.file(Database::Sb)])?;

        tokio::select! {
            status = server.wait() => bail!("the server of the copies ended with {}", status?),
            result = tokio::time::timeout(LIMIT, self.run_northd()) => result.context("the recompute timed out")??,
        }
        Ok(server.kill().await?)
    }

    async fn run_northd(&self) -> Result<()> {
        let socket = self.path("socket");
        while UnixStream::connect(&socket).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let remotes = Database::ALL.map(|database| format!("--ovn{}-db=unix:{socket}", database.short()));
        let mut northd = self.start(northd::NAME, &remotes)?;

        // The second pass handles what northd wrote in the first.
        let sync = [&format!("--db=unix:{socket}"), "--wait=sb", "sync"];
        for _ in 0..2 {
            tokio::select! {
                status = northd.wait() => bail!("the ovn-northd of the copies ended with {}", status?),
                result = output("ovn-nbctl", &sync) => result?,
            };
        }
        Ok(northd.kill().await?)
    }

    fn start(&self, program: &str, arguments: &[String]) -> Result<Child> {
        let mut command = Command::new(program);
        command.args(["-vconsole:err", "-vsyslog:off", &format!("--unixctl={}", self.path(program))]);
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
        command.spawn().with_context(|| format!("failed to start {program}"))
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path().display())
    }
}
