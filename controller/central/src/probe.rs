//! The readiness and liveness probes. Each loop keeps a file with the reason why it is not ready.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use ovsdb::unixctl::{Daemon, Error};
use tracing::{info, warn};

use crate::settings::{Database, Paths};
use crate::{northd, relays};

const READY: &str = "ready";

fn files(paths: &Paths) -> [(&'static str, PathBuf); 4] {
    [Database::Nb.name(), Database::Sb.name(), northd::NAME, relays::NAME]
        .map(|part| (part, file(paths, part)))
}

fn file(paths: &Paths, part: &str) -> PathBuf {
    paths.run.join(format!("weir-central.{part}"))
}

/// Removes the previous container's files.
pub(crate) fn reset(paths: &Paths) {
    for (_, file) in files(paths) {
        let _ = fs::remove_file(file);
    }
}

/// Records and logs changes of one part's readiness.
pub(crate) struct Readiness {
    part: &'static str,
    file: PathBuf,
    last: String,
}

impl Readiness {
    pub(crate) fn new(paths: &Paths, part: &'static str) -> Self {
        Self { part, file: file(paths, part), last: String::new() }
    }

    pub(crate) fn set(&mut self, result: &Result<()>) {
        let state = result.as_ref().map_or_else(|error| format!("{error:#}"), |()| READY.to_owned());
        if state != self.last {
            info!("{}: {state}", self.part);
            match fs::write(&self.file, &state) {
                Ok(()) => self.last = state,
                Err(error) => warn!("failed to write {}: {error}", self.file.display()),
            }
        }
    }
}

/// With `live`, only a daemon that neither answers nor works fails. One that is not running is restarted by `run`, and restarting
/// the container would stop the others too.
pub(crate) async fn check(paths: &Paths, live: bool) -> Result<()> {
    if live {
        let servers = Database::ALL
            .map(|it| (it.name(), Daemon::at(paths.runtime(it, "ctl")), paths.runtime(it, "pid")));
        let northd = Daemon::in_rundir(&paths.run, northd::NAME)
            .map(|daemon| (northd::NAME, daemon, paths.run.join(northd::NAME).with_extension("pid")));
        let relays = relays::daemons(paths).map(|(daemon, pid_file)| (relays::NAME, daemon, pid_file));
        for (name, daemon, pid_file) in servers.into_iter().chain(northd).chain(relays) {
            let pid = fs::read_to_string(pid_file).ok().and_then(|text| text.trim().parse().ok());
            if let Err(error @ Error::Timeout(..)) = daemon.timeout(Duration::from_secs(10)).version().await
                && !pid.is_some_and(runtime::process::is_busy)
            {
                bail!("{name}: {error}");
            }
        }
        return Ok(());
    }
    let problems = files(paths).into_iter().filter_map(|(part, file)| {
        let state = fs::read_to_string(file).unwrap_or_else(|_| "starting".to_owned());
        (state != READY).then(|| format!("{part}: {state}"))
    });
    let problems: Vec<_> = problems.collect();
    ensure!(problems.is_empty(), problems.join("; "));
    Ok(())
}
