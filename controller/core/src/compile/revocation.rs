//! The ACLs that keep an open connection blocked once a rule has forbidden it.
//!
//! A drop marks the connection as blocked. OVN up to 26.03.2 readmits a blocked connection in the first tier in which
//! no ACL matches it, so a drop in a later tier would stop only every second packet. These ACLs pass it on to that
//! tier instead. The stage after load balancing needs none.
//!
//! They exist only beside an ACL of a later tier, for two reasons. Each tier of a switch lowers the number of ports
//! that a broadcast can reach, and OVN 25.03.0 never readmits a connection that passes the last tier.

use super::build::acl;
use super::build::rows::{self, DEFAULT_TIER};
use crate::compile::view::View;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::projected::SharedUnit;

/// No other ACL of their tiers may have this priority, since OVN would choose either.
pub(super) const PRIORITY: i64 = 0;
const BLOCKED: &str = "ct.est && ct_mark.blocked == 1";

/// Passes blocked connections on to a tier. The ACLs of a port group apply to all ports of its members' switches.
pub(super) fn pass_to_tier(parent: &RowKey, direction: &str, last_tier: i64, facts: &mut Facts) {
    for tier in 0..last_tier {
        // The keys of ACLs do not tell the default tier from tier 0, so the matches must differ.
        let matching = if tier == DEFAULT_TIER { format!("ip && {BLOCKED}") } else { BLOCKED.to_owned() };
        acl::row(parent, direction, (tier, PRIORITY), &matching, "pass").add(facts);
    }
}

/// Asks for the ACLs that lead to a switch's default tier. Any number of NetworkPolicies share them.
pub(super) fn need_on_switch(subnet: &str, direction: acl::Direction, facts: &mut Facts) {
    rows::need(facts, SharedUnit::Revocation(subnet.into(), direction.column()));
}

/// The unit of [`SharedUnit::Revocation`].
pub(super) fn compile(view: &dyn View, subnet: &str, direction: &str, facts: &mut Facts) {
    // An invalid subnet keeps the ACLs that it has.
    if view.subnet(subnet).is_some_and(|it| it.has_switch()) {
        pass_to_tier(&RowKey::new(Table::LogicalSwitch, subnet), direction, DEFAULT_TIER, facts);
    }
}
