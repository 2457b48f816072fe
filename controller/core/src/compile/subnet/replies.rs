//! Tells the nodes which UDP packets are replies, so that `natOutgoing` leaves them alone.
//!
//! A routed client's request may enter through one node, and the reply leave through another. That node would take the
//! reply for a new flow. Only the pod's switch has seen both, so it marks the reply.
//!
//! The mark does not survive a tunnel, and the userspace datapath drops a marked packet instead of tunnelling it.
//! A DSCP is no substitute: ovn-controller ignores a match on `ip.dscp`, so the pod's own value would be overwritten.

use ovsdb::{Atom, Value};

use crate::compile::bandwidth;
use crate::compile::view::View;
use crate::model::compiled::Facts;
use crate::model::projected::SubnetView;

/// The daemon's `gateway/matches.rs` has it too.
const MARK: i64 = 0x20;
/// Any rule that an administrator adds goes first.
const PRIORITY: i64 = 1;

pub(super) fn rows(view: &dyn View, name: &str, subnet: &SubnetView, facts: &mut Facts) {
    let config = view.config();
    let is_translated = subnet.spec.nat_outgoing && *subnet.spec.vpc == *config.cluster_router;
    // OVN 24.03 added both this column and the action `mark`.
    let can_mark =
        config.userspace == Some(false) && view.has_column("Logical_Router_Policy", "bfd_sessions");

    if is_translated && can_mark {
        let action = Value::Map([(Atom::from("mark"), Atom::from(MARK))].into_iter().collect());
        bandwidth::row(name, ("from-lport", PRIORITY), "udp && ct.rpl").whole("action", action).add(facts);
    }
}
