//! Child processes: daemons that are restarted when they exit, and one-off tools.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ovsdb::unixctl::Daemon;
use tokio::process::{Child, Command};
use tracing::warn;

/// The image sets this variable to jemalloc. glibc's allocator slows northd and the databases down as their heaps grow.
const ALLOCATOR: &str = "WEIR_OVN_ALLOCATOR";

/// How often the loops check their daemon.
pub(crate) const TICK: Duration = Duration::from_millis(500);

/// A supervised daemon.
#[derive(Default)]
pub(crate) struct Process {
    child: Option<Child>,
    started: Option<Instant>,
    /// The minimum time between two starts: 0, 1, 3 and then 7 s while it keeps exiting.
    pause: Duration,
}

impl Process {
    pub(crate) fn is_running(&mut self, name: &str) -> bool {
        if let Some(Ok(Some(status))) = self.child.as_mut().map(Child::try_wait) {
            warn!("{name} ended with {status}");
            self.child = None;
        }
        self.child.is_some()
    }

    pub(crate) fn may_start(&self) -> bool {
        self.started.is_none_or(|started| started.elapsed() >= self.pause)
    }

    pub(crate) fn start(&mut self, program: &str, arguments: &[String]) -> Result<()> {
        let again = self.started.is_some_and(|started| started.elapsed() < Duration::from_secs(30));
        let longer = (self.pause * 2 + Duration::from_secs(1)).min(Duration::from_secs(7));
        self.pause = if again { longer } else { Duration::ZERO };
        self.started = Some(Instant::now());
        let mut command = Command::new(program);
        if matches!(program, "ovn-northd" | "ovsdb-server")
            && let Some(library) = std::env::var_os(ALLOCATOR)
        {
            command.env("LD_PRELOAD", library);
        }
        let child = command.args(arguments).stdin(Stdio::null()).kill_on_drop(true).spawn();
        self.child = Some(child.with_context(|| format!("failed to start {program}"))?);
        Ok(())
    }

    /// Asks the daemon to exit, which lets a Raft leader hand over, and kills it after 10 s.
    pub(crate) async fn stop(&mut self, control: Option<Daemon>) {
        let Some(child) = &mut self.child else { return };
        if let Some(control) = control
            && control.exit().await.is_ok()
        {
            let _ = tokio::time::timeout(Duration::from_secs(10), child.wait()).await;
        }
        let _ = child.kill().await;
        *self = Self::default();
    }
}

/// The pause of [`repeat`] after a success.
pub(crate) const REFRESH: Duration = Duration::from_secs(10);

/// Runs `work` again and again, and logs each new error.
pub(crate) async fn repeat(what: &str, work: impl AsyncFn() -> Result<()>) {
    let mut last = None;
    loop {
        let error = work().await.err().map(|error| format!("{error:#}"));
        if let Some(error) = error.as_ref().filter(|_| error != last) {
            warn!("failed to {what}: {error}");
        }
        tokio::time::sleep(if error.is_some() { TICK * 4 } else { REFRESH }).await;
        last = error;
    }
}

/// Runs a tool and returns its standard output.
pub(crate) async fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program).args(arguments).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("failed to run {program}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?)
}
