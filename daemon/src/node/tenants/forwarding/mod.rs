//! Filters what the node forwards to routed tenants and to private subnets.
//!
//! The node masquerades such connections, so OVN would take them for its own. Only here is their real source known.

mod rules;

use std::sync::Arc;
use std::time::Duration;

use crds::routed::is_segment;
use ipnet::IpNet;

pub(crate) use self::rules::TABLE;
use self::rules::{Filter, Guard, Guarded};
use crate::base::flags::Flags;
use crate::host::nft::Wanted;
use crate::kube::routed::Segment;
use crate::kube::{Cluster, Reflector, SubnetView, Subscriptions};
use crate::node::context::NodeContext;
use crate::node::tables::{self, Report, Upkeep};
use crate::routing::{is_here, prefixes, underlay};

const UPKEEP: Upkeep = Upkeep {
    check: Duration::from_secs(10),
    gather: Duration::ZERO,
    obeys_pause: true,
    report: Report::Event(super::routed::FAILED),
    failure: "failed to filter what the node forwards to routed tenants and private subnets",
};

pub(crate) async fn run(context: NodeContext, segments: Arc<Reflector<Segment>>, flags: Arc<Flags>) {
    let cluster = &context.cluster;
    let changes = Subscriptions::default()
        .and(segments.subscribe())
        .and(cluster.subnets.subscribe())
        .and(cluster.nodes.subscribe());
    let wanted = || match filter(cluster, &segments, &flags) {
        None => Wanted::Unknown,
        Some(filter) if filter.guarded.is_empty() => Wanted::Absent,
        Some(filter) => Wanted::Present(filter.script()),
    };
    tables::keep(&context, TABLE, UPKEEP, changes, wanted).await;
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
