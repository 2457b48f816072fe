//! A pod's part in the EgressIPs that select it. It commits together with the pod's port.

use std::net::IpAddr;

use crds::egress::set_name;

use super::policies::{ALL, FIRST};
use super::replies;
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::compiled::{Facts, ObjectRef};
use crate::model::egress_ip::EgressSettings;
use crate::model::watched::EgressIp;

#[derive(Default)]
pub(in crate::compile) struct Joined {
    /// Its replies go to the EgressIP's node too, so its own node must masquerade its clients.
    pub(in crate::compile) is_steered: bool,
    /// Why one of the EgressIPs does not apply in full.
    pub(in crate::compile) warning: Option<String>,
}

/// Puts the addresses of one interface into the sets of the `selecting` EgressIPs.
pub(in crate::compile) fn join(
    view: &dyn View,
    selecting: &[&ObjectRef],
    subnet: &str,
    addresses: impl Iterator<Item = IpAddr>,
    facts: &mut Facts,
) -> Joined {
    let mut objects: Vec<_> =
        selecting.iter().filter_map(|it| view.stores().named::<EgressIp>(&it.name)).collect();
    objects.sort_by_key(|egress| egress.meta.age());
    let Some(oldest) = objects.first().filter(|_| !view.config().secondary) else { return Joined::default() };

    // A pod of the default VPC could have the same addresses.
    if view.subnet(subnet).is_none_or(|subnet| *subnet.spec.vpc != *view.config().cluster_router) {
        let warning = format!("EgressIP {} has no effect outside the default VPC", oldest.meta.name);
        return Joined { is_steered: false, warning: Some(warning) };
    }

    let unrouted = steering::check_routed(view, subnet).err();
    let mut warning =
        unrouted.map(|problem| format!("EgressIP {} has no effect: {}", oldest.meta.name, problem.message));

    let addresses: Vec<IpAddr> = addresses.collect();
    let is_steered = !replies::join(view, subnet, &addresses, facts);
    let mut enter = |name: &str, role| {
        facts.entries.extend(addresses.iter().map(|ip| rows::address(&set_name(name, role), *ip)));
    };

    // Only an EgressIP with settings in effect selects pods, so they need parsing only to rank several.
    if objects.len() == 1 {
        enter(&oldest.meta.name, ALL);
        enter(&oldest.meta.name, FIRST);
        return Joined { is_steered, warning };
    }

    let mut older: Vec<(&str, EgressSettings)> = Vec::new();
    for egress in objects {
        let Some(settings) = EgressSettings::in_effect(egress) else { continue };
        let name = &*egress.meta.name;

        enter(name, ALL);
        match older.iter().find(|(_, other)| other.competes_with(&settings)) {
            Some((winner, _)) => {
                let message =
                    format!("EgressIP {name} yields to the older {winner} for the destinations of both");
                warning.get_or_insert(message);
            }
            None => enter(name, FIRST),
        }
        older.push((name, settings));
    }
    Joined { is_steered, warning }
}
