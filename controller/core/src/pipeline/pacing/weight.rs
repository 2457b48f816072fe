//! What a change costs northd and the nodes, in the flows of [`crate::model::cost`].

use crate::model::compiled::{BLOCKED_SET, Kind, RowKey, Table};
use crate::model::cost;
use crate::reconcile::desired::{Desired, Touched};

/// Compiling a change, even one that is refused.
const CHANGE: u64 = 10;
/// A TenantNetwork's rows come later, from its generated objects. They make a stock northd recompute everything.
const NETWORK: u64 = 5000;
/// A row whose creation or deletion makes northd recompute all flows.
const RECOMPUTING_ROW: u64 = 500;
const ROW: u64 = 50;
/// A rewritten CIDR under `--tenant-flow-budget`. At its plain cost, one allowance would keep a node busy for seconds.
const LISTED: u64 = 40;

/// The cost of any change of this kind.
pub(super) fn base(kind: Kind) -> u64 {
    if kind == Kind::TenantNetwork { NETWORK } else { CHANGE }
}

/// The cost of what a unit has rewritten.
pub(in crate::pipeline) fn of(desired: &Desired, touched: &Touched) -> u64 {
    let rows = touched.rows.iter().map(|row| match row.table {
        // An ACL's key ends in its match.
        Table::Acl => cost::ACL + cost::of_match(&row.key),
        Table::PortGroup | Table::LoadBalancer => RECOMPUTING_ROW,
        _ => ROW,
    });
    let entries = touched.entries.iter().map(|(row, key)| entry(desired, row, key));
    // A change of template variables makes northd recompute everything.
    let has_variables = touched.entries.iter().any(|(row, _)| row.table == Table::ChassisTemplateVar);
    let variables = if has_variables { RECOMPUTING_ROW } else { 0 };
    rows.chain(entries).sum::<u64>() + variables + cost::VALUE * touched.members.len() as u64
}

/// What the rewritten lists of policies cost on top of that, under `--tenant-flow-budget`.
pub(in crate::pipeline) fn of_lists(touched: &Touched) -> u64 {
    let acls = touched.rows.iter().filter(|row| row.table == Table::Acl);
    let in_matches: usize =
        acls.map(|acl| acl.key.matches(',').count() + acl.key.matches("||").count()).sum();
    let in_sets = touched.entries.iter().filter(|(row, _)| row.key.starts_with(BLOCKED_SET)).count();
    LISTED * (in_matches + in_sets) as u64
}

fn entry(desired: &Desired, row: &RowKey, key: &str) -> u64 {
    if row.table != Table::LoadBalancer {
        return cost::VALUE;
    }
    let backends = desired.entries().get(row, key).first().and_then(|(_, value)| value.as_deref());
    cost::VIP + backends.map_or(0, cost::of_match)
}
