//! A TenantNetworkClass, and the CIDRs that it allows.

use std::sync::Arc;

use crds::net::{self, DualNets};
use ipnet::IpNet;
use serde_json::json;

use super::peers;
use crate::compile::report::{self, Outcome, invalid, problem};
use crate::compile::{View, rows, steering};
use crate::model::extensions::TenantNetworkClass;
use crate::model::facts::{Facts, Kind};
use crate::model::view::EXTERNAL_TAKES;

pub(super) const NOT_ALLOWED: &str = "NotAllowed";
/// The fewest host bits of a network: its gateway and DNS take three addresses.
const HOST_BITS: u8 = 3;

pub(in crate::compile) fn compile(view: &dyn View, class: &TenantNetworkClass, facts: &mut Facts) {
    let check = || {
        allowed(class)?;
        let name = &class.spec.external_subnet;
        if !name.is_empty()
            && report::subnet(view, name)?.spec.vlan.is_empty()
            && **name != *view.config().external_gateway_switch
        {
            return invalid(format!("Subnet {name} cannot be used as an external network: {EXTERNAL_TAKES}"));
        }
        Ok(())
    };
    report::status(facts, class, &check(), json!({}));
}

fn allowed(class: &TenantNetworkClass) -> Outcome<Vec<IpNet>> {
    let parse = |text: &String| match rows::parse_net(text) {
        Some(net) => Ok(net),
        None => {
            invalid(format!("allowedCIDRs of TenantNetworkClass {}: {text:?} is not a CIDR", class.meta.name))
        }
    };
    class.spec.allowed_cidrs.iter().map(parse).collect()
}

/// The class of a namespace.
pub(super) fn of<'a>(view: &'a dyn View, namespace: &Arc<str>) -> Outcome<&'a TenantNetworkClass> {
    report::readable(view, &[Kind::TENANT_CLASS])?;
    match view.stores().class(namespace) {
        Some(class) => Ok(class),
        None if view.stores().is_restricted(namespace) => {
            problem(NOT_ALLOWED, format!("no TenantNetworkClass selects namespace {namespace}"))
        }
        None => problem(
            NOT_ALLOWED,
            format!("namespace {namespace} needs the label {}=restricted", crds::keys::ISOLATION_LABEL),
        ),
    }
}

/// Whether two namespaces may connect their networks.
pub(super) fn is_shared(view: &dyn View, namespaces: [&Arc<str>; 2]) -> bool {
    let [first, second] = namespaces.map(|name| view.stores().class(name).map(|class| &class.meta.uid));
    first.is_some() && first == second
}

pub(super) fn check_cidrs(view: &dyn View, class: &TenantNetworkClass, nets: DualNets) -> Outcome {
    let (allowed, config) = (allowed(class)?, view.config());
    let ranges = |text: &str| Vec::from_iter(net::parse_dual_cidrs(text).unwrap_or_default().iter());
    let taken = [
        ("the Service range", ranges(&config.service_cluster_ip_range)),
        ("the external network", steering::cidrs(view, &class.spec.external_subnet)),
        ("the links between peers", peers::LINKS.to_vec()),
    ];
    for net in nets.iter() {
        if !allowed.iter().any(|range| range.contains(&net)) {
            let (name, ranges) = (&class.meta.name, class.spec.allowed_cidrs.join(", "));
            return problem(
                NOT_ALLOWED,
                format!("cidr {net} is not within {ranges}, which TenantNetworkClass {name} allows"),
            );
        }
        if net.prefix_len() > net.max_prefix_len() - HOST_BITS {
            return invalid(format!(
                "cidr {net} is too small; use at least a /{}",
                net.max_prefix_len() - HOST_BITS
            ));
        }
        let overlaps = |other: &IpNet| other.contains(&net) || net.contains(other);
        if let Some((what, _)) = taken.iter().find(|(_, ranges)| ranges.iter().any(overlaps)) {
            return invalid(format!("cidr {net} overlaps {what}; choose another"));
        }
    }
    Ok(())
}
