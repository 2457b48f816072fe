//! The rows of NetworkPolicies and cluster-wide policies, Weir's and Kube-OVN's.

use crds::names;
use ovsdb::Row;

use super::{Holder, TaggedRow};
use crate::compile::admin_policy::LAST;
use crate::compile::build::rows::DEFAULT_TIER;
use crate::compile::policy::{ALLOW, LAST_DROP, NODE};
use crate::model::compiled::{BLOCKED_SET, SELECTOR_SET, Table};

/// What follows the name of the policy's port group in the name of a row with the external id
/// `np=<namespace>/<policy>[/<direction>]`.
fn suffix<'a>(row: &'a TaggedRow<'_>) -> Option<&'a str> {
    let mut parts = row.id("np").filter(|_| row.only(&["vendor", "np"]))?.split('/');
    row.name().strip_prefix(&names::policy_group(parts.next()?, parts.next()?))
}

pub(crate) fn is_policy_group(row: &Row) -> bool {
    suffix(&TaggedRow(row)).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('_'))
}

pub(super) fn address_set(row: &TaggedRow<'_>) -> bool {
    suffix(row).is_some()
        || (row.vendor() && [SELECTOR_SET, BLOCKED_SET].iter().any(|prefix| row.name().starts_with(prefix)))
}

/// Security groups use other priorities, and admin policies other tiers.
pub(super) fn acl(row: &TaggedRow<'_>, holder: Holder<'_>) -> bool {
    let priority = match row.0.i64("priority") {
        Some(LAST_DROP..=ALLOW) => true,
        Some(NODE) => holder.name.starts_with("node."),
        _ => false,
    };
    priority
        && holder.table == Table::PortGroup
        && matches!(row.0.i64("tier"), None | Some(0 | DEFAULT_TIER))
        && row.is("parent", holder.name)
        && row.only(&["vendor", "parent"])
}

/// The rows of cluster-wide policies. Weir's replace those of Kube-OVN.
pub(super) fn admin(table: Table, row: &TaggedRow<'_>, parent: Option<&str>) -> bool {
    let marked =
        || names::ADMIN_POLICIES.iter().any(|(key, _)| row.id(key).is_some() && row.only(&["vendor", key]));
    let weirs = |group: &str| names::admin_policy(group).is_some();
    let last = || row.0.i64("tier").zip(row.0.i64("priority")) == Some(LAST);
    match table {
        Table::PortGroup | Table::AddressSet => marked(),
        Table::Acl => parent.is_some_and(|group| {
            row.is("parent", group) && (weirs(group) || (group.starts_with("node.") && last()))
        }),
        _ => false,
    }
}

pub(super) fn meter(name: &str) -> bool {
    name.ends_with("_to-lport_meter") || name.ends_with("_from-lport_meter")
}
