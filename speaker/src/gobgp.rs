//! Runs `gobgpd` as a child, and drives it with the `gobgp` command.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use ipnet::IpNet;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use crate::routes::Routes;

const PATIENCE: Duration = Duration::from_secs(30);
/// Each route takes one run of `gobgp`.
const PARALLEL_COMMANDS: usize = 4;

/// Dropping it kills `gobgpd`. An orderly exit would send a NOTIFICATION, which rules out a graceful restart.
pub(crate) struct Gobgp {
    daemon: Child,
    target: String,
    announced: Routes,
}

impl Gobgp {
    pub(crate) async fn start(config: &Value) -> Result<Self> {
        // Readable only by its owner, as it holds the password.
        let file = tempfile::NamedTempFile::new().context("cannot write GoBGP's configuration")?;
        serde_json::to_writer(&file, config)?;
        let socket = std::env::temp_dir().join("gobgp.sock");
        // It may be left from the previous container.
        let _ = std::fs::remove_file(&socket);
        let target = format!("unix://{}", socket.display());
        let mut command = Command::new("gobgpd");
        command.args(["--config-type=json", "--config-file"]).arg(file.path()).args(["--api-hosts", &target]);
        command.args(["--graceful-restart", "--log-plain", "--pprof-disable", "--metrics-path="]);
        let daemon = command.kill_on_drop(true).spawn().context("cannot start gobgpd")?;
        let mut gobgp = Self { daemon, target, announced: Routes::new() };
        // The API answers before the configuration is loaded.
        let (start, neighbors) = (Instant::now(), config["neighbors"].as_array().map_or(0, Vec::len));
        loop {
            gobgp.check_running()?;
            if socket.exists() && gobgp.sessions().await.is_ok_and(|sessions| sessions.len() == neighbors) {
                return Ok(gobgp);
            }
            ensure!(
                start.elapsed() < PATIENCE,
                "gobgpd has not loaded its neighbors; see its messages above"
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

    pub(crate) async fn enable(&self, neighbors: BTreeSet<IpAddr>) -> Result<()> {
        for neighbor in neighbors {
            self.run(&["neighbor", &neighbor.to_string(), "enable"]).await?;
        }
        Ok(())
    }

    /// The `Peer` messages of GoBGP's API.
    pub(crate) async fn sessions(&mut self) -> Result<Vec<Value>> {
        self.check_running()?;
        serde_json::from_slice(&self.run(&["neighbor"]).await?).context("cannot read GoBGP's neighbors")
    }
}
