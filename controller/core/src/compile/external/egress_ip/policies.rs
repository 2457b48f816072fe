//! The address sets and router policies of an EgressIP. Without a next hop, the policies drop.

use std::net::IpAddr;

use crds::egress::set_name;
use crds::net::Family;

use super::{Egress, replies};
use crate::compile::build::acl::{self, FAMILIES};
use crate::compile::build::rows::{self, RULE_OWNER};
use crate::compile::external::steering;
use crate::model::compiled::{Facts, Table};

/// The sets of all selected pods. Their policies take over at once when an older EgressIP is deleted.
pub(super) const ALL: &str = "all";
/// The sets of the pods for which no older EgressIP competes. Their policies have the next higher priority.
pub(super) const FIRST: &str = "first";

const ANY_DESTINATION: i64 = steering::EGRESS_IP;
const LISTED_DESTINATIONS: i64 = ANY_DESTINATION + 2;

pub(super) fn add(egress: &Egress<'_>, hops: &[IpAddr], facts: &mut Facts) {
    let router = &egress.view.config().cluster_router;
    let destinations = &egress.settings.destinations;
    let lowest = if destinations.is_empty() { ANY_DESTINATION } else { LISTED_DESTINATIONS };

    for family in FAMILIES {
        let ip = acl::ip(family);
        let hop = hops.iter().find(|hop| Family::of(hop) == family);

        for (role, priority) in [(ALL, lowest), (FIRST, lowest + 1)] {
            let set = rows::address_set(&set_name(&egress.meta.name, role), family).key;
            rows::root(Table::AddressSet, &set).ids(&[RULE_OWNER]).add(facts);

            let matching = match acl::set_of(destinations, family) {
                Some(listed) => format!("{ip}.src == ${set} && {ip}.dst == {listed}"),
                None if destinations.is_empty() => format!("{ip}.src == ${set}"),
                None => continue,
            };
            let matching = format!(
                "{} && {}",
                steering::outbound(egress.view, router, family, &matching),
                replies::unmarked()
            );
            steering::reroute_or_drop(router, priority, &matching, hop.copied(), facts);
        }
    }
}
