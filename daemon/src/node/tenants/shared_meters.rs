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
use crate::ovs::meters::{Drops, FIRST_OWN, MeteredFlow, Meters};
use crate::ovs::ofctl::ofctl;

const POLL: Duration = Duration::from_millis(500);

pub(crate) async fn run(cluster: Arc<Cluster>, folder: PathBuf) {
    let mut subnets = cluster.subnets.subscribe();
    let lines = LogDedup::default();
    let mut drops = Drops::default();
    while subnets.wait_for(|all| all.objects.len() >= SUBNETS_WITH_SHARED_METERS / 2).await.is_ok() {
        let failure = check(&folder, &mut drops).await.err().map(|error| format!("{error:#}"));
        for error in lines.news("meters", failure) {
            tracing::warn!(error, "failed to separate the tenants that share a meter; retrying");
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn check(folder: &Path, drops: &mut Drops) -> Result<()> {
    let mut dropping = drops.news(folder).await?;
    if dropping.is_empty() {
        return Ok(());
    }

    let meters = Meters::read(folder).await?;
    dropping.retain(|meter| {
        let marked_burst = meters.rates.get(meter).map(|rate| rate + u64::from(SHARED_METER_MARK));
        marked_burst.is_some_and(|burst| meters.bursts.get(meter) == Some(&burst))
    });
    if dropping.is_empty() {
        return Ok(());
    }
    separate(folder, &dropping, &meters).await
}

/// Moves all flows off the `shared` meters. Copies that have lost their flows are used again.
async fn separate(folder: &Path, shared: &BTreeSet<u32>, meters: &Meters) -> Result<()> {
    let dump = ofctl(folder, "dump-flows", "out_port=controller", None).await?;
    let flows = Vec::from_iter(dump.lines().filter_map(MeteredFlow::parse));
    let used = BTreeSet::from_iter(flows.iter().map(|flow| flow.meter));
    let mut unused = (FIRST_OWN..).filter(|meter| !used.contains(meter));

    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for flow in flows.iter().filter(|flow| shared.contains(&flow.meter)) {
        groups.entry((flow.meter, flow.datapath)).or_default().push(flow);
    }

    let mut changes = String::new();
    for ((meter, _), flows) in &groups {
        let copy = unused.next().context("no meter ID is left")?;
        meters.set(folder, copy, meters.rates[meter]).await?;
        let (old, new) = (format!("meter_id={meter}"), format!("meter_id={copy}"));
        changes.extend(flows.iter().map(|flow| flow.replacing(&old, &new)));
    }
    ofctl(folder, "add-flows", "-", Some(&changes)).await?;
    tracing::info!(copies = groups.len(), "a shared meter dropped packets, so each of its users got a copy");
    Ok(())
}
