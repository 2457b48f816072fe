//! Leads the node's own connections to exported Services, such as the API server's calls of a webhook.
//!
//! kube-proxy would send them to the addresses that the pods have in their VPC, so this table translates them first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::host::nft::{Table, Wanted};
use crate::kube::service_links::{self, ServiceLink};
use crate::kube::{Reflector, Subscriptions};
use crate::node::context::NodeContext;
use crate::node::tables::{self, Report, Upkeep};

pub(crate) const TABLE: Table = Table::inet("weir-service-links");
const UPKEEP: Upkeep = Upkeep {
    check: Duration::from_secs(10),
    gather: Duration::from_millis(200),
    obeys_pause: true,
    report: Report::Event("ServiceProxyFailed"),
    failure: "failed to write the rules for exported Services",
};

pub(crate) async fn run(
    context: NodeContext,
    links: Arc<Reflector<ServiceLink>>,
    client: kube::Client,
    cancel: CancellationToken,
) {
    let changes = Subscriptions::default().and(links.subscribe());
    tokio::select! {
        () = service_links::follow(&links, &client, cancel) => {}
        () = tables::keep(&context, TABLE, UPKEEP, changes, || wanted(&links)) => {}
    }
}

fn wanted(links: &Reflector<ServiceLink>) -> Wanted {
    let snapshot = links.get();
    let all: Vec<&ServiceLink> = snapshot.objects.values().map(|link| &**link).collect();
    match snapshot.synced {
        false => Wanted::Unknown,
        true if all.is_empty() => Wanted::Absent,
        true => Wanted::Present(script(&all)),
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
    TABLE.script(&format!(
        "{sets}\
         chain output {{\ntype nat hook output priority -120\n{output}}}\n\
         chain postrouting {{\ntype nat hook postrouting priority 80\n{postrouting}}}\n\
         chain forward {{\ntype filter hook forward priority filter\n{forward}}}\n"
    ))
}
