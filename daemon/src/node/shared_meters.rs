//! Keeps tenants that share a meter from harming each other.
//!
//! When a shared meter drops packets, each logical switch and router that uses it on this node gets a copy. ovn-controller
//! does not notice. If it installs such a flow again, the shared meter applies until it next drops a packet.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use crds::scale::{SHARED_METER_MARK, SUBNETS_WITH_SHARED_METERS};

use crate::base::log_dedup::LogDedup;
use crate::kube::Cluster;
use crate::ovs::ofctl::ofctl;

const POLL: Duration = Duration::from_millis(500);
/// ovn-controller numbers its meters from 1.
const FIRST_COPY: u32 = 30_000;

/// A number for each meter.
type ByMeter = BTreeMap<u32, u64>;

pub(crate) async fn run(cluster: Arc<Cluster>, folder: PathBuf) {
    let mut subnets = cluster.subnets.subscribe();
    let lines = LogDedup::default();
    let mut dropped = ByMeter::new();
    while subnets.wait_for(|all| all.objects.len() >= SUBNETS_WITH_SHARED_METERS / 2).await.is_ok() {
        let failure = check(&folder, &mut dropped).await.err().map(|error| format!("{error:#}"));
        for error in lines.news("meters", failure) {
            tracing::warn!(error, "failed to separate the tenants that share a meter; retrying");
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn check(folder: &Path, dropped: &mut ByMeter) -> Result<()> {
    let now = of_bands(&ofctl(folder, "meter-stats", "meter=all", None).await?, "meter:", "0: packet_count:");
    let before = std::mem::replace(dropped, now);
    let dropping =
        dropped.range(..FIRST_COPY).filter(|(meter, count)| **count > 0 && before.get(meter) != Some(count));
    let dropping = BTreeSet::from_iter(dropping.map(|(meter, _)| *meter));
    if dropping.is_empty() {
        return Ok(());
    }
    let meters = ofctl(folder, "dump-meters", "meter=all", None).await?;
    let bursts = of_bands(&meters, "meter=", "burst_size=");
    let mut rates = of_bands(&meters, "meter=", "rate=");
    rates.retain(|meter, rate| {
        dropping.contains(meter) && bursts.get(meter) == Some(&(*rate + u64::from(SHARED_METER_MARK)))
    });
    if rates.is_empty() {
        return Ok(());
    }
    separate(folder, &rates, &bursts.into_keys().collect()).await
}

/// Moves all flows off the meters in `rates`. Copies that have lost their flows are used again.
async fn separate(folder: &Path, rates: &ByMeter, existing: &BTreeSet<u32>) -> Result<()> {
    let dump = ofctl(folder, "dump-flows", "out_port=controller", None).await?;
    let flows = Vec::from_iter(dump.lines().filter_map(MeteredFlow::parse));
    let used = BTreeSet::from_iter(flows.iter().map(|flow| flow.meter));
    let mut unused = (FIRST_COPY..).filter(|meter| !used.contains(meter));
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for flow in flows.iter().filter(|flow| rates.contains_key(&flow.meter)) {
        groups.entry((flow.meter, flow.datapath)).or_default().push(flow);
    }
    let mut changes = String::new();
    for ((meter, _), flows) in &groups {
        let copy = unused.next().context("no meter ID is left")?;
        let rate = rates[meter];
        let command = if existing.contains(&copy) { "mod-meter" } else { "add-meter" };
        let settings =
            format!("meter={copy},pktps,burst,stats,bands=type=drop,rate={rate},burst_size={rate}");
        ofctl(folder, command, &settings, None).await?;
        changes.extend(flows.iter().map(|flow| flow.with_meter(copy)));
    }
    ofctl(folder, "add-flows", "-", Some(&changes)).await?;
    tracing::info!(copies = groups.len(), "a shared meter dropped packets, so each of its users got a copy");
    Ok(())
}

/// The letters and digits after the first `label`.
fn after<'a>(text: &'a str, label: &str) -> Option<&'a str> {
    text.split_once(label)?.1.split(|c: char| !c.is_ascii_alphanumeric()).next()
}

/// Reads a number of each meter's only band from the output of `ovs-ofctl`.
fn of_bands(dump: &str, meter_label: &str, label: &str) -> ByMeter {
    let read = |entry| Some((after(entry, "")?.parse().ok()?, after(entry, label)?.parse().ok()?));
    dump.split(meter_label).filter_map(read).collect()
}

struct MeteredFlow<'a> {
    line: &'a str,
    cookie: &'a str,
    datapath: &'a str,
    meter: u32,
}

impl<'a> MeteredFlow<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let meter = after(line, "meter_id=")?.parse().ok()?;
        Some(Self { line, cookie: after(line, "cookie=")?, datapath: after(line, "metadata=")?, meter })
    }

    /// The command that changes its meter. It matches the cookie, and so leaves alone a flow that was replaced meanwhile.
    fn with_meter(&self, copy: u32) -> String {
        let Self { line, cookie, meter, .. } = self;
        let line = line.replace(&format!("cookie={cookie}"), &format!("cookie={cookie}/-1"));
        format!("modify_strict {}\n", line.replace(&format!("meter_id={meter}"), &format!("meter_id={copy}")))
    }
}
