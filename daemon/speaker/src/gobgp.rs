//! Runs `gobgpd` as a child, and drives it with the `gobgp` command.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use ipnet::IpNet;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use crate::routes::Routes;

const PATIENCE: Duration = Duration::from_secs(30);
/// Each route takes one run of `gobgp`.
const PARALLEL_COMMANDS: usize = 4;

/// Dropping it kills `gobgpd`. An orderly exit would send a NOTIFICATION, which rules out a graceful restart.
pub(crate) struct Gobgp {
    daemon: Child,
    /// Readable only by its owner, as it holds the password.
    config: NamedTempFile,
    /// Its content.
    loaded: Value,
    target: String,
    announced: Routes,
}

impl Gobgp {
    /// Starts without neighbors; see [`Self::set_neighbors`].
    pub(crate) async fn start(config: &Value) -> Result<Self> {
        let mut alone = config.clone();
        alone["neighbors"] = json!([]);
        let file = NamedTempFile::new().context("cannot write GoBGP's configuration")?;
        serde_json::to_writer(&file, &alone)?;
        let socket = std::env::temp_dir().join("gobgp.sock");
        // It may be left from the previous container.
        let _ = std::fs::remove_file(&socket);
        let target = format!("unix://{}", socket.display());
        let mut command = Command::new("gobgpd");
        command.args(["--config-type=json", "--config-file"]).arg(file.path()).args(["--api-hosts", &target]);
        command.args(["--log-plain", "--pprof-disable", "--metrics-path="]);
        let daemon = command.kill_on_drop(true).spawn().context("cannot start gobgpd")?;
        let mut gobgp = Self { daemon, config: file, loaded: alone, target, announced: Routes::new() };
        // The API answers before the configuration is loaded.
        gobgp.wait_for("global", |global| global["asn"] == config["global"]["config"]["as"]).await?;
        Ok(gobgp)
    }

    /// GoBGP cannot reload its AS number.
    pub(crate) fn can_load(&self, config: &Value) -> bool {
        self.loaded["global"] == config["global"]
    }

    pub(crate) async fn stop(mut self) -> Result<()> {
        self.daemon.kill().await.context("failed to stop gobgpd")
    }

    /// Opens and closes the sessions that differ. A new one starts its deferral timer.
    pub(crate) async fn set_neighbors(&mut self, config: Value) -> Result<()> {
        if self.loaded == config {
            return Ok(());
        }
        std::fs::write(&self.config, config.to_string()).context("cannot write GoBGP's configuration")?;
        let pid = self.daemon.id().context("gobgpd has ended")?;
        kill(Pid::from_raw(pid.try_into()?), Signal::SIGHUP)?;
        let count = |list: &Value| list.as_array().map_or(0, Vec::len);
        self.wait_for("neighbor", |loaded| count(loaded) == count(&config["neighbors"])).await?;
        self.loaded = config;
        Ok(())
    }

    async fn wait_for(&mut self, command: &str, loaded: impl Fn(&Value) -> bool) -> Result<()> {
        let start = Instant::now();
        loop {
            self.check_running()?;
            let answer = self.run(&[command]).await.unwrap_or_default();
            if serde_json::from_slice(&answer).is_ok_and(|answer| loaded(&answer)) {
                return Ok(());
            }
            ensure!(
                start.elapsed() < PATIENCE,
                "gobgpd has not loaded its configuration; see its messages above"
            );
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn check_running(&mut self) -> Result<()> {
        match self.daemon.try_wait()? {
            Some(status) => bail!("gobgpd ended with {status}"),
            None => Ok(()),
        }
    }

    async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = Command::new("gobgp");
        command.args(["--json", "--target", &self.target]).args(arguments).kill_on_drop(true);
        let name = || format!("gobgp {}", arguments.join(" "));
        let output = timeout(PATIENCE, command.output()).await.with_context(name)?.with_context(name)?;
        let said =
            || String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).trim().to_owned();
        ensure!(output.status.success(), "{}: {}", name(), said());
        Ok(output.stdout)
    }

    /// Announces and withdraws the difference. Logs failures, and returns whether there were none.
    pub(crate) async fn announce(&mut self, wanted: &Routes) -> bool {
        let added = wanted.iter().filter(|(prefix, next_hop)| self.announced.get(prefix) != Some(next_hop));
        let removed = self.announced.keys().filter(|prefix| !wanted.contains_key(prefix));
        let changes = added.map(|(prefix, _)| *prefix).chain(removed.copied());
        let results: Vec<_> = futures::stream::iter(changes)
            .map(async |prefix| (prefix, self.change(prefix, wanted.get(&prefix)).await))
            .buffer_unordered(PARALLEL_COMMANDS)
            .collect()
            .await;
        for (prefix, result) in results {
            match (result, wanted.get(&prefix)) {
                (Err(error), _) => tracing::error!("{error:#}"),
                (Ok(()), Some(next_hop)) => drop(self.announced.insert(prefix, *next_hop)),
                (Ok(()), None) => drop(self.announced.remove(&prefix)),
            }
        }
        self.announced == *wanted
    }

    async fn change(&self, prefix: IpNet, route: Option<&Option<IpAddr>>) -> Result<()> {
        let family = if prefix.addr().is_ipv4() { "ipv4" } else { "ipv6" };
        let (prefix, next_hop) = (prefix.to_string(), route.copied().flatten().map(|hop| hop.to_string()));
        let mut arguments = vec!["global", "rib", "-a", family];
        match route {
            Some(_) => arguments.extend(["add", &prefix, "origin", "igp"]),
            None => arguments.extend(["del", &prefix]),
        }
        arguments.extend(next_hop.iter().flat_map(|hop| ["nexthop", hop]));
        self.run(&arguments).await?;
        tracing::info!("{} {prefix}", if route.is_some() { "announced" } else { "withdrew" });
        Ok(())
    }

    pub(crate) fn announced(&self) -> &Routes {
        &self.announced
    }

    /// The `Peer` messages of GoBGP's API.
    pub(crate) async fn sessions(&mut self) -> Result<Vec<Value>> {
        self.check_running()?;
        let peers: Option<_> = serde_json::from_slice(&self.run(&["neighbor"]).await?)
            .context("cannot read GoBGP's neighbors")?;
        Ok(peers.unwrap_or_default())
    }
}
