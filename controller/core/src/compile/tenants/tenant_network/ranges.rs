//! Keeps the default VPC's packets for tenants' addresses off the physical network.
//!
//! A client that dials a tenant's endpoint would otherwise leave through its node, and reach whichever host has that
//! address. The join switch rejects those packets.

use crds::net::DualNets;
use crds::protected::Role;

use crate::compile::build::{acl, report, rows};
use crate::compile::lookup::cluster;
use crate::compile::tenants::service_link::{filters, outside};
use crate::compile::view::View;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::projected::SharedUnit;
use crate::model::watched::TenantNetworkClass;

/// The common names of the address sets of all networks, and of what a tenant cannot take away from the default VPC.
const TENANT_SETS: &str = "weir_ranges_tenants";
const EXEMPT_SETS: &str = "weir_ranges_exempt";
/// The priorities of the ACLs, in the first tier.
const EXEMPT: i64 = 1001;
const REJECT: i64 = 1000;

/// Adds the CIDRs of a network.
pub(super) fn add_network(nets: DualNets, facts: &mut Facts) {
    rows::need(facts, SharedUnit::TenantRanges);
    facts.entries.extend(nets.iter().map(|net| outside::entry(TENANT_SETS, net)));
}

/// Adds all the ranges of a class with `exclusiveCIDRs`.
pub(super) fn add_class(view: &dyn View, class: &TenantNetworkClass, facts: &mut Facts) {
    let in_use: Vec<_> = cluster::ranges(view).into_iter().collect();
    let ranges = class.spec.allowed_cidrs.iter().filter_map(|text| rows::parse_net(text));
    let cidrs = ranges.flat_map(|range| crds::net::subtract(range, &in_use)).collect();
    add_acls(view, acl::Addresses { cidrs, ..acl::Addresses::default() }, (REJECT, "reject"), facts);
}

/// The unit of [`SharedUnit::TenantRanges`].
pub(in crate::compile) fn compile(view: &dyn View, facts: &mut Facts) {
    let mut exempt = cluster::ranges(view);
    exempt.extend(cluster::node_networks(view));
    exempt
        .extend([Role::Gateway, Role::Resolver].into_iter().flat_map(|role| cluster::with_role(view, role)));
    outside::fill(EXEMPT_SETS, exempt, facts);
    filters::address_sets(TENANT_SETS, facts);

    for (sets, verdict) in [(EXEMPT_SETS, (EXEMPT, "pass")), (TENANT_SETS, (REJECT, "reject"))] {
        add_acls(
            view,
            acl::Addresses { sets: [sets.into()].into(), ..acl::Addresses::default() },
            verdict,
            facts,
        );
    }
}

fn add_acls(
    view: &dyn View,
    destinations: acl::Addresses,
    (priority, action): (i64, &str),
    facts: &mut Facts,
) {
    let join = &view.config().node_switch;
    if report::subnet(view, join).is_err() {
        return;
    }

    let switch = RowKey::new(Table::LogicalSwitch, join.clone());
    let rule = acl::Rule { destinations: vec![destinations], ..acl::Rule::default() };
    for (_, matching) in rule.matches() {
        acl::row(&switch, "to-lport", (0, priority), &matching, action).add(facts);
    }
}
