//! Filters what the node forwards to routed tenants and to private subnets.
//!
//! The node masquerades such connections, so OVN would take them for its own. Only here is their real source known.

mod rules;

use std::sync::Arc;
use std::time::Duration;

use crds::routed::is_segment;
use ipnet::IpNet;
use tokio::time::sleep;

use self::rules::{Filter, Guard, Guarded, TABLE};
use super::context::NodeContext;
use crate::base::flags::Flags;
use crate::gateway::{is_here, prefixes, underlay};
use crate::host::firewall::Result;
use crate::host::nft::{self, KeptTable};
use crate::kube::routed::Segment;
use crate::kube::{Cluster, Reflector, SubnetView, Subscriptions};

/// How often the table is restored if it differs.
const CHECK: Duration = Duration::from_secs(10);

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}

pub(crate) async fn run(context: NodeContext, segments: Arc<Reflector<Segment>>, flags: Arc<Flags>) {
    let cluster = &context.cluster;
    let mut changes = Subscriptions::default()
        .and(segments.subscribe())
        .and(cluster.subnets.subscribe())
        .and(cluster.nodes.subscribe());
    let mut table = KeptTable::default();
    let mut may_exist = true;
    loop {
        super::pause::wait().await;
        changes.mark_unchanged();

        let outcome = match filter(cluster, &segments, &flags) {
            Some(filter) if !filter.guarded.is_empty() => {
                may_exist = true;
                table.ensure(TABLE, &filter.script()).await
            }
            Some(_) if may_exist => remove().await.inspect(|_| may_exist = false).map_err(Into::into),
            _ => Ok(false),
        };
        if let Err(error) = outcome {
            context.warn(
                super::routed::FAILED,
                format!(
                    "failed to filter what the node forwards to routed tenants and private subnets: {error}"
                ),
            );
        }

        tokio::select! {
            _ = changes.changed() => {}
            () = sleep(CHECK), if may_exist => {}
        }
    }
}

fn parse(texts: &[String]) -> Vec<IpNet> {
    texts.iter().flat_map(|text| prefixes(text)).collect()
}

/// `None` until all objects are known.
fn filter(cluster: &Cluster, segments: &Reflector<Segment>, flags: &Flags) -> Option<Filter> {
    let (subnets, records, nodes) = (cluster.subnets.get(), segments.get(), cluster.nodes.get());
    let in_force = || subnets.objects.values().filter(|subnet| subnet.in_force());
    let has_segments = in_force().any(|subnet| is_segment(&subnet.name));
    if !subnets.synced || !nodes.synced || (has_segments && !records.synced) {
        return None;
    }

    let mut filter = Filter::default();
    for subnet in in_force().filter(|it| it.is_underlay() || is_here(it, &flags.cluster_router)) {
        let guard = if is_segment(&subnet.name) {
            let record = records.objects.get(subnet.name.as_str());
            let settings = record.map(|segment| segment.0.settings.clone()).unwrap_or_default();
            Guard::Tenants {
                clients: parse(&settings.clients.cidrs),
                external: parse(&settings.external_clients),
            }
        } else if subnet.private {
            private(subnet)
        } else {
            continue;
        };
        let cidrs = prefixes(&subnet.cidr_block);
        filter.guarded.extend(cidrs.into_iter().map(|cidr| Guarded { cidr, guard: guard.clone() }));
    }
    filter.service_cidrs = records.objects.values().flat_map(|it| it.0.service_cidrs.clone()).collect();

    if filter.guarded.iter().any(|it| matches!(it.guard, Guard::Private { .. })) {
        filter.nodes =
            nodes.objects.values().flat_map(|node| &node.internal_ips).map(|ip| (*ip).into()).collect();
        for subnet in in_force().filter(|it| !it.is_underlay() && is_here(it, &flags.cluster_router)) {
            let cidrs = prefixes(&subnet.cidr_block);
            if subnet.name == flags.node_switch {
                filter.nodes.extend(&cidrs);
            }
            if subnet.nat_outgoing {
                filter.nat_pods.extend(&cidrs);
            }
            filter.pods.extend(cidrs);
        }
    }
    Some(filter)
}

fn private(subnet: &SubnetView) -> Guard {
    let hosts = || underlay([subnet].into_iter()).hosts.into_iter().collect();
    Guard::Private {
        allowed: [prefixes(&subnet.cidr_block), parse(&subnet.allow_subnets)].concat(),
        underlay_hosts: subnet.is_underlay().then(hosts),
        is_distributed: !subnet.is_underlay() && subnet.gateway_type != "centralized",
    }
}
