//! The loop: reads the configuration and reconciles, when the file changes and once a second.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use crds::bgp;
use crds::gateway::CONFIG_KEY;
use host::firewall::NftTable;
use host::netlink::{Netfilter, Netlink};
use host::sys::{FolderWatch, PacketSocket};
use tokio::time::{Instant, sleep_until};

use crate::bfd::{Bfd, PeerState};
use crate::files::{self, Files, Settings};
use crate::flows::Mappings;
use crate::frr::Frr;
use crate::interfaces::Interfaces;
use crate::table;
use crate::{readiness, routes, ruleset, tunnel};

const INTERVAL: Duration = Duration::from_secs(1);
/// An address is announced in this many passes, because a frame can be lost.
const ANNOUNCEMENTS: u8 = 3;

pub(crate) async fn run(directory: &Path, frr: &Frr, bfd: &Bfd) -> Result<()> {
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
    let mut verdicts = bfd.verdicts();
    let mut reported = None;
    loop {
        let loaded = agent.load(directory).await;
        let applied = agent.reconcile(frr, bfd, directory).await;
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
                _ = verdicts.changed() => {
                    // Another replica may have announced the EIPs meanwhile.
                    agent.announcements = None;
                    break;
                }
                () = sleep_until(next) => break,
                probe = probes.accept() => readiness::answer(probe?.0, problem.as_deref()).await,
            }
        }
    }
}

/// The last valid configuration.
struct Accepted {
    files: Files,
    settings: Settings,
    /// The tunnel endpoints that the table admits.
    endpoints: BTreeSet<IpAddr>,
    table: NftTable,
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
    async fn load(&mut self, directory: &Path) -> Result<()> {
        let files = Files::read(directory)?;
        if self.accepted.as_ref().is_none_or(|accepted| accepted.files != files) {
            let settings = files.parse()?;
            let endpoints = self.accepted.as_ref().map(|it| it.endpoints.clone()).unwrap_or_default();
            let table = table::prepare(ruleset::render(&settings, &endpoints)).await;
            let table = table.with_context(|| files::unusable(directory, CONFIG_KEY))?;
            self.accepted = Some(Accepted { files, settings, endpoints, table });
        }
        Ok(())
    }

    async fn reconcile(&mut self, frr: &Frr, bfd: &Bfd, directory: &Path) -> Result<()> {
        let Some(Accepted { settings, endpoints, table, .. }) = &mut self.accepted else {
            return Ok(());
        };
        let config = &settings.config;
        let routing = settings.routing.as_ref();
        let mut interfaces = Interfaces::read(&self.netlink, settings.networks.len()).await?;
        interfaces.check(config)?;
        bfd.configure(settings.bfd.as_ref(), config, &interfaces);
        let active_peer = config.active.filter(|ip| !interfaces.is_internal(*ip)).map(|ip| bfd.state_of(ip));
        // EIPs outlive the container, and may be from a takeover. They stay until the active replica answers.
        let is_holding = active_peer == Some(PeerState::Unknown) && interfaces.has_eips();
        let is_active = is_holding || active_peer.is_none_or(|state| state == PeerState::TakenOver);

        // The filter comes before forwarding is enabled, and a mapping before its EIP answers.
        self.stale_flows |= table.reconcile(&self.netfilter).await?;
        let mut added = Vec::new();
        let addressed = interfaces.reconcile(&self.netlink, settings, is_active, &mut added).await;
        let routed = routes::reconcile(&self.netlink, settings, &interfaces).await;
        let current =
            tunnel::reconcile(&self.netlink, routing.and_then(|it| it.evpn.as_ref()), &interfaces).await?;
        if current != *endpoints {
            *table = table::prepare(ruleset::render(settings, &current)).await?;
            table.reconcile(&self.netfilter).await?;
            *endpoints = current;
        }
        frr.configure(routing, &interfaces, is_active, &directory.join(bgp::PASSWORD_FILE));

        if self.announcements.is_none() {
            added.extend(interfaces.local());
        }
        let pending = self.announcements.get_or_insert_default();
        pending.extend(added.into_iter().map(|address| (address, ANNOUNCEMENTS)));
        // The active replica may have the EIPs too. The next verdict starts the announcements again.
        if !is_holding {
            interfaces.announce(&self.frames, |address| pending.contains_key(&address));
        }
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
