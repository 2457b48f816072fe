//! Runs FRR while the gateway has neighbors, and reloads it when its configuration changes.
//!
//! This runs beside the agent's loop, so a slow or failing FRR delays no NAT rule and no probe.

mod render;
mod sessions;

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use crds::bgp::{Peering, Routing, Session};
use host::firewall::Tools;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::render::Own;
use crate::interfaces::Interfaces;

const CONFIGURATION: &str = "/etc/frr/frr.conf";
const RUN: &str = "/run/frr";
/// A `zebra` that is killed leaves its routes, so that packets follow them during a restart.
/// Those with a next-hop object go only with that.
const FLUSH: &str = "ip nexthop flush protocol 11; ip route flush proto bgp && ip -6 route flush proto bgp";
const CHECK: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(3);
const START: Duration = Duration::from_secs(120);

#[derive(Clone, PartialEq)]
struct Wanted {
    peering: Peering,
    text: String,
}

#[derive(Default)]
pub(crate) struct Frr {
    wanted: watch::Sender<Option<Wanted>>,
    /// Why FRR lacks that configuration.
    problem: watch::Sender<Option<String>>,
    /// The sessions that may not start, because their password is missing or invalid.
    blocked: watch::Sender<Vec<Session>>,
}

impl Frr {
    pub(crate) fn configure(
        &self,
        routing: Option<&Routing>,
        interfaces: &Interfaces,
        active: bool,
        password: &Path,
    ) {
        let own = Own {
            sources: [true, false].into_iter().filter_map(|ipv4| interfaces.source(ipv4)).collect(),
            internal: interfaces.internal_addresses.iter().map(|net| net.addr()).collect(),
            active,
        };
        let mut blocked = Vec::new();
        let wanted = routing.and_then(|routing| {
            let mut peering = routing.peering.clone()?;
            if let Err(problem) = peering.set_secret_value(|_| std::fs::read_to_string(password).ok()) {
                blocked.extend(peering.neighbors.iter().map(|peer| Session::new(peer.to_string(), &problem)));
                return None;
            }
            Some(Wanted { text: render::configuration(routing, &peering, &own), peering })
        });
        self.blocked.send_replace(blocked);
        self.wanted.send_if_modified(|old| std::mem::replace(old, wanted.clone()) != wanted);
    }

    pub(crate) async fn run(&self) -> Result<()> {
        tokio::select! {
            () = self.supervise() => Ok(()),
            result = sessions::serve(self) => result,
        }
    }

    /// Makes the neighbors drop the routes, even with graceful restart.
    pub(crate) async fn close_sessions(&self) {
        if self.wanted.borrow().is_some() {
            shut_down().await;
        }
    }

    /// A failure restarts the daemons. That also applies what FRR cannot reload, such as another AS number.
    async fn supervise(&self) {
        let mut changes = self.wanted.subscribe();
        loop {
            let _ = changes.wait_for(Option::is_some).await;
            let mut daemons = Vec::new();
            let result = self.keep(&mut daemons, &mut changes).await;
            if result.is_ok() {
                shut_down().await;
            }
            for (_, mut daemon) in daemons {
                let _ = daemon.kill().await;
            }
            if let Err(error) = result {
                tracing::warn!("restarting FRR: {error:#}");
                self.problem.send_replace(Some(format!("{error:#}")));
                sleep(RETRY).await;
            } else if let Err(error) = Tools::system().run("sh", &["-c", FLUSH], None).await {
                tracing::warn!("failed to remove the learned routes: {error:#}");
            }
        }
    }

    /// Returns once there are no neighbors.
    async fn keep(
        &self,
        daemons: &mut Vec<(&'static str, Child)>,
        changes: &mut watch::Receiver<Option<Wanted>>,
    ) -> Result<()> {
        let graceful = changes.borrow().as_ref().is_some_and(|wanted| wanted.peering.graceful_restart);
        timeout(START, start(daemons, graceful)).await.context("FRR does not start")??;
        let mut applied = String::new();
        loop {
            let Some(Wanted { text, .. }) = changes.borrow_and_update().clone() else { return Ok(()) };
            check_running(daemons)?;
            if text != applied {
                reload(&text).await?;
                tracing::info!("configured FRR");
                applied = text;
                self.problem.send_replace(None);
            }
            let _ = timeout(CHECK, changes.changed()).await;
        }
    }
}

async fn start(daemons: &mut Vec<(&'static str, Child)>, graceful: bool) -> Result<()> {
    let prepare = format!("rm -rf {RUN}; mkdir {RUN}; chown frr:frr {RUN}; : >{CONFIGURATION}");
    Tools::system().run("sh", &["-ec", &prepare], None).await.context("failed to prepare FRR's files")?;
    for (name, launcher, options) in [
        ("mgmtd", "", "--log-level=critical"),
        (
            "zebra",
            "",
            if graceful { "--log-level=critical --graceful_restart=120" } else { "--log-level=critical" },
        ),
        // It reads what neighbors send, so it has no privileges. Nor does it listen, since the VPC could connect.
        (
            "bgpd",
            "setpriv --reuid=frr --regid=frr --init-groups",
            "--log-level=informational --skip_runas --bgp_port=0",
        ),
    ] {
        let line = format!("{launcher} /usr/lib/frr/{name} --vty_port=0 --log=stdout {options}");
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().unwrap_or_default());
        let daemon = command.args(words).stdin(Stdio::null()).kill_on_drop(true).spawn();
        daemons.push((name, daemon.with_context(|| format!("failed to start {name}"))?));
        while sessions::ask(name, "show version").await.is_err() {
            check_running(daemons)?;
            sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

fn check_running(daemons: &mut [(&str, Child)]) -> Result<()> {
    for (name, daemon) in daemons {
        if let Some(status) = daemon.try_wait()? {
            bail!("{name} ended with {status}");
        }
    }
    Ok(())
}

async fn reload(text: &str) -> Result<()> {
    std::fs::write(CONFIGURATION, text).with_context(|| format!("failed to write {CONFIGURATION}"))?;
    let mut command = Command::new("/usr/lib/frr/frr-reload.py");
    command.args(["--reload", "--stdout", "--log-level=warning", CONFIGURATION]).kill_on_drop(true);
    let output = timeout(START, command.output()).await.context("frr-reload.py hangs")??;
    if !output.status.success() {
        let lines = String::from_utf8_lossy(&output.stderr).into_owned();
        lines.lines().filter(|line| !line.contains("password")).for_each(|line| tracing::warn!("{line}"));
        bail!("FRR refused its configuration; see the pod's log");
    }
    Ok(())
}

async fn shut_down() {
    let commands = ["-c", "configure", "-c", "router bgp", "-c", "bgp shutdown"];
    let _ = timeout(Duration::from_secs(2), Tools::system().run("vtysh", &commands, None)).await;
}
