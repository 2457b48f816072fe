//! Translates the traffic of the EgressIPs that this node has, or stands by for. `layer2` announces their addresses.

mod rules;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};

use self::rules::Addresses;
pub(in crate::node) use self::rules::FIRST_ZONE;
pub(crate) use self::rules::{HOP_TABLE, TABLE};
use crate::host::nft::{KeptTable, Wanted};
use crate::kube::load_balancers::Layer2Address;
use crate::kube::{Reflector, Subscriptions};
use crate::node::context::NodeContext;
use crate::node::tables::{Driver, Report, Upkeep};
use crate::ovs::OVN0;

const UPKEEP: Upkeep = Upkeep {
    check: Duration::from_secs(1),
    gather: Duration::ZERO,
    obeys_pause: true,
    report: Report::NewEvent("EgressIPFailed"),
    failure: "failed to write the rules for EgressIPs",
};

struct Tables {
    translations: KeptTable,
    hops: KeptTable,
    /// The index of the `ovn0` that `hops` is attached to.
    link: u32,
}

impl Tables {
    /// Returns whether the tables exist. In this order, no packet passes untranslated.
    async fn keep(&mut self, context: &NodeContext, addresses: &Addresses) -> Result<bool> {
        if addresses.is_empty() {
            self.hops.keep(Wanted::Absent).await?;
            return self.translations.keep(Wanted::Absent).await;
        }
        self.translations.ensure(&rules::script(addresses)).await?;

        // The kernel drops a chain together with its device, without a new generation of the ruleset.
        let link = context.host.netlink.link(OVN0).await?.context("ovn0 does not exist")?;
        if std::mem::replace(&mut self.link, link.index) != link.index {
            self.hops = KeptTable::new(HOP_TABLE);
        }
        self.hops.keep(Wanted::Present(rules::hop_script())).await
    }
}

pub(crate) async fn run(context: NodeContext, vips: Arc<Reflector<Layer2Address>>) {
    let mut driver = Driver::start(&context, UPKEEP, Subscriptions::default().and(vips.subscribe())).await;
    let mut tables = Tables { translations: KeptTable::new(TABLE), hops: KeptTable::new(HOP_TABLE), link: 0 };
    loop {
        let outcome = match vips.synced() {
            true => tables.keep(&context, &of_node(&context.node, &vips)).await,
            false => Ok(false),
        };
        driver.next(outcome).await;
    }
}

fn of_node(node: &str, vips: &Reflector<Layer2Address>) -> Addresses {
    let all = vips.get();
    let own = all.objects.values().filter(|vip| vip.nodes.iter().any(|name| name == node));
    own.filter_map(|vip| Some((*vip.ips.first()?, vip.egress_hop?))).collect()
}
