//! Handles the packets for Weir's LoadBalancer addresses that the Service proxy has left untranslated.
//!
//! A node that announces an address answers pings and refuses other ports. It would otherwise forward such packets, and
//! with BGP the router would send them back. Any other node leads its pods to a Service with
//! `externalTrafficPolicy: Local`, since kube-proxy does that only for pods in its `clusterCIDR`.
//!
//! Announcing nodes answer pings for the address, and refuse ports that no Service has. The rules are in the nftables
//! table `inet weir-load-balancers`.

mod rules;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use self::rules::{Rules, TABLE};
use super::context::NodeContext;
use crate::host::firewall::Result;
use crate::host::netlink::Netfilter;
use crate::host::nft::{self, KeptTable};
use crate::kube::load_balancers::Layer2Address;
use crate::kube::services::ProxyWatches;
use crate::kube::{Reflector, Subscriptions};

/// How often the table is restored if it differs.
const CHECK: Duration = Duration::from_secs(30);
/// Changes gather for this long.
const GATHER: Duration = Duration::from_millis(500);

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}

pub(crate) async fn run(context: NodeContext, vips: Arc<Reflector<Layer2Address>>, proxy: Arc<ProxyWatches>) {
    let nodes = &context.cluster.nodes;
    let mut changes =
        Subscriptions::default().and(vips.subscribe()).and(proxy.services.subscribe()).and(nodes.subscribe());
    let mut table = KeptTable::default();
    let mut written: Option<Rules> = None;
    let mut is_check_due = false;

    loop {
        super::pause::wait().await;
        changes.mark_unchanged();

        let wanted = read(&context, &vips, &proxy);
        if let Some(wanted) = wanted.filter(|wanted| is_check_due || written.as_ref() != Some(wanted)) {
            match write(&mut table, written.take(), &wanted).await {
                Ok(()) => written = Some(wanted),
                Err(error) => context.warn(
                    "ServiceProxyFailed",
                    format!("failed to write the rules for LoadBalancer addresses: {error}"),
                ),
            }
        }

        is_check_due = tokio::select! {
            _ = changes.changed() => false,
            () = sleep(CHECK), if !written.as_ref().is_some_and(Rules::is_empty) => true,
        };
        sleep(GATHER).await;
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
    if rules.is_empty() {
        remove().await?;
    } else {
        table.ensure(TABLE, &rules.script()).await?;
    }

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
