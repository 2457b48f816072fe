//! The rows and entries of Services.

use super::TaggedRow;
use crate::compile::balancer::{SERVICES_OWNER, VARIABLE};
use crate::model::compiled::{CLUSTER_IP_SET, Table};
use crate::model::config::Config;
use crate::model::watched::Protocol;

pub(super) fn marked(row: &TaggedRow<'_>) -> bool {
    row.is(SERVICES_OWNER.0, SERVICES_OWNER.1)
}

/// The load balancers of VPCs.
pub(super) fn load_balancer(config: &Config, row: &TaggedRow<'_>) -> bool {
    let default = config.cluster_load_balancers.as_flattened().iter().any(|name| **name == *row.name());
    let custom = row.name().strip_prefix("vpc-").and_then(|name| name.strip_suffix("-load"));
    let protocol = custom.and_then(|name| name.trim_end_matches("-sess").rsplit_once('-'));
    let custom =
        protocol.is_some_and(|(_, name)| Protocol::ALL.iter().any(|protocol| protocol.name() == name));
    row.vendor() && (marked(row) || default || custom)
}

pub(super) fn address_set(row: &TaggedRow<'_>) -> bool {
    row.vendor() && row.name().starts_with(CLUSTER_IP_SET)
}

/// An entry of a desired row is removed when no unit wants or keeps it. Only the template variables of a
/// chassis are shared with other writers.
pub(crate) fn entry(table: Table, key: &str) -> bool {
    table != Table::ChassisTemplateVar || key.starts_with(VARIABLE)
}
