//! Translates the traffic of the EgressIPs that this node has, or stands by for. `layer2` announces their addresses.

mod rules;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::sleep;

pub(super) use self::rules::FIRST_ZONE;
use self::rules::{Addresses, HOP_TABLE, TABLE};
use super::context::NodeContext;
use crate::base::log_dedup::LogDedup;
use crate::host::nft::{self, KeptTable};
use crate::kube::Reflector;
use crate::kube::load_balancers::Layer2Address;
use crate::ovs::OVN0;

/// How often the tables are restored if they differ.
const CHECK: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Tables {
    translations: KeptTable,
    hops: KeptTable,
    /// The index of the `ovn0` that `hops` is attached to.
    link: u32,
}

impl Tables {
    async fn ensure(&mut self, context: &NodeContext, addresses: &Addresses) -> Result<()> {
        self.translations.ensure(TABLE, &rules::script(addresses)).await?;

        // The kernel drops a chain together with its device, without a new generation of the ruleset.
        let link = context.host.netlink.link(OVN0).await?.context("ovn0 does not exist")?;
        if std::mem::replace(&mut self.link, link.index) != link.index {
            self.hops = KeptTable::default();
        }
        self.hops.ensure_in("netdev", HOP_TABLE, &rules::hop_script()).await.map(drop)
    }
}

pub(crate) async fn run(context: NodeContext, vips: Arc<Reflector<Layer2Address>>) {
    let mut changes = vips.subscribe();
    let mut tables = Tables::default();
    let lines = LogDedup::default();
    // An earlier process may have left the tables.
    let mut may_exist = true;

    while changes.wait_for(|vips| vips.synced).await.is_ok() {
        super::pause::wait().await;
        let addresses = of_node(&context.node, &vips);

        let outcome = if !addresses.is_empty() {
            tables.ensure(&context, &addresses).await
        } else if may_exist {
            remove().await.map(drop)
        } else {
            Ok(())
        };
        may_exist = !addresses.is_empty() || outcome.is_err();
        for error in lines.news("tables", outcome.err().map(|error| format!("{error:#}"))) {
            context.warn("EgressIPFailed", format!("failed to write the rules for EgressIPs: {error}"));
        }

        tokio::select! {
            _ = changes.changed() => {}
            () = sleep(CHECK), if may_exist => {}
        }
    }
}

fn of_node(node: &str, vips: &Reflector<Layer2Address>) -> Addresses {
    let all = vips.get();
    let own = all.objects.values().filter(|vip| vip.nodes.iter().any(|name| name == node));
    own.filter_map(|vip| Some((*vip.ips.first()?, vip.egress_hop?))).collect()
}

/// Deletes the tables, and returns whether they existed. In this order, no packet passes untranslated.
pub(crate) async fn remove() -> Result<bool> {
    if nft::has_table(HOP_TABLE).await? {
        nft::apply(&format!("delete table netdev {HOP_TABLE}\n")).await?;
    }
    Ok(nft::delete_table(TABLE).await?)
}
