//! The gateway of a centralized subnet: a policy for each family and gateway node in use, which reroutes egress to the
//! node's join address. The node units create the policies of distributed subnets.

use std::net::IpAddr;
use std::sync::Arc;

use crds::{names, net};
use ovsdb::Value;

use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, Gone, Keep, RowKey, Table};
use crate::model::config::Config;
use crate::model::projected::{AllocationStatus, Selecting, SubnetView};
use crate::model::validate;

/// Condition reason: the subnet selects no existing node.
const NO_GATEWAY_NODE: &str = "NoReadyGateway";
/// Condition reason: none of the gateway nodes is ready.
const NONE_READY: &str = "NoActiveGatewayFound";
/// Condition reason: the subnet has a gateway, but `gatewayNode` has an invalid entry.
const INVALID_NODE: &str = "InvalidGatewayNode";

/// What became of the gateway.
#[derive(Default)]
pub(super) struct Gateway {
    /// The node that is used, if only one is.
    pub active: Option<Arc<str>>,
    /// The reason and message of a problem.
    pub problem: Option<(&'static str, String)>,
}

/// A gateway node that can be used.
struct Ready {
    node: Arc<str>,
    addresses: Vec<IpAddr>,
    /// It gives no answer.
    silent: bool,
}

/// Whether the subnet's egress uses designated gateway nodes.
pub(super) fn centralized(view: &dyn View, subnet: &SubnetView) -> bool {
    subnet.has_logical_gateway()
        && subnet.spec.gateway_type == "centralized"
        && *subnet.spec.vpc == *view.config().cluster_router
}

/// Whether the subnet's egress leaves through each pod's own node. The join subnet uses no gateway.
pub(in crate::compile) fn distributed(config: &Config, name: &str, subnet: &SubnetView) -> bool {
    subnet.has_logical_gateway()
        && subnet.spec.gateway_type != "centralized"
        && *subnet.spec.vpc == *config.cluster_router
        && *name != *config.node_switch
}

/// Adds the policies. Without a usable node the existing ones stay, since a gateway that may be down is no
/// worse than none.
pub(super) fn rows(view: &dyn View, name: &Arc<str>, subnet: &SubnetView, facts: &mut Facts) -> Gateway {
    let named = named(view, name, subnet);
    let mut ready: Vec<Ready> = named.iter().filter_map(|node| ready(view, node)).collect();
    // Prefer reachable nodes, if there are any.
    if ready.iter().any(|gateway| !gateway.silent) {
        ready.retain(|gateway| !gateway.silent);
    }
    let config = view.config();
    let shared = subnet.spec.enable_ecmp || config.enable_ecmp;
    let before = view.active_gateway(name);
    let kept = ready.iter().find(|gateway| before.as_ref() == Some(&gateway.node));
    let used: Vec<&Ready> =
        if shared { ready.iter().collect() } else { kept.or(ready.first()).into_iter().collect() };
    if used.is_empty() {
        facts.keeps.push(Keep::Marked(Table::Policy, "subnet", name.clone()));
        facts.keeps.push(Keep::Marked(Table::PortGroup, "subnet", name.clone()));
        return Gateway { active: None, problem: Some(problem(name, &named)) };
    }
    for net in net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default().iter() {
        let hops = used.iter().filter_map(|gateway| {
            Some((&*gateway.node, *gateway.addresses.iter().find(|ip| ip.is_ipv4() == net.addr().is_ipv4())?))
        });
        let (router, matching) =
            (&config.cluster_router, format!("{}.src == {net}", rows::ip_field(&net.addr())));
        match &hops.collect::<Vec<_>>()[..] {
            [only] => policy(router, name, &matching, *only, facts),
            hops => {
                // With this owner, earlier releases delete the rows after a rollback.
                let ids = [("subnet", &**name), rows::RULE_OWNER];
                for (matching, hop) in steering::spread(&matching, hops) {
                    rows::policy(facts, router, rows::GATEWAY, &matching, Some(hop), &ids);
                }
            }
        }
    }
    let problem = validate::summary(&invalid_entries(view, &subnet.spec.gateway_node));
    Gateway {
        active: used.first().filter(|_| !shared).map(|gateway| gateway.node.clone()),
        problem: problem.map(|problem| (INVALID_NODE, format!("subnet {name}: {problem}"))),
    }
}

/// Entries of `gatewayNode` with an unknown node or a malformed egress address.
fn invalid_entries(view: &dyn View, text: &str) -> Vec<String> {
    let mut invalid_entries = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let (node, address) =
            entry.split_once(':').map_or((entry, None), |(node, ip)| (node.trim(), Some(ip.trim())));
        if view.node(node).is_none() {
            invalid_entries.push(format!("gatewayNode: node {node} not found"));
        }
        if let Some(address) = address.filter(|address| address.parse::<IpAddr>().is_err()) {
            invalid_entries.push(format!(
                "gatewayNode: the egress address {address:?} of node {node} is not an IP address"
            ));
        }
    }
    invalid_entries
}

