//! Handles the packets for Weir's LoadBalancer addresses that the Service proxy has left untranslated.
//!
//! A node that announces an address answers pings and refuses other ports. It would otherwise forward such packets, and
//! with BGP the router would send them back. Any other node leads its pods to a Service with
//! `externalTrafficPolicy: Local`, since kube-proxy does that only for pods in its `clusterCIDR`.
//!
//! kube-proxy also admits every client of a family in which a Service has none of its `loadBalancerSourceRanges`. All
//! nodes close those addresses, whichever program has assigned them.
//!
//! The rules are in the nftables table `inet weir-load-balancers`.

mod rules;

use std::sync::Arc;
use std::time::Duration;

use self::rules::Rules;
pub(crate) use self::rules::TABLE;
use crate::host::netlink::Netfilter;
use crate::host::nft::{KeptTable, Wanted};
use crate::kube::load_balancers::Layer2Address;
use crate::kube::services::ProxyWatches;
use crate::kube::{Reflector, Subscriptions};
use crate::node::context::NodeContext;
use crate::node::tables::{Driver, Report, Upkeep};

const UPKEEP: Upkeep = Upkeep {
    check: Duration::from_secs(30),
    gather: Duration::from_millis(500),
    obeys_pause: true,
    report: Report::Event("ServiceProxyFailed"),
    failure: "failed to write the rules for LoadBalancer addresses",
};

pub(crate) async fn run(context: NodeContext, vips: Arc<Reflector<Layer2Address>>, proxy: Arc<ProxyWatches>) {
    let nodes = &context.cluster.nodes;
    let changes =
        Subscriptions::default().and(vips.subscribe()).and(proxy.services.subscribe()).and(nodes.subscribe());
    let mut driver = Driver::start(&context, UPKEEP, changes).await;
    let mut table = KeptTable::new(TABLE);
    let mut written: Option<Rules> = None;
    let mut is_check = false;

    loop {
        // Most changes leave the rules as they are, and comparing the table may start a process.
        let wanted =
            read(&context, &vips, &proxy).filter(|wanted| is_check || written.as_ref() != Some(wanted));
        let outcome = match wanted {
            Some(wanted) => write(&mut table, written.take(), &wanted).await.map(|()| written = Some(wanted)),
            None => Ok(()),
        };
        is_check = driver.next(outcome.map(|()| !written.as_ref().is_some_and(Rules::is_empty))).await;
    }
}

/// `None` until all objects are listed.
fn read(context: &NodeContext, vips: &Reflector<Layer2Address>, proxy: &ProxyWatches) -> Option<Rules> {
    let vips = vips.get();
    let services = proxy.services.get();
    let nodes = context.cluster.nodes.get();
    if !(vips.synced && services.synced && nodes.synced) {
        return None;
    }

    let announced = vips.objects.values().map(|vip| &vip.announced);
    let services = services.objects.values().map(|service| &**service);
    Some(Rules::new(&context.node, announced, services, &nodes.objects))
}

async fn write(table: &mut KeptTable, before: Option<Rules>, rules: &Rules) -> anyhow::Result<()> {
    table.keep(if rules.is_empty() { Wanted::Absent } else { Wanted::Present(rules.script()) }).await?;

    // A UDP flow would stay with its node for as long as the client sends.
    let moved = before.map(|before| before.udp_detours_without(rules)).unwrap_or_default();
    if !moved.is_empty() {
        tokio::task::spawn_blocking(move || {
            Netfilter::open()?.delete_flows(|flow| moved.iter().any(|detour| detour.carries(flow)))
        })
        .await??;
    }
    Ok(())
}
