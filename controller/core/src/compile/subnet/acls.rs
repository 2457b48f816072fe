//! ACLs on a subnet's switch: those of a private subnet, and those of the spec. They change in one
//! transaction, so a private subnet is never open in between.
//!
//! A private subnet drops what goes to any port of its switch. That includes the port to the router,
//! which isolates it in both directions. Nodes may enter with their own addresses too: one ACL per
//! family refers to a set of all of them.

use std::collections::BTreeSet;

use crds::{SubnetSpec, net};
use ipnet::IpNet;
use ovsdb::Value;

use super::super::{acl, rows};
use crate::compile::View;
use crate::model::facts::{Facts, Keep, RowKey, Table};
use crate::model::validate;

/// Traffic from nodes into a private subnet.
const FROM_NODES: i64 = 3000;
/// Traffic within a subnet whose spec has ACLs.
const WITHIN: i64 = 1900;
/// Traffic that is allowed into a private subnet.
const PRIVATE_ALLOW: i64 = 1001;
/// Nothing else may.
const PRIVATE_DROP: i64 = 1000;

/// Where `pass` ends.
const LAST_TIER: i64 = 3;

/// One ACL.
struct Acl<'a> {
    direction: &'a str,
    priority: i64,
    matching: String,
    action: &'a str,
    /// It is one of `spec.acls`, or `allowEWTraffic`.
    of_spec: bool,
}

/// Adds the ACLs, and returns the entries that refer to a set that does not exist.
pub(super) fn rows(view: &dyn View, name: &str, spec: &SubnetSpec, facts: &mut Facts) -> Vec<String> {
    if spec.private {
        private(view, name, spec, facts);
    }
    let (mut inert, mut passing) = (Vec::new(), BTreeSet::new());
    for (index, (acl, parsed)) in spec.acls.iter().zip(validate::subnet::acls(spec)).enumerate() {
        let (direction, priority) = (&*acl.direction, i64::from(acl.priority));
        let Ok(matching) = parsed else {
            // An earlier release may have written it.
            let key = rows::acl_key(
                Table::LogicalSwitch,
                name,
                direction,
                rows::DEFAULT_TIER,
                priority,
                acl.r#match.trim(),
            );
            facts.keeps.push(Keep::Row(RowKey::new(Table::Acl, key)));
            continue;
        };
        inert.extend(rows::missing_set(view, &matching).map(|missing| format!("acls[{index}]: {missing}")));
        passing.extend((acl.action == "pass").then_some(direction));
        add(
            name,
            facts,
            Acl { direction, priority, matching: matching.to_string(), action: &acl.action, of_spec: true },
        );
    }
    // OVN 25.03.0 does not commit a connection that only matched `pass`, and then drops its replies.
    for direction in passing {
        acl::row(&RowKey::new(Table::LogicalSwitch, name), direction, (LAST_TIER, 0), "ip", "allow-related")
            .add(facts);
    }
    if !spec.acls.is_empty() && spec.allow_ew_traffic {
        for net in nets(spec) {
            for direction in ["from-lport", "to-lport"] {
                let matching = between(&net, &net);
                add(
                    name,
                    facts,
                    Acl { direction, priority: WITHIN, matching, action: "allow", of_spec: true },
                );
            }
        }
    }
    inert
}

fn nets(spec: &SubnetSpec) -> Vec<IpNet> {
    net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default().iter().collect()
}

fn between(from: &IpNet, to: &IpNet) -> String {
    let field = rows::ip_field(&from.addr());
    format!("{field}.src == {from} && {field}.dst == {to}")
}

fn private(view: &dyn View, name: &str, spec: &SubnetSpec, facts: &mut Facts) {
    let gate = |priority, matching| Acl {
        direction: "to-lport",
        priority,
        matching,
        action: "allow-related",
        of_spec: false,
    };
    add(name, facts, Acl { action: "drop", ..gate(PRIVATE_DROP, "ip".to_owned()) });
    let config = view.config();
    let join = view.subnet(&config.node_switch).filter(|join| join.invalid.is_none());
    let join = join.map_or_else(|| config.node_switch_cidr.to_string(), |join| join.spec.cidr_block.clone());
    let join = net::parse_dual_cidrs(&join).unwrap_or_default();
    let ours = nets(spec);
    let same_family = |a: &IpNet, b: &IpNet| a.addr().is_ipv4() == b.addr().is_ipv4();
    let mut stated = BTreeSet::new();
    for net in &ours {
        let mut once = |acl: Acl<'static>, facts: &mut Facts| {
            if stated.insert((acl.priority, acl.matching.clone())) {
                add(name, facts, acl);
            }
        };
        for node in join.iter().filter(|node| same_family(node, net)) {
            once(gate(FROM_NODES, format!("{}.src == {node}", rows::ip_field(&node.addr()))), facts);
        }
        // A custom VPC's pods may have an address that is a node's elsewhere.
        if *spec.vpc == *config.cluster_router {
            let nodes = rows::nodes_set(net.addr().is_ipv4());
            once(gate(FROM_NODES, format!("{}.src == ${nodes}", rows::ip_field(&net.addr()))), facts);
        }
        once(gate(PRIVATE_ALLOW, between(net, net)), facts);
        let allowed = spec.allow_subnets.iter().filter_map(|text| text.parse::<IpNet>().ok());
        for allowed in allowed.map(|net| net.trunc()).filter(|allowed| same_family(allowed, net)) {
            let matching = format!("({}) || ({})", between(net, &allowed), between(&allowed, net));
            once(gate(PRIVATE_ALLOW, matching), facts);
        }
    }
}

fn add(name: &str, facts: &mut Facts, acl: Acl<'_>) {
    let (switch, rank) = (RowKey::new(Table::LogicalSwitch, name), (rows::DEFAULT_TIER, acl.priority));
    let marks = [("parent", name), ("subnet", name)];
    let mut row = acl::row(&switch, acl.direction, rank, &acl.matching, acl.action).ids(if acl.of_spec {
        &marks
    } else {
        &marks[..1]
    });
    if acl.action == "drop" && !acl.of_spec {
        row = row
            .whole("log", Value::boolean(true))
            .whole("severity", Value::optional(Some("warning")))
            .whole("name", Value::optional(Some(rows::acl_name(name))));
    }
    row.add(facts);
}
