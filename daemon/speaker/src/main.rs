//! `kube-ovn-speaker`: announces annotated subnets, pods, Services and EIPs through GoBGP. See `docs/tasks/bgp.md`.
//!
//! For an EIP's next hop, a NAT gateway's pod is the one whose IP object has the gateway's `lanIp` in its `subnet`;
//! labels and annotations do not count.
//!
//! Details of the flags:
//!
//! - `--holdtime` is from `3s` to `65535s`.
//! - With `--extended-nexthop` and an IPv4 neighbor, the next hop of IPv6 routes is the node's IPv6 address.
//! - A neighbor that connects after `--graceful-restart-deferral-time` drops the routes it kept, and learns them again.
//! - Of `--allowed-source-addresses`, a session uses the kernel's choice if it is listed, or else the first that the
//!   node has. With none, the speaker exits.
//! - The chart expects the default `--pprof-port`.
//! - Kube-OVN's `--grpc-host`, `--grpc-port` and logging flags only cause a warning.

mod conf;
mod config;
mod flags;
mod gobgp;
mod metrics;
mod peers;
mod routes;
mod sessions;
#[cfg(test)]
mod tests;
mod watch;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use flags::Flags;
use gobgp::Gobgp;
use metrics::Metrics;
use peers::Peers;
use sessions::Sessions;
use watch::Watches;

/// The shortest time between passes, so that changes are handled in batches.
const PAUSE: Duration = Duration::from_secs(1);
/// How often the sessions are read while nothing changes.
const POLL: Duration = Duration::from_secs(4);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (flags, warnings) = Flags::read(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let filter = runtime::logging::Filter::new("warn,kube_ovn_speaker=info");
    runtime::logging::start(runtime::logging::Format::TextWithoutTarget, filter, std::io::stderr)?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let (metrics, sessions) = (Metrics::default(), Sessions::default());
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = metrics.serve(&flags) => result,
        result = sessions.serve() => result,
        result = announce(&flags, &metrics, &sessions) => result,
        _ = terminate.recv() => Ok(()),
    }
}

async fn announce(flags: &Flags, metrics: &Metrics, sessions: &Sessions) -> Result<()> {
    let watches = Watches::start(flags).await?;
    let (mut reported, mut peers, mut running) = (BTreeSet::new(), Peers::default(), None::<Gobgp>);
    loop {
        let mut wanted = routes::wanted(flags, &watches.objects());
        let peerings = peers.update(flags, (&watches.confs(), &watches.labels()), &mut wanted.problems);
        wanted.problems.difference(&reported).for_each(|problem| tracing::warn!("{problem}"));
        reported = wanted.problems;
        let config = config::render(flags, &peerings, config::source_towards)?;
        if let Some(outdated) = running.take_if(|gobgp| !gobgp.can_load(&config)) {
            outdated.stop().await?;
        }
        let gobgp = match &mut running {
            Some(gobgp) => gobgp,
            None => running.insert(Gobgp::start(&config).await?),
        };
        let mut complete = gobgp.announce(&wanted.routes).await;
        // Only now, or a neighbor would drop the routes that it kept through a graceful restart.
        gobgp.set_neighbors(config).await?;
        loop {
            let states = gobgp.sessions().await?;
            metrics.update(&states, gobgp.announced());
            sessions.update(&states);
            sleep(PAUSE).await;
            complete &= timeout(POLL, watches.changed()).await.is_err();
            // No watch reports a change of a mounted Secret.
            complete &=
                peerings == peers.update(flags, (&watches.confs(), &watches.labels()), &mut BTreeSet::new());
            if !complete {
                break;
            }
        }
    }
}
