//! Tells the nodes which UDP packets are replies, so that `natOutgoing` leaves them alone.
//!
//! A routed client's request may enter through one node, and the reply leave through another. That node would take the
//! reply for a new flow. Only the pod's switch has seen both, so it marks the reply.
//!
//! The mark does not survive a tunnel, and the userspace datapath drops a marked packet instead of tunnelling it.
//! A DSCP is no substitute: ovn-controller ignores a match on `ip.dscp`, so the pod's own value would be overwritten.

use crds::egress::REPLY_MARK;
use ovsdb::{Atom, Value};

use crate::compile::external::bandwidth;
use crate::compile::view::View;
use crate::model::compiled::Facts;
use crate::model::projected::SubnetView;

/// Any rule that an administrator adds goes first.
const PRIORITY: i64 = 1;

pub(super) fn rows(view: &dyn View, name: &str, subnet: &SubnetView, facts: &mut Facts) {
    let config = view.config();
    let is_translated = subnet.spec.nat_outgoing && *subnet.spec.vpc == *config.cluster_router;

    if is_translated && config.userspace == Some(false) && can_mark(view) {
        mark(name, PRIORITY, "udp && ct.rpl", REPLY_MARK, facts);
    }
}

/// OVN 24.03 added both this column and the action `mark`.
pub(in crate::compile) fn can_mark(view: &dyn View) -> bool {
    view.has_column("Logical_Router_Policy", "bfd_sessions")
}

/// Sets the mark of the matching packets that enter a switch.
pub(in crate::compile) fn mark(switch: &str, priority: i64, matching: &str, mark: u32, facts: &mut Facts) {
    let action = Value::Map([(Atom::from("mark"), Atom::from(i64::from(mark)))].into_iter().collect());
    bandwidth::row(switch, ("from-lport", priority), matching).whole("action", action).add(facts);
}
