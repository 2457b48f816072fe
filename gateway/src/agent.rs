//! The loop: reads the configuration and reconciles, when the file changes and once a second.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use crds::gateway::{CONFIG_KEY, Config};
use host::netlink::{Netfilter, Netlink};
use host::sys::{FolderWatch, PacketSocket};
use tokio::time::{Instant, sleep_until};

use crate::flows::Mappings;
use crate::interfaces::Interfaces;
use crate::table::Table;
use crate::{config, readiness, routes};

const INTERVAL: Duration = Duration::from_secs(1);
/// An address is announced in this many passes, because a frame can be lost.
const ANNOUNCEMENTS: u8 = 3;

pub(crate) async fn run(directory: &Path) -> Result<()> {
    let probes = readiness::listen()?;
    let watch = FolderWatch::new(directory)
        .inspect_err(|error| tracing::warn!("cannot watch {}, so it is polled: {error}", directory.display()))
        .ok();
    let changed = async || match &watch {
        Some(watch) if watch.changed().await.is_ok() => watch.drain(),
        _ => std::future::pending().await,
    };
    let mut agent = Agent {
        netlink: Netlink::open()?,
        netfilter: Netfilter::open()?,
        frames: PacketSocket::open().context("cannot open a packet socket")?,
        accepted: None,
        stale_flows: true,
        announcements: None,
    };
    let file = directory.join(CONFIG_KEY);
    let mut reported = None;
    loop {
        let loaded = agent.load(&file).await.with_context(|| format!("cannot use {}", file.display()));
        let applied = agent.reconcile().await;
        let problem = loaded.and(applied).err().map(|error| format!("{error:#}"));
        if reported.as_ref() != Some(&problem) {
            match &problem {
                Some(problem) => tracing::error!("{problem}"),
                None => tracing::info!("the configuration is applied"),
            }
            reported = Some(problem.clone());
        }
        // Probes are answered between passes, so a change in progress does not make the pod unready.
        let next = Instant::now() + INTERVAL;
        loop {
            tokio::select! {
                biased;
                () = changed() => break,
                () = sleep_until(next) => break,
                probe = probes.accept() => readiness::answer(probe?.0, problem.as_deref()).await,
            }
        }
    }
}

/// The last valid configuration.
struct Accepted {
    json: Vec<u8>,
    config: Config,
    table: Table,
}

struct Agent {
    netlink: Netlink,
    netfilter: Netfilter,
    frames: PacketSocket,
    accepted: Option<Accepted>,
    /// Whether conntrack may hold entries of earlier rules.
    stale_flows: bool,
    /// How often each address is still to be announced; `None` before the first time.
    announcements: Option<HashMap<IpAddr, u8>>,
}

impl Agent {
    async fn load(&mut self, file: &Path) -> Result<()> {
        let json = std::fs::read(file)?;
        if self.accepted.as_ref().is_none_or(|accepted| accepted.json != json) {
            let config = config::parse(&json)?;
            self.accepted = Some(Accepted { json, table: Table::prepare(&config).await?, config });
        }
        Ok(())
    }

    async fn reconcile(&mut self) -> Result<()> {
        let Some(Accepted { config, table, .. }) = &mut self.accepted else { return Ok(()) };
        let mut interfaces = Interfaces::read(&self.netlink).await?;
        interfaces.check(config)?;
        // The filter comes before forwarding is enabled, and a mapping before its EIP answers.
        self.stale_flows |= table.reconcile(&self.netfilter).await?;
        let mut added = Vec::new();
        let addressed = interfaces.reconcile(&self.netlink, config, &mut added).await;
        let routed = routes::reconcile(&self.netlink, config, &interfaces).await;

        if self.announcements.is_none() {
            added.extend(interfaces.local());
        }
        let pending = self.announcements.get_or_insert_default();
        pending.extend(added.into_iter().map(|address| (address, ANNOUNCEMENTS)));
        interfaces.announce(&self.frames, |address| pending.contains_key(&address));
        pending.values_mut().for_each(|left| *left -= 1);
        pending.retain(|_, left| *left > 0);

        if self.stale_flows {
            let mappings = Mappings::new(config, interfaces.local());
            let deleted = self.netfilter.delete_flows(|flow| mappings.is_stale(flow))?;
            if deleted > 0 {
                tracing::info!("deleted {deleted} conntrack entries of earlier mappings");
            }
            self.stale_flows = false;
        }
        addressed.and(routed)
    }
}
