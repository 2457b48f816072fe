//! Finds the objects whose traffic this release's defaults would change, before an upgrade or a migration.
//!
//! [`Snapshot`] has the stored objects, and each check is a function of it. The operator accepts a change by its name.
//! docs/operations/upgrade.md has a row for each.

mod dns;
mod gate;
mod nodes;
mod pods;
mod rules;
mod snapshot;
mod tenants;
#[cfg(test)]
mod tests;

use serde_json::Value;

pub(crate) use self::gate::{Allow, check, of_running_release};
pub(crate) use self::snapshot::{Snapshot, kubectl_kinds};
use crate::util::object::qualified;

/// A change of traffic, and the objects that it affects.
#[derive(Debug)]
pub(crate) struct Change {
    /// What `--allow` takes.
    pub(crate) name: &'static str,
    pub(crate) consequence: &'static str,
    pub(crate) remedy: &'static str,
    /// Each as `Kind/name` or `Kind/namespace/name`.
    pub(crate) objects: Vec<String>,
}

const CHECKS: &[fn(&Snapshot) -> Change] = &[
    tenants::unassigned,
    tenants::unrestricted,
    tenants::pod_security,
    tenants::admission_policies,
    tenants::private_destinations,
    tenants::load_balancer_addresses,
    tenants::tenant_ranges,
    tenants::vpc_namespaces,
    rules::dormant_policies,
    rules::refused_policies,
    rules::dscp_matches,
    rules::equal_addresses,
    pods::port_security,
    pods::exempt_pods,
    pods::egress_annotations,
    pods::unserved_eips,
    nodes::host_firewalls,
    nodes::private_subnets,
    nodes::underlay_policies,
    nodes::client_addresses,
    nodes::source_range_families,
    nodes::ipvs_clients,
    dns::outside_names,
    dns::vpc_dns,
    dns::external_names,
];

/// The changes that affect any object.
pub(crate) fn find(cluster: &Snapshot) -> Vec<Change> {
    CHECKS.iter().map(|check| check(cluster)).filter(|change| !change.objects.is_empty()).collect()
}

fn names<'a>(objects: impl Iterator<Item = &'a Value>) -> Vec<String> {
    let mut names: Vec<_> = objects.map(qualified).collect();
    names.sort();
    names.dedup();
    names
}
