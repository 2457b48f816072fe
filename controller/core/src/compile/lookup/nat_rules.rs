//! The internal side of an OvnFip, OvnSnatRule or OvnDnatRule.

use std::sync::Arc;

use crds::net;
use ipnet::IpNet;

use super::routers;
use crate::compile::build::report::{self, Outcome, found, invalid, pending};
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::projected::{Allocation, AllocationStatus};
use crate::model::watched::Object;

/// The inside of a rule.
pub(in crate::compile) struct Target {
    pub(in crate::compile) vpc: Arc<str>,
    /// At most one per family.
    pub(in crate::compile) nets: Vec<IpNet>,
    /// The port of an IP object.
    pub(in crate::compile) port: Option<Arc<Allocation>>,
}

pub(in crate::compile) fn target(view: &dyn View, rule: &Object) -> Outcome<Target> {
    let (vip, ip_name, subnet, vpc, texts, cidrs) = match rule {
        Object::OvnFip(rule) => {
            let spec = &rule.spec;
            (&*spec.ip_type, &spec.ip_name, "", &spec.vpc, [&spec.v4_ip, &spec.v6_ip], false)
        }
        Object::OvnDnatRule(rule) => {
            let spec = &rule.spec;
            (&*spec.ip_type, &spec.ip_name, "", &spec.vpc, [&spec.v4_ip, &spec.v6_ip], false)
        }
        Object::OvnSnatRule(rule) => {
            let spec = &rule.spec;
            ("", &spec.ip_name, &*spec.vpc_subnet, &spec.vpc, [&spec.v4_ip_cidr, &spec.v6_ip_cidr], true)
        }
        _ => return invalid("not a NAT rule"),
    };
    let vpc_of = |subnet: &str| {
        let vpc: Arc<str> = report::subnet(view, subnet)?.spec.vpc.as_str().into();
        match steering::check_routed(view, subnet) {
            Err(problem) if !routers::has_port(view, &vpc, subnet) => Err(problem),
            _ => Ok(vpc),
        }
    };
    let hosts = |allocation: &Allocation| allocation.ips().map(IpNet::from).collect();
    let target = match (vip, &**ip_name) {
        (_, "") if !subnet.is_empty() => {
            let nets =
                net::parse_dual_cidrs(&report::subnet(view, subnet)?.spec.cidr_block).unwrap_or_default();
            Target { vpc: vpc_of(subnet)?, nets: nets.iter().collect(), port: None }
        }
        (_, "") => {
            let nets =
                texts.into_iter().filter(|text| !text.is_empty()).map(|text| match rows::parse_net(text) {
                    Some(net) if cidrs || net.prefix_len() == net.max_prefix_len() => Ok(net),
                    _ => invalid(format!(
                        "{text:?} is not an IP address{}",
                        if cidrs { " or CIDR" } else { "" }
                    )),
                });
            let nets: Vec<IpNet> = nets.collect::<Outcome<_>>()?;
            if vpc.is_empty() || nets.is_empty() {
                return invalid("the rule needs ipName, or vpc and an internal address");
            }
            Target { vpc: vpc.as_str().into(), nets, port: None }
        }
        ("vip", name) => match &found(view.vip(name), "Vip", name)?.lease {
            Some(allocation) => {
                Target { vpc: vpc_of(&allocation.subnet)?, nets: hosts(allocation), port: None }
            }
            None => return pending(format!("Vip {name} has no address")),
        },
        ("" | "ip", name) => {
            let held = if let AllocationStatus::Held(allocation) = view.lease(name) {
                Some(allocation)
            } else {
                None
            };
            let allocation = found(held, "IP", name)?;
            Target { vpc: vpc_of(&allocation.subnet)?, nets: hosts(&allocation), port: Some(allocation) }
        }
        (other, _) => return invalid(format!("ipType {other:?} is not ip or vip")),
    };
    if !vpc.is_empty() && **vpc != *target.vpc {
        return invalid(format!("the internal address is in Vpc {}, not in {vpc}", target.vpc));
    }
    Ok(target)
}
