//! Follows which of this node's pods send their traffic past it, through a gateway pod or the router's NAT.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tokio::sync::watch;

use crate::kube::Cluster;
use crate::kube::rules::RuleWatches;
use crate::routing::prefixes;

const DEBOUNCE: Duration = Duration::from_millis(100);

/// Publishes their addresses and CIDRs in the default VPC, `router`, once the rules are listed.
pub(crate) async fn follow(
    cluster: Arc<Cluster>,
    rules: Arc<RuleWatches>,
    router: String,
    published: watch::Sender<Option<BTreeSet<IpNet>>>,
) {
    let mut objects = rules.subscribe().and(cluster.subnets.subscribe()).and(cluster.ips.subscribe());
    loop {
        objects.mark_unchanged();
        let rerouted =
            rules.get().filter(|_| cluster.subnets.synced() && cluster.ips.synced()).map(|rules| {
                let mut nets = BTreeSet::new();
                for rule in rules.iter().filter(|rule| rule.vpc.is_empty() || rule.vpc == router) {
                    let subnets =
                        rule.subnets.iter().filter_map(|name| cluster.subnets.object(&name.as_str().into()));
                    nets.extend(
                        subnets
                            .flat_map(|subnet| prefixes(&subnet.cidr_block))
                            .chain(rule.sources.iter().copied()),
                    );
                }
                let local: BTreeSet<_> =
                    cluster.ips.get().objects.values().flat_map(|ip| ip.addresses.clone()).collect();
                nets.retain(|net| net.prefix_len() < net.max_prefix_len() || local.contains(&net.addr()));
                nets
            });
        published.send_if_modified(|old| std::mem::replace(old, rerouted) != *old);
        objects.changed().await;
        tokio::time::sleep(DEBOUNCE).await;
    }
}