/// The next hop is replaced atomically, so there is always one.
fn policy(router: &str, subnet: &str, matching: &str, (node, hop): (&str, IpAddr), facts: &mut Facts) {
    let (key, hop) = (rows::policy_key(router, rows::GATEWAY, matching), hop.to_string());
    let marks = [("vendor", crds::keys::VENDOR), ("subnet", subnet), (node, &hop)];
    let marks = Column::map(marks, [] as [(&str, &str); 0], Gone::Others);
    rows::child(Table::Policy, &key, RowKey::new(Table::LogicalRouter, router), "policies")
        .whole("priority", Value::integer(rows::GATEWAY))
        .whole("match", Value::string(matching))
        .whole("action", Value::string("reroute"))
        .whole("nexthops", Value::strings([hop]))
        .column("external_ids", marks)
        .add(facts);
}

/// The gateway nodes in spec order, or by name if a selector chooses them.
fn named(view: &dyn View, name: &Arc<str>, subnet: &SubnetView) -> Vec<Arc<str>> {
    let listed = listed(&subnet.spec.gateway_node);
    if listed.is_empty() && !subnet.spec.gateway_node_selectors.is_empty() {
        return view.selected_nodes(&Selecting::Gateways(name.clone())).to_vec();
    }
    listed
}

/// Parses `n1,n2` or `n1:ip,n2:ip`. Only the daemons use the addresses.
pub fn listed(text: &str) -> Vec<Arc<str>> {
    let mut nodes: Vec<Arc<str>> = Vec::new();
    for part in text.split(',') {
        let node = part.split(':').next().unwrap_or_default().trim();
        if !node.is_empty() && !nodes.iter().any(|known| **known == *node) {
            nodes.push(node.into());
        }
    }
    nodes
}

fn ready(view: &dyn View, name: &Arc<str>) -> Option<Ready> {
    let node = view.node(name).filter(|node| node.ready)?;
    let AllocationStatus::Held(allocation) = view.lease(&names::node_port(name)) else { return None };
    let addresses = allocation.ips().collect();
    Some(Ready { node: name.clone(), addresses, silent: node.silent })
}

fn problem(subnet: &str, named: &[Arc<str>]) -> (&'static str, String) {
    if named.is_empty() {
        let message = format!(
            "subnet {subnet}: gatewayType centralized requires a gateway node; set gatewayNode or \
             gatewayNodeSelectors"
        );
        return (NO_GATEWAY_NODE, message);
    }
    let list = named.iter().map(|node| &**node).collect::<Vec<_>>().join(", ");
    let message = format!(
        "subnet {subnet}: none of the gateway nodes {list} is ready; existing routes are kept. Repair a \
         node or select others"
    );
    (NONE_READY, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateway_nodes_with_and_without_address() {
        let names = |text: &str| listed(text).iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(names("n1,n2"), ["n1", "n2"]);
        assert_eq!(names("n1:192.0.2.1, n2:2001:db8::1,n1"), ["n1", "n2"]);
        assert!(names(" , ").is_empty());
    }
}
