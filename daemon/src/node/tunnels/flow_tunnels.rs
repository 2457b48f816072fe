//! Closes the tunnel port to all but the nodes, while OVN uses flow-based tunnels.
//!
//! A port for each peer accepts only that peer's packets. The one port for all peers accepts anyone's, which would let any
//! host that reaches a node inject packets into any VPC.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use crds::keys;
use tokio::sync::watch;

use crate::base::supervise::beside;
use crate::host::nft::{Table, Wanted, set_of};
use crate::kube::Subscriptions;
use crate::node::context::NodeContext;
use crate::node::tables::{self, Report, Upkeep};
use crate::ovs::View;

pub(crate) const TABLE: Table = Table::inet("weir-flow-tunnels");
const UPKEEP: Upkeep = Upkeep {
    check: Duration::from_secs(1),
    gather: Duration::ZERO,
    obeys_pause: false,
    report: Report::NewLine,
    failure: "failed to update the rules that close the tunnel port to other hosts",
};

/// `None` while the database is not connected.
fn is_enabled(view: &View) -> Option<bool> {
    view.is_connected().then(|| view.root_external_id("ovn-enable-flow-based-tunnels") == Some("true"))
}

pub(crate) async fn run(context: NodeContext) {
    // The view changes with every pod, so only this setting wakes the loop. The checks find new nodes.
    let (publish, enabled) = watch::channel(None);
    let mut views = context.ovs.subscribe();
    let follow = async {
        while let Ok(now) =
            views.wait_for(|view| is_enabled(view) != *publish.borrow()).await.map(|view| is_enabled(&view))
        {
            publish.send_replace(now);
        }
    };

    let wanted = || match *publish.borrow() {
        Some(false) => Wanted::Absent,
        Some(true) if context.ovs.view().is_connected() && context.cluster.nodes.synced() => {
            Wanted::Present(script(&context))
        }
        _ => Wanted::Unknown,
    };
    beside(follow, tables::keep(&context, TABLE, UPKEEP, Subscriptions::default().and(enabled), wanted))
        .await;
}

fn script(context: &NodeContext) -> String {
    let port = context.ovs.view().tunnel_port();
    let mut nodes = BTreeSet::<IpAddr>::new();
    for node in context.cluster.nodes.get().objects.values() {
        let tunnels = node.annotation(keys::TUNNEL_IPS).unwrap_or_default().split(',');
        nodes.extend(tunnels.filter_map(|ip| ip.parse::<IpAddr>().ok()));
        nodes.extend(&node.internal_ips);
    }

    let mut admitted = String::new();
    for (ip, ipv6) in [("ip", false), ("ip6", true)] {
        if let Some(set) = set_of(&nodes, ipv6) {
            admitted += &format!("udp dport {port} {ip} saddr {set} accept\n");
        }
    }

    // The port listens on every address of a node, so nothing is forwarded to it: that could get this node's source.
    // Older kernels allow the reverse-path check only before routing.
    TABLE.script(&format!(
        "chain prerouting {{\ntype filter hook prerouting priority filter\n\
         udp dport {port} iif != lo fib saddr . iif oif missing drop\n}}\n\
         chain input {{\ntype filter hook input priority filter\n{admitted}udp dport {port} drop\n}}\n\
         chain forward {{\ntype filter hook forward priority filter\nudp dport {port} drop\n}}\n"
    ))
}
