//! Runs FRR's `bfdd` while the pod has peers.
//!
//! It has a directory of its own and no `zebra`, so that a restart of BGP ends no session.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use host::firewall::Tools;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::{Bfd, Member, RETRY, TICK};
use crate::vty::Vty;

const RUN: &str = "/run/bfdd";
const START: Duration = Duration::from_secs(60);
const ANSWER: Duration = Duration::from_secs(10);

pub(super) async fn supervise(bfd: &Bfd) {
    let mut members = bfd.member.subscribe();
    let has_peers = |member: &Option<Member>| member.as_ref().is_some_and(|it| !it.sessions().is_empty());
    loop {
        let _ = members.wait_for(has_peers).await;
        let result = run(bfd).await;
        bfd.up.send_replace(BTreeSet::new());
        if let Err(error) = result {
            tracing::warn!("restarting bfdd: {error:#}");
            sleep(RETRY).await;
        }
    }
}

/// Returns when BFD is turned off.
async fn run(bfd: &Bfd) -> Result<()> {
    let (_daemon, mut vty) = timeout(START, start()).await.context("bfdd does not start")??;
    let mut applied: Option<Member> = None;
    loop {
        let Some(member) = bfd.member.borrow().clone() else { return Ok(()) };
        if applied.as_ref() != Some(&member) {
            let configured = timeout(ANSWER, vty.configure(&commands(applied.as_ref(), &member))).await;
            configured.context("bfdd does not answer")??;
            applied = Some(member);
        }
        let shown =
            timeout(ANSWER, vty.run("show bfd peers json")).await.context("bfdd does not answer")??;
        let sessions: Vec<Value> =
            serde_json::from_slice(&shown).context("failed to read bfdd's sessions")?;
        let is_up = |session: &&Value| session["status"] == "up";
        let peer = |session: &Value| session["peer"].as_str()?.parse().ok();
        let up: BTreeSet<IpAddr> = sessions.iter().filter(is_up).filter_map(peer).collect();
        if up != *bfd.up.borrow() {
            tracing::info!("BFD sessions are up with {up:?}");
            bfd.up.send_replace(up);
        }
        sleep(TICK).await;
    }
}

async fn start() -> Result<(Child, Vty)> {
    let prepare = format!("rm -rf {RUN}; mkdir -p {RUN} /run/frr; chown frr:frr {RUN}");
    Tools::system().run("sh", &["-ec", &prepare], None).await.context("failed to prepare bfdd's files")?;
    let options = format!(
        "--vty_port=0 --vty_socket={RUN} --pid_file={RUN}/bfdd.pid --socket={RUN}/no-zebra --config_file=/dev/null \
         --log=stdout --log-level=critical"
    );
    let mut command = Command::new("/usr/lib/frr/bfdd");
    command.args(options.split_whitespace()).stdin(Stdio::null()).kill_on_drop(true);
    let mut daemon = command.spawn().context("failed to start bfdd")?;
    loop {
        if let Ok(vty) = Vty::connect(&format!("{RUN}/bfdd.vty")).await {
            return Ok((daemon, vty));
        }
        if let Some(status) = daemon.try_wait()? {
            bail!("bfdd ended with {status}");
        }
        sleep(TICK).await;
    }
}

/// The commands that lead from one configuration to another. Sessions that remain are not interrupted.
fn commands(old: Option<&Member>, new: &Member) -> Vec<String> {
    let name = |(own, peer): &(IpAddr, IpAddr)| format!("peer {peer} local-address {own}");
    let sessions = new.sessions();
    let mut commands = vec!["bfd".to_owned()];
    let earlier = old.map(Member::sessions).unwrap_or_default();
    commands.extend(earlier.difference(&sessions).map(|session| format!("no {}", name(session))));
    for session in &sessions {
        commands.extend([
            name(session),
            format!("receive-interval {}", new.group.min_rx),
            format!("transmit-interval {}", new.group.min_tx),
            format!("detect-multiplier {}", new.group.multiplier),
            "exit".to_owned(),
        ]);
    }
    commands
}
