//! Closes the tunnel port to all but the nodes, while OVN uses flow-based tunnels.
//!
//! A port for each peer accepts only that peer's packets. The one port for all peers accepts anyone's, which would let any
//! host that reaches a node inject packets into any VPC.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use crds::keys;

use super::context::NodeContext;
use crate::base::log_dedup::LogDedup;
use crate::host::firewall::Result;
use crate::host::nft::{self, KeptTable};
use crate::ovs::View;

const TABLE: &str = "weir-flow-tunnels";
const POLL: Duration = Duration::from_secs(1);

fn is_enabled(view: &View) -> bool {
    view.root_external_id("ovn-enable-flow-based-tunnels") == Some("true")
}

pub(crate) async fn run(context: NodeContext) {
    let mut views = context.ovs.subscribe();
    let mut table = KeptTable::default();
    let lines = LogDedup::default();
    // An earlier process may have left the table.
    let mut may_exist = true;
    while views.wait_for(|view| view.is_connected() && (may_exist || is_enabled(view))).await.is_ok() {
        let view = context.ovs.view();
        let outcome = if !is_enabled(&view) {
            remove().await.map_err(Into::into)
        } else if context.cluster.nodes.synced() {
            table.ensure(TABLE, &script(&context, &view)).await
        } else {
            Ok(false)
        };
        may_exist = is_enabled(&view) || outcome.is_err();
        for error in lines.news("table", outcome.err().map(|error| format!("{error:#}"))) {
            tracing::warn!(
                error,
                "failed to update the rules that close the tunnel port to other hosts; retrying"
            );
        }
        tokio::time::sleep(POLL).await;
    }
}

fn script(context: &NodeContext, view: &View) -> String {
    let port = if view.root_external_id("ovn-encap-type") == Some("vxlan") { 4789 } else { 6081 };
    let mut nodes = BTreeSet::<IpAddr>::new();
    for node in context.cluster.nodes.get().objects.values() {
        let tunnels = node.annotation(keys::TUNNEL_IPS).unwrap_or_default().split(',');
        nodes.extend(tunnels.filter_map(|ip| ip.parse::<IpAddr>().ok()));
        nodes.extend(&node.internal_ips);
    }
    let mut admitted = String::new();
    for (ip, ipv6) in [("ip", false), ("ip6", true)] {
        let set = Vec::from_iter(nodes.iter().filter(|node| node.is_ipv6() == ipv6).map(IpAddr::to_string));
        if !set.is_empty() {
            admitted += &format!("udp dport {port} {ip} saddr {{ {} }} accept\n", set.join(", "));
        }
    }
    // The port listens on every address of a node, so nothing is forwarded to it: that could get this node's source.
    // Older kernels allow the reverse-path check only before routing.
    format!(
        "table inet {TABLE}\ndelete table inet {TABLE}\ntable inet {TABLE} {{\n\
         chain prerouting {{\ntype filter hook prerouting priority filter\n\
         udp dport {port} iif != lo fib saddr . iif oif missing drop\n}}\n\
         chain input {{\ntype filter hook input priority filter\n{admitted}udp dport {port} drop\n}}\n\
         chain forward {{\ntype filter hook forward priority filter\nudp dport {port} drop\n}}\n}}\n"
    )
}

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}
