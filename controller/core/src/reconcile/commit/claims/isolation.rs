//! The rows that keep tenants apart: meters, and the port groups of routed tenants, subnets' rules and refused policies.

use crds::names::{REFUSED_GROUP, RESTRICTED_GROUP, TENANT_GROUP};

use super::TaggedRow;
use crate::compile::build::rows::VLAN_GROUP;
use crate::compile::meters;
use crate::model::compiled::Table;

/// A database of release 0.4 may have such groups, whose pods skip connection tracking until they are removed.
const STATELESS_GROUP: &str = "weir_stateless_";

pub(super) fn claim(table: Table, row: &TaggedRow<'_>, parent: Option<&str>) -> bool {
    let group = |name: &str| {
        [RESTRICTED_GROUP, REFUSED_GROUP, TENANT_GROUP, VLAN_GROUP, STATELESS_GROUP]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    match table {
        Table::PortGroup => row.vendor() && group(row.name()),
        Table::Acl => parent.is_some_and(|parent| group(parent) && row.is("parent", parent)),
        Table::Meter => row.name().starts_with(meters::PREFIX),
        Table::MeterBand => parent.is_some_and(|meter| meter.starts_with(meters::PREFIX)),
        _ => false,
    }
}
