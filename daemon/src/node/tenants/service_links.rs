//! Leads the node's own connections to exported Services, such as the API server's calls of a webhook.
//!
//! kube-proxy would send them to the addresses that the pods have in their VPC, so this table translates them first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::context::NodeContext;
use crate::host::firewall::Result;
use crate::host::nft::{self, KeptTable};
use crate::kube::service_links::{self, ServiceLink};
use crate::kube::{Reflector, Subscriptions};

const TABLE: &str = "weir-service-links";
/// How often the table is restored if it differs.
const CHECK: Duration = Duration::from_secs(10);
/// Changes gather for this long.
const GATHER: Duration = Duration::from_millis(200);

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}

pub(crate) async fn run(
    context: NodeContext,
    links: Arc<Reflector<ServiceLink>>,
    client: kube::Client,
    cancel: CancellationToken,
) {
    tokio::select! {
        () = service_links::follow(&links, &client, cancel) => {}
        () = keep(&context, &links) => {}
    }
}

async fn keep(context: &NodeContext, links: &Reflector<ServiceLink>) {
    let mut changes = Subscriptions::default().and(links.subscribe());
    let mut table = KeptTable::default();
    loop {
        super::pause::wait().await;
        changes.mark_unchanged();
        let snapshot = links.get();
        let all: Vec<&ServiceLink> = snapshot.objects.values().map(|link| &**link).collect();
        let outcome = match snapshot.synced {
            false => Ok(false),
            true if all.is_empty() => remove().await.map_err(Into::into),
            true => table.ensure(TABLE, &script(&all)).await,
        };
        if let Err(error) = &outcome {
            context.warn(
                "ServiceProxyFailed",
                format!("failed to write the rules for exported Services: {error}"),
            );
        }
        tokio::select! {
            _ = changes.changed() => sleep(GATHER).await,
            () = sleep(CHECK), if outcome.is_err() || !all.is_empty() => {}
        }
    }
}

/// Links know a node's own connections by its join address. A NodePort would give that address to any client, so
/// nothing that the node has translated is forwarded to a link.
fn script(links: &[&ServiceLink]) -> String {
    // Maps are declared with `typeof`, because a node's own nft 1.0 crashes on anonymous ones that nft 1.1 wrote.
    let mut sets = String::new();
    let mut output = String::new();
    let mut postrouting = String::new();
    let mut forward = String::new();
    for (ip, ipv6) in [("ip", false), ("ip6", true)] {
        let addresses = links.iter().flat_map(|link| &link.ips).filter(|address| address.is_ipv6() == ipv6);
        let addresses = Vec::from_iter(BTreeSet::from_iter(addresses.map(ToString::to_string))).join(", ");
        if addresses.is_empty() {
            continue;
        }
        sets += &format!("set {ip}-links {{ typeof {ip} daddr; elements = {{ {addresses} }}; }}\n");
        postrouting += &format!("{ip} daddr @{ip}-links fib saddr type local masquerade\n");
        forward += &format!("{ip} daddr @{ip}-links ct direction original ct status dnat drop\n");
        for protocol in ["tcp", "udp", "sctp"] {
            let ports = links.iter().flat_map(|link| &link.ports);
            let ports = ports.filter(|port| port.protocol == protocol && port.vip.is_ipv6() == ipv6);
            // Two links name a ClusterIP for a moment when it passes from one Service to another.
            let targets = BTreeMap::from_iter(ports.map(|port| (port.vip, port.target)));
            let elements = targets
                .iter()
                .map(|(vip, to)| format!("{} . {} : {} . {}", vip.ip(), vip.port(), to.ip(), to.port()));
            let elements = Vec::from_iter(elements).join(", ");
            if !elements.is_empty() {
                let key = format!("{ip} daddr . {protocol} dport");
                sets += &format!(
                    "map {ip}-{protocol} {{ typeof {key} : {key}; elements = {{ {elements} }}; }}\n"
                );
                output += &format!("dnat {ip} to {key} map @{ip}-{protocol}\n");
            }
        }
    }
    format!(
        "table inet {TABLE}\ndelete table inet {TABLE}\ntable inet {TABLE} {{\n{sets}\
         chain output {{\ntype nat hook output priority -120\n{output}}}\n\
         chain postrouting {{\ntype nat hook postrouting priority 80\n{postrouting}}}\n\
         chain forward {{\ntype filter hook forward priority filter\n{forward}}}\n}}\n"
    )
}
