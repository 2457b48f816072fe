//! Serves the southbound database to nodes that have their own certificates, under OVN's RBAC.
//!
//! An `ovsdb-server` trusts the same CAs on all its ports, and its Raft port has no RBAC. So the nodes connect to a
//! relay, the only server that trusts their CA.

mod authority;
mod bfd;

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use kube::{Api, Client};
use ovsdb::unixctl::Daemon;
use serde_json::json;
use tokio::time::{sleep, timeout};

use self::authority::Authority;
use crate::probe::Readiness;
use crate::process::{Process, REFRESH, TICK, repeat};
use crate::settings::{Database, LOGGING, Paths, Settings};
use crate::signer::Signer;

pub(crate) const NAME: &str = "relay";
const PORT: u16 = 6649;

/// A runtime file of the relay. Its certificates outlive the container, so that it restarts without the API.
pub(crate) fn file(paths: &Paths, extension: &str) -> PathBuf {
    paths.run.join(format!("ovnsb_relay.{extension}"))
}

/// Runs the relay and the signer, if node certificates are on. Dropping this kills the relay, which stores nothing.
pub(crate) async fn run(paths: &Paths, settings: &Settings, client: Option<Client>) {
    let mut readiness = Readiness::new(paths, NAME);
    let Some(client) = &client.filter(|_| settings.node_certificates) else { return readiness.set(&Ok(())) };
    let relay = async {
        let (mut process, mut basis) = (Process::default(), Basis::default());
        loop {
            readiness.set(&tick(paths, settings, &mut process, &mut basis).await);
            sleep(TICK).await;
        }
    };
    let signer = Signer { name: crds::keys::CHASSIS_SIGNER, client, namespace: &settings.namespace, paths };
    let secrets = Api::namespaced(client.clone(), &settings.namespace);
    let refresh = async || install(paths, &timeout(REFRESH, Authority::load(&secrets)).await??);
    let issue = async |chassis: &str, key: &_, _| Authority::load(&secrets).await?.for_node(chassis, key);
    tokio::join!(
        relay,
        repeat("load the node CA", refresh),
        repeat("assign BFD sessions to their nodes", async || bfd::assign(paths).await),
        repeat("sign node certificates", async || signer.run(&issue).await)
    );
}

fn install(paths: &Paths, authority: &Authority) -> Result<()> {
    if fs::read_to_string(file(paths, "ca")).is_ok_and(|installed| installed == authority.certificate) {
        return Ok(());
    }
    for (extension, text) in [("pem", &authority.for_relay()?), ("ca", &authority.certificate)] {
        let mut draft = tempfile::NamedTempFile::new_in(&paths.run)?;
        draft.write_all(text.as_bytes())?;
        draft.persist(file(paths, extension))?;
    }
    Ok(())
}

/// What the relay is restarted for when it changes.
#[derive(Default, PartialEq)]
struct Basis {
    /// Connections under a replaced CA must end.
    authority: Vec<u8>,
    /// A restarted source may be a rebuilt cluster, whose lower Raft index the relay would refuse forever.
    source_pid: Vec<u8>,
}

/// An error is the reason why the relay is not ready.
async fn tick(paths: &Paths, settings: &Settings, process: &mut Process, basis: &mut Basis) -> Result<()> {
    let authority =
        fs::read(file(paths, "ca")).ok().context("waiting for the node CA; see this pod's log")?;
    let source_pid = fs::read(paths.runtime(Database::Sb, "pid")).unwrap_or_default();
    if std::mem::replace(basis, Basis { authority, source_pid }) != *basis {
        process.stop(None).await;
    }
    if process.is_running(NAME) {
        return Ok(Daemon::at(file(paths, "ctl")).version().await.map(drop)?);
    }
    // It backs off for seconds if its source is not there yet.
    if process.may_start() && Daemon::at(paths.runtime(Database::Sb, "ctl")).version().await.is_ok() {
        let mut remotes = settings.listeners(PORT);
        remotes.values_mut().for_each(|options| options["role"] = "ovn-controller".into());
        let relay =
            json!({"service-model": "relay", "source": {paths.socket(Database::Sb): {"max-backoff": 1000}}});
        fs::write(
            file(paths, "json"),
            json!({"remotes": remotes, "databases": {Database::Sb.name(): relay}}).to_string(),
        )?;
        let files = [
            ("config-file", "json"),
            ("unixctl", "ctl"),
            ("pidfile", "pid"),
            ("private-key", "pem"),
            ("certificate", "pem"),
            ("ca-cert", "ca"),
        ];
        let options =
            files.map(|(option, extension)| format!("--{option}={}", file(paths, extension).display()));
        process.start("ovsdb-server", &[&LOGGING.map(String::from)[..], &options].concat())?;
    }
    bail!("starting")
}
