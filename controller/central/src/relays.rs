//! Relays of the southbound database. They serve the nodes from a copy in memory, each on a core of its own.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use ovsdb::unixctl::Daemon;
use serde_json::json;
use tokio::time::sleep;

use crate::probe::Readiness;
use crate::process::{Process, TICK};
use crate::settings::{Database, LOGGING, MAX_RELAYS, Paths, Settings};

pub(crate) const NAME: &str = "relay";
/// The port of the first relay. The others follow.
const PORT: u16 = 6649;

/// A runtime file of the first relay, or one that all share. The certificates outlive the container, so that the
/// relays restart without the API.
pub(crate) fn file(paths: &Paths, extension: &str) -> PathBuf {
    own_file(paths, 0, extension)
}

fn own_file(paths: &Paths, index: u16, extension: &str) -> PathBuf {
    let number = if index == 0 { String::new() } else { (index + 1).to_string() };
    paths.run.join(format!("ovnsb_relay{number}.{extension}"))
}

/// The control socket and PID file of each relay that may run.
pub(crate) fn daemons(paths: &Paths) -> impl Iterator<Item = (Daemon, PathBuf)> {
    (0..MAX_RELAYS).map(|index| (Daemon::at(own_file(paths, index, "ctl")), own_file(paths, index, "pid")))
}

/// What the relays are restarted for when it changes.
#[derive(Default, PartialEq)]
struct Basis {
    /// Connections under a replaced CA must end.
    authority: Vec<u8>,
    /// A restarted source may be a rebuilt cluster, whose lower Raft index a relay would refuse forever.
    source_pid: Vec<u8>,
}

/// Runs as many relays as the settings ask for, and at least one with node certificates. Dropping this kills them; they store nothing.
pub(crate) async fn run(paths: &Paths, settings: &Settings) {
    let mut readiness = Readiness::new(paths, NAME);
    let (mut relays, mut basis) = (Vec::new(), Basis::default());
    loop {
        readiness.set(&tick(paths, settings, &mut relays, &mut basis).await);
        sleep(TICK).await;
    }
}

/// An error is the reason why the relays are not ready.
async fn tick(
    paths: &Paths,
    settings: &Settings,
    relays: &mut Vec<Process>,
    basis: &mut Basis,
) -> Result<()> {
    // Nodes ignore an invalid number too.
    let wanted = settings.relays();
    let count = wanted.as_ref().map_or(0, |count| *count).max(settings.node_certificates.into()).into();
    for relay in relays.iter_mut().skip(count) {
        relay.stop(None).await;
    }
    relays.resize_with(count, Process::default);
    let authority = if settings.node_certificates {
        fs::read(file(paths, "ca")).ok().context("waiting for the node CA; see this pod's log")?
    } else {
        Vec::new()
    };
    let source_pid = fs::read(paths.runtime(Database::Sb, "pid")).unwrap_or_default();
    let changed = std::mem::replace(basis, Basis { authority, source_pid }) != *basis;
    let mut ready = wanted.map(drop);
    for (index, relay) in (0..).zip(relays) {
        if changed {
            relay.stop(None).await;
        }
        ready = ready.and(keep_running(paths, settings, index, relay).await);
    }
    ready
}

async fn keep_running(paths: &Paths, settings: &Settings, index: u16, process: &mut Process) -> Result<()> {
    let own = |extension| own_file(paths, index, extension);
    if process.is_running(NAME) {
        return Ok(Daemon::at(own("ctl")).version().await.map(drop)?);
    }
    // It backs off for seconds if its source is not there yet.
    if process.may_start() && Daemon::at(paths.runtime(Database::Sb, "ctl")).version().await.is_ok() {
        let scheme = if settings.tls { "ssl" } else { "tcp" };
        let mut remotes = settings.listeners(scheme, PORT + index);
        let mut arguments = settings.daemon_arguments();
        let mut files = vec![("config-file", own("json")), ("unixctl", own("ctl")), ("pidfile", own("pid"))];
        if settings.node_certificates {
            remotes.values_mut().for_each(|options| options["role"] = "ovn-controller".into());
            arguments = LOGGING.map(String::from).into();
            let shared = [("private-key", "pem"), ("certificate", "pem"), ("ca-cert", "ca")];
            files.extend(shared.map(|(option, extension)| (option, file(paths, extension))));
        }
        arguments.extend(files.iter().map(|(option, file)| format!("--{option}={}", file.display())));
        let relay =
            json!({"service-model": "relay", "source": {paths.socket(Database::Sb): {"max-backoff": 1000}}});
        fs::write(
            own("json"),
            json!({"remotes": remotes, "databases": {Database::Sb.name(): relay}}).to_string(),
        )?;
        process.start("ovsdb-server", &arguments)?;
    }
    bail!("starting")
}
