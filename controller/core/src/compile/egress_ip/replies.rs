//! Keeps an EgressIP off the connections that others open to its pods.
//!
//! Only the pod's switch knows which packets are replies. It marks them, and the EgressIP's router policies skip them,
//! so they take the way that they would take without it.

use std::net::IpAddr;
use std::sync::Arc;

use crds::egress::REPLY_MARK;

use crate::compile::acl::{self, Addresses, FAMILIES, Rule};
use crate::compile::rows::{self, RULE_OWNER};
use crate::compile::subnet::replies::{can_mark, mark};
use crate::compile::view::View;
use crate::compile::{balancer, bandwidth};
use crate::model::compiled::{Facts, NODE_SET, REPLY_SET, RowKey, Table};
use crate::model::projected::SharedUnit;
use crate::model::strings::digest;

/// The priorities of the QoS rows, above that of `subnet/replies.rs`.
const MARKED: i64 = 2;
const UNMARKED: i64 = 3;

fn sets(subnet: &str) -> String {
    format!("{REPLY_SET}{}", digest(&subnet))
}

/// Matches the packets that are no replies.
pub(super) fn unmarked() -> String {
    format!("pkt.mark[{}] == 0", REPLY_MARK.trailing_zeros())
}

/// Has the replies of these addresses marked. Returns false if this OVN cannot do that.
pub(super) fn join(view: &dyn View, subnet: &str, addresses: &[IpAddr], facts: &mut Facts) -> bool {
    let is_possible = can_mark(view);
    if is_possible {
        rows::need(facts, SharedUnit::EgressReplies(subnet.into()));
        facts.entries.extend(addresses.iter().map(|ip| rows::address(&sets(subnet), *ip)));
    }
    is_possible
}

/// The unit of [`SharedUnit::EgressReplies`].
pub(in crate::compile) fn compile(view: &dyn View, name: &Arc<str>, facts: &mut Facts) {
    let sets = FAMILIES.map(|family| (acl::ip(family), rows::address_set(&sets(name), family).key));
    for (_, set) in &sets {
        rows::root(Table::AddressSet, set).ids(&[RULE_OWNER]).add(facts);
    }

    let Some(subnet) = view.subnet(name).filter(|it| it.supported && it.is_ovn()) else { return };
    for (ip, set) in &sets {
        mark(name, MARKED, &format!("ct.rpl && {ip}.src == ${set}"), facts);
    }

    // A switch tracks connections only if it has a load balancer or a stateful ACL. This one matches nothing.
    if !balancer::enabled(view.config(), name, &subnet.spec) {
        let switch = RowKey::new(Table::LogicalSwitch, name.clone());
        acl::row(&switch, "to-lport", (0, 1), "0", "allow-related").add(facts);
    }

    // The userspace datapath tunnels a marked packet only with the daemon's help. Rows without an effect keep the
    // traffic within the cluster independent of that.
    if view.config().userspace != Some(false) {
        let cidrs = view.overlays().iter().flat_map(|overlay| overlay.nets.iter()).collect();
        let cluster = Addresses { sets: [NODE_SET.to_owned()].into(), cidrs };
        for (_, matching) in (Rule { destinations: vec![cluster], ..Rule::default() }).matches() {
            bandwidth::row(name, ("from-lport", UNMARKED), &format!("ct.rpl && {matching}")).add(facts);
        }
    }
}
