//! Sends unsolicited neighbor advertisements for new IPv6 EIPs to the gateway of their external network.
//!
//! OVN announces only IPv4 addresses, so the gateway would keep sending a reused address's packets to its former owner.
//! A gateway node resolves the address with a neighbor solicitation, and advertises the MAC that answers.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use crds::net;
use tokio::time::{Instant, sleep};

use super::upstream_gateways::{is_gateway_node, neighbors_on};
use crate::base::log_dedup::LogDedup;
use crate::kube::SubnetView;
use crate::kube::rules::RuleWatches;
use crate::node::context::NodeContext;
use crate::routing::prefixes;

/// The seconds after its creation at which an EIP is announced. It is not known when OVN starts to answer for it.
const ANNOUNCED_AFTER: [u64; 8] = [0, 1, 2, 4, 6, 10, 15, 30];
const PAUSE: Duration = Duration::from_millis(250);
const ANSWER_TIME: Duration = Duration::from_millis(250);
/// Addresses in one round. ovn-controller answers each request.
const BATCH: usize = 25;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Eip {
    address: Ipv6Addr,
    /// The MAC or the VPC of its router, so that a moved EIP counts as new.
    owner: String,
}

pub(crate) async fn run(context: NodeContext, rules: Arc<RuleWatches>) {
    let mut objects = rules.subscribe().and(context.cluster.ovn_eips.subscribe());
    let lines = LogDedup::default();
    let mut known: Option<BTreeSet<Eip>> = None;
    let mut queue = BTreeSet::<(Instant, Ipv6Addr)>::new();
    loop {
        objects.mark_unchanged();
        let now = Instant::now();
        if let Some(current) = eips(&context, &rules) {
            // Those that exist when the daemon starts are not new.
            for eip in current.difference(known.as_ref().unwrap_or(&current)) {
                queue
                    .extend(ANNOUNCED_AFTER.map(|seconds| (now + Duration::from_secs(seconds), eip.address)));
            }
            known = Some(current);
        }

        let mut due = BTreeSet::new();
        while due.len() < BATCH && queue.first().is_some_and(|(time, _)| *time <= now) {
            due.extend(queue.pop_first().map(|(_, address)| address));
        }
        if !due.is_empty() && is_gateway_node(&context) {
            for error in lines.news("announcements", announce_all(&context, &due).await) {
                tracing::warn!(error, "failed to announce new IPv6 EIPs");
            }
        }

        if queue.is_empty() {
            objects.changed().await;
        }
        sleep(PAUSE).await;
    }
}

/// The IPv6 addresses of routers' external ports and NAT rules, once those are listed.
fn eips(context: &NodeContext, rules: &RuleWatches) -> Option<BTreeSet<Eip>> {
    let ports = context.cluster.ovn_eips.get();
    let rules = rules.get().filter(|_| ports.settled())?;
    let of_ports =
        ports.objects.values().filter(|port| port.kind == "lrp").map(|port| (&port.addresses, &port.mac));
    let of_rules = rules.iter().map(|rule| (&rule.external, &rule.vpc));

    let mut eips = BTreeSet::new();
    for (addresses, owner) in of_ports.chain(of_rules) {
        for address in addresses {
            if let IpAddr::V6(address) = *address {
                eips.insert(Eip { address, owner: owner.clone() });
            }
        }
    }
    Some(eips)
}

/// Announces each address on the VLAN of its subnet. Returns the failures.
async fn announce_all(context: &NodeContext, addresses: &BTreeSet<Ipv6Addr>) -> Vec<String> {
    let subnets = context.cluster.subnets.get();
    let mut failures = Vec::new();
    for subnet in subnets.objects.values().filter(|subnet| !subnet.vlan.is_empty()) {
        let cidrs = prefixes(&subnet.cidr_block);
        let is_inside = |address: &Ipv6Addr| cidrs.iter().any(|cidr| cidr.contains(&IpAddr::V6(*address)));
        let inside: Vec<_> = addresses.iter().copied().filter(is_inside).collect();
        if !inside.is_empty()
            && let Err(error) = announce(context, subnet, &inside).await
        {
            failures.push(format!("subnet {}: {error:#}", subnet.name));
        }
    }
    failures
}

async fn announce(context: &NodeContext, subnet: &SubnetView, addresses: &[Ipv6Addr]) -> Result<()> {
    let Some(gateway) = net::parse_dual_ips(&subnet.gateway).unwrap_or_default().v6 else { return Ok(()) };
    let vlan = context.cluster.vlans.object(&subnet.vlan.as_str().into()).context("it has no Vlan")?;
    let neighbors = neighbors_on(context, &vlan.provider, vlan.id).await?;
    for address in addresses.iter().chain([&gateway]) {
        neighbors.ask(IpAddr::V6(*address))?;
    }

    let end = Instant::now() + ANSWER_TIME;
    let mut owners = HashMap::new();
    while let Some((address, mac)) = neighbors.answer(end).await? {
        owners.insert(address, mac);
    }

    // Unicast to the gateway, since a multicast would be flooded to every router of the network.
    let Some(gateway) = owners.get(&IpAddr::V6(gateway)) else { return Ok(()) };
    for address in addresses {
        if let Some(owner) = owners.get(&IpAddr::V6(*address)) {
            neighbors.advertise(*gateway, *address, *owner)?;
        }
    }
    Ok(())
}
