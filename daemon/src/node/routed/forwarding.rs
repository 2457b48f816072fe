//! Filters what the node forwards to routed tenants.
//!
//! The node masquerades such connections, so OVN would take them for its own. Only here is their real source known.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::routed::is_segment;
use crds::spec::Routed;
use ipnet::IpNet;
use tokio::time::sleep;

use crate::gateway::prefixes;
use crate::host::firewall::Result;
use crate::host::nft::{self, KeptTable};
use crate::kube::routed::Segment;
use crate::kube::{Reflector, Subscriptions};
use crate::node::context::NodeContext;

const TABLE: &str = "weir-routed";
/// How often the table is restored if it differs.
const CHECK: Duration = Duration::from_secs(10);

/// A CIDR of a segment, with the settings of its class.
struct Guarded {
    cidr: IpNet,
    settings: Routed,
}

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}

pub(super) async fn keep(context: &NodeContext, segments: &Reflector<Segment>) {
    let mut changes =
        Subscriptions::default().and(segments.subscribe()).and(context.cluster.subnets.subscribe());
    let mut table = KeptTable::default();
    let mut may_exist = true;
    loop {
        crate::node::pause::wait().await;
        changes.mark_unchanged();

        let outcome = match guarded(context, segments) {
            Some(all) if !all.is_empty() => {
                may_exist = true;
                let service_cidrs =
                    segments.get().objects.values().flat_map(|it| it.0.service_cidrs.clone()).collect();
                table.ensure(TABLE, &script(&all, &service_cidrs)).await
            }
            Some(_) if may_exist => remove().await.inspect(|_| may_exist = false).map_err(Into::into),
            _ => Ok(false),
        };
        if let Err(error) = outcome {
            context.warn(
                super::FAILED,
                format!("failed to filter what the node forwards to routed tenants: {error}"),
            );
        }

        tokio::select! {
            _ = changes.changed() => {}
            () = sleep(CHECK), if may_exist => {}
        }
    }
}

/// `None` until they are known.
fn guarded(context: &NodeContext, segments: &Reflector<Segment>) -> Option<Vec<Guarded>> {
    let subnets = context.cluster.subnets.get();
    let records = segments.get();

    let mut all = Vec::new();
    for (name, subnet) in subnets.objects.iter().filter(|(name, it)| is_segment(name) && it.in_force()) {
        let settings =
            records.objects.get(name).map(|segment| segment.0.settings.clone()).unwrap_or_default();
        for cidr in prefixes(&subnet.cidr_block) {
            all.push(Guarded { cidr, settings: settings.clone() });
        }
    }
    (subnets.synced && (records.synced || all.is_empty())).then_some(all)
}

/// Each packet of a client is checked, so removing a client ends its connections.
fn script(all: &[Guarded], service_cidrs: &BTreeSet<IpNet>) -> String {
    let field = |cidr: &IpNet| if cidr.addr().is_ipv4() { "ip" } else { "ip6" };
    let from_tenants: String =
        all.iter().map(|Guarded { cidr, .. }| format!("{} saddr {cidr} drop\n", field(cidr))).collect();

    let mut forward = String::new();
    let mut chains = String::new();
    for (number, Guarded { cidr, settings }) in all.iter().enumerate() {
        let ip = field(cidr);
        let accept = |sources: &[String], condition: &str| -> String {
            let nets = sources.iter().flat_map(|text| prefixes(text)).filter(|net| field(net) == ip);
            nets.map(|net| format!("{ip} saddr {} {condition} accept\n", net.trunc())).collect()
        };
        // A host that routes the Service range through a node is no client of a NodePort.
        let ranges = service_cidrs.iter().filter(|net| field(net) == ip);
        let to_cluster_ips: String =
            ranges.map(|net| format!("ct original {ip} daddr {} drop\n", net.trunc())).collect();

        forward += &format!("{ip} daddr {cidr} goto segment-{number}\n");
        chains += &format!(
            "chain segment-{number} {{\njump common\n{}{to_cluster_ips}{}drop\n}}\n",
            accept(&settings.clients.cidrs, ""),
            accept(&settings.external_clients, "ct status dnat"),
        );
    }

    format!(
        "table inet {TABLE}\ndelete table inet {TABLE}\ntable inet {TABLE} {{\n\
         chain common {{\nct direction reply accept\nct state related accept\n{from_tenants}}}\n{chains}\
         chain forward {{\ntype filter hook forward priority filter\n{forward}}}\n}}\n"
    )
}
