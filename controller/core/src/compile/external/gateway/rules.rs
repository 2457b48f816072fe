//! IptablesEIPs and their FIP, DNAT and SNAT rules. Each is resolved by one function, which both its own unit
//! and its gateway's call, so a rule is in the configuration exactly when its status reports no fault.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crds::gateway::{self, Config, Dnat, Fip, Snat};
use crds::keys;
use ipnet::IpNet;
use serde_json::{Value, json};

use super::qos;
use crate::compile::build::report::{self, Outcome, conflict, found, invalid, pending, problem, text};
use crate::compile::build::rows;
use crate::compile::lookup::gateways;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind};
use crate::model::kinds::Typed;
use crate::model::links::{self, Link};
use crate::model::projected::{Allocation, AllocationStatus, nat_port};
use crate::model::watched::{
    IptablesDnatRule, IptablesEip, IptablesFipRule, IptablesSnatRule, Meta, Payload, Protocol, VpcNatGateway,
};

/// Label of an IptablesDnatRule: its external port.
const PORT_LABEL: &str = "ovn.kubernetes.io/vpc_dnat_eport";

/// An IptablesEIP that a gateway can use.
struct Eip<'a> {
    object: &'a IptablesEip,
    allocation: Arc<Allocation>,
    gateway: &'a VpcNatGateway,
}

pub(super) fn allocation(view: &dyn View, name: &str) -> Outcome<Arc<Allocation>> {
    match view.lease(&nat_port(name)) {
        AllocationStatus::Held(allocation) => Ok(allocation),
        AllocationStatus::Refused(reason, message) => {
            problem(&reason, format!("IptablesEIP {name} has no address: {message}"))
        }
        _ => pending(format!("IptablesEIP {name} has no address yet")),
    }
}

impl<'a> Eip<'a> {
    fn get(view: &'a dyn View, name: &str) -> Outcome<Self> {
        Self::of(view, found(view.stores().named::<IptablesEip>(name), "IptablesEIP", name)?)
    }

    fn of(view: &'a dyn View, object: &'a IptablesEip) -> Outcome<Self> {
        let (name, gateway) = (&object.meta.name, &object.spec.nat_gw_dp);
        let gateway = found(view.stores().named::<VpcNatGateway>(gateway), "VpcNatGateway", gateway);
        let (allocation, gateway) = match allocation(view, name) {
            Err(problem) if problem.is_pending() => return gateway.and(Err(problem)),
            allocation => (allocation?, gateway?),
        };
        let external = gateways::external_subnets(gateway);
        let is_overlay =
            |name| view.subnet(name).is_some_and(|it| it.is_ovn() && !it.external && it.spec.vlan.is_empty());
        if !external.contains(&&*allocation.subnet) && is_overlay(&allocation.subnet) {
            return invalid(format!(
                "IptablesEIP {name} is in the overlay Subnet {}, but VpcNatGateway {} is attached to {}",
                allocation.subnet,
                gateway.meta.name,
                external.join(", ")
            ));
        }
        Ok(Self { object, allocation, gateway })
    }

    fn link(&self) -> Link {
        Link::Eip(self.object.meta.name.clone())
    }

    /// Pairs each of a rule's internal addresses or CIDRs with the EIP of its family.
    fn pairs(&self, field: &str, list: &str, cidrs: bool) -> Outcome<Vec<(IpAddr, IpNet)>> {
        let pairs = list.split(',').map(|text| {
            let Some(net) = rows::parse_net(text).filter(|net| {
                cidrs || (net.prefix_len() == net.max_prefix_len() && super::is_unicast(&net.addr()))
            }) else {
                return invalid(format!(
                    "{field} {text:?} is not a unicast address{}",
                    if cidrs { " or CIDR" } else { "" }
                ));
            };
            match self.allocation.ips().find(|ip| ip.is_ipv4() == net.addr().is_ipv4()) {
                Some(ip) => Ok((ip, net)),
                None => invalid(format!(
                    "IptablesEIP {} has no address of the family of {text}",
                    self.object.meta.name
                )),
            }
        });
        pairs.collect()
    }

    /// Checks that the EIP has no older rule of a kind that excludes this one.
    fn check_exclusive(&self, view: &dyn View, rule: &Meta, kind: Kind) -> Outcome {
        match view.stores().linked_objects(kind, self.link()).next() {
            Some(first)
                if first.meta().uid != rule.uid
                    && (first.meta().age(), kind) < (rule.age(), Kind::IptablesDnatRule) =>
            {
                conflict(format!("{} already uses IptablesEIP {}", first.reference(), self.object.meta.name))
            }
            _ => Ok(()),
        }
    }

    fn fips(&self, view: &dyn View, rule: &IptablesFipRule) -> Outcome<Vec<Fip>> {
        self.check_exclusive(view, &rule.meta, Kind::IptablesFipRule)?;
        self.check_exclusive(view, &rule.meta, Kind::IptablesDnatRule)?;
        let pairs = self.pairs("internalIp", &rule.spec.internal_ip, false)?;
        Ok(pairs.into_iter().map(|(eip, net)| Fip { eip, internal: net.addr() }).collect())
    }

    fn snats(&self, rule: &IptablesSnatRule) -> Outcome<Vec<Snat>> {
        let pairs = self.pairs("internalCIDR", &rule.spec.internal_cidr, true)?;
        Ok(pairs.into_iter().map(|(eip, cidr)| Snat { cidr, eip }).collect())
    }

    fn dnats(&self, view: &dyn View, rule: &IptablesDnatRule) -> Outcome<Vec<Dnat>> {
        let (spec, name) = (&rule.spec, &self.object.meta.name);
        let (Some(key @ (Protocol::Tcp | Protocol::Udp)), Some(from), Some(to)) = (
            Protocol::parse(&spec.protocol),
            links::port(&spec.external_port),
            links::port(&spec.internal_port),
        ) else {
            return invalid("externalPort and internalPort must be 1 to 65535, and protocol tcp or udp");
        };
        self.check_exclusive(view, &rule.meta, Kind::IptablesFipRule)?;
        let shared = |rule: &IptablesDnatRule| rule.spec.r#type == "share";
        let first = view.stores().linked::<IptablesDnatRule>(Link::EipPort(name.clone(), key, from)).next();
        if let Some(first) =
            first.filter(|first| first.meta.uid != rule.meta.uid && !(shared(first) && shared(rule)))
        {
            return conflict(format!(
                "IptablesDnatRule {} already uses {} port {from} of IptablesEIP {name}; to use both, give them type share",
                first.meta.name,
                key.name()
            ));
        }
        let protocol = if key == Protocol::Tcp { gateway::Protocol::Tcp } else { gateway::Protocol::Udp };
        let dnat = |(eip, net): (IpAddr, IpNet)| Dnat {
            protocol,
            external: SocketAddr::new(eip, from),
            backends: vec![SocketAddr::new(net.addr(), to)],
        };
        Ok(self.pairs("internalIp", &spec.internal_ip, false)?.into_iter().map(dnat).collect())
    }
}

/// Adds a gateway's EIPs, their valid rules and the bandwidth limits.
pub(super) fn configure(view: &dyn View, gateway: &VpcNatGateway, config: &mut Config) {
    let stores = view.stores();
    let (mut dnats, mut limits) =
        (BTreeMap::<(SocketAddr, gateway::Protocol), Vec<SocketAddr>>::new(), Vec::new());
    for object in stores.linked::<IptablesEip>(Link::Gateway(gateway.meta.name.clone())) {
        let Ok(eip) = Eip::get(view, &object.meta.name) else { continue };
        let nets = super::cidrs(view, &eip.allocation.subnet);
        let with_prefix = |ip| IpNet::new(ip, nets.iter().find(|net| net.contains(&ip))?.prefix_len()).ok();
        config.eips.extend(eip.allocation.ips().filter_map(with_prefix));
        config.fips.extend(
            stores.linked::<IptablesFipRule>(eip.link()).flat_map(|rule| eip.fips(view, rule)).flatten(),
        );
        config
            .snats
            .extend(stores.linked::<IptablesSnatRule>(eip.link()).flat_map(|rule| eip.snats(rule)).flatten());
        for dnat in stores
            .linked::<IptablesDnatRule>(eip.link())
            .flat_map(|rule| eip.dnats(view, rule).unwrap_or_default())
        {
            dnats.entry((dnat.external, dnat.protocol)).or_default().extend(dnat.backends);
        }
        limits.extend(qos::of_eip(view, object, &eip.allocation).unwrap_or_default());
    }
    config.dnats.extend(dnats.into_iter().map(|((external, protocol), backends)| Dnat {
        protocol,
        external,
        backends,
    }));
    limits.extend(qos::of_gateway(view, gateway).unwrap_or_default());
    limits.sort_by_key(|(priority, _)| *priority);
    config.limits.extend(limits.into_iter().map(|(_, limit)| limit));
}

/// The unit of an IptablesEIP. It keeps working until its last rule is gone.
pub(in crate::compile) fn eip(view: &dyn View, object: &IptablesEip, facts: &mut Facts) {
    let (meta, spec) = (&object.meta, &object.spec);
    let kinds =
        [("dnat", Kind::IptablesDnatRule), ("fip", Kind::IptablesFipRule), ("snat", Kind::IptablesSnatRule)];
    let first =
        |(word, kind)| Some((word, view.stores().linked_objects(kind, Link::Eip(meta.name.clone())).next()?));
    let users: Vec<_> = kinds.into_iter().filter_map(first).collect();
    report::finalizer(facts, object, meta.deleting_at.is_none() || !users.is_empty());
    // A new leader has not decided yet, so the former one's status stays.
    if view.lease(&nat_port(&meta.name)) == AllocationStatus::Pending {
        return;
    }

    let outcome = Eip::of(view, object).and_then(|eip| {
        let differs = |text: &String| {
            text.trim().parse().is_ok_and(|ip: IpAddr| eip.allocation.ips().all(|own| own != ip))
        };
        if let Some(asked) = [&spec.v4_ip, &spec.v6_ip].into_iter().find(|text| differs(text)) {
            let has = eip.allocation.joined(",");
            return problem(
                "AddressImmutable",
                format!("the spec asks for {asked}, but the IptablesEIP keeps {has}; recreate it"),
            );
        }
        qos::of_eip(view, object, &eip.allocation)?;
        super::check_nat_ready(view, eip.gateway)
    });
    let outcome = match users.first().filter(|_| meta.deleting_at.is_some()) {
        Some((_, user)) => {
            problem("InUse", format!("IptablesEIP deletion is waiting for {}; delete it", user.reference()))
        }
        None if meta.deleting_at.is_some() => return,
        None => outcome,
    };
    let nat = users.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(",");
    let mut status = json!({ "ready": outcome.is_ok(), "nat": nat, "qosPolicy": spec.qos_policy });
    let allocated = allocation(view, &meta.name);
    if let Ok(allocation) = &allocated {
        status["ip"] = text(allocation.ips().next()).into();
        let (v4, v6) = (text(allocation.v4), text(allocation.v6));
        report::fill_spec(facts, object, [("v4ip", &spec.v4_ip, v4), ("v6ip", &spec.v6_ip, v6)]);
        report::labels(
            facts,
            object,
            &[
                (keys::SUBNET_LABEL, &*allocation.subnet),
                (keys::EIP_V4_IP_LABEL, &*text(allocation.v4)),
                (keys::VPC_NAT_GW_NAME_LABEL, &*spec.nat_gw_dp),
                (qos::LABEL, &*spec.qos_policy),
            ],
        );
    }
    match &allocated {
        Err(problem) if problem.is_pending() => {}
        allocated => {
            let wrong = allocated.as_ref().err().map(|problem| (&*problem.reason, &*problem.message));
            rows::error(facts, &report::reference(object), &meta.uid, wrong, "AddressReserved");
        }
    }
    report::status(facts, object, &outcome, status);
}

/// The unit of a rule. `status` has the fields that repeat its spec.
fn rule<T: Typed + Payload, V>(
    view: &dyn View,
    object: &T,
    name: &str,
    resolve: impl Fn(&Eip<'_>) -> Outcome<V>,
    mut status: Value,
    facts: &mut Facts,
) {
    let eip = Eip::get(view, name);
    let outcome = eip
        .as_ref()
        .map_err(Clone::clone)
        .and_then(|eip| resolve(eip).and(super::check_nat_ready(view, eip.gateway)));
    let eip = eip.as_ref().ok();
    status["ready"] = outcome.is_ok().into();
    status["v4ip"] = text(eip.and_then(|eip| eip.allocation.v4)).into();
    status["v6ip"] = text(eip.and_then(|eip| eip.allocation.v6)).into();
    status["natGwDp"] = text(eip.map(|eip| &eip.gateway.meta.name)).into();
    let labels = [(keys::EIP_V4_IP_LABEL, "v4ip"), (keys::VPC_NAT_GW_NAME_LABEL, "natGwDp")];
    report::labels(
        facts,
        object,
        &labels.map(|(key, field)| (key, status[field].as_str().unwrap_or_default())),
    );
    report::eip_name(facts, object, name);
    report::finalizer(facts, object, false);
    report::status(facts, object, &outcome, status);
}

pub(in crate::compile) fn fip(view: &dyn View, object: &IptablesFipRule, facts: &mut Facts) {
    let status = json!({ "internalIp": object.spec.internal_ip });
    rule(view, object, &object.spec.eip, |eip| eip.fips(view, object), status, facts);
}

pub(in crate::compile) fn snat(view: &dyn View, object: &IptablesSnatRule, facts: &mut Facts) {
    let status = json!({ "internalCIDR": object.spec.internal_cidr });
    rule(view, object, &object.spec.eip, |eip| eip.snats(object), status, facts);
}

pub(in crate::compile) fn dnat(view: &dyn View, object: &IptablesDnatRule, facts: &mut Facts) {
    let spec = &object.spec;
    let status = json!({
        "protocol": spec.protocol, "internalIp": spec.internal_ip, "internalPort": spec.internal_port,
        "externalPort": spec.external_port, "type": spec.r#type,
    });
    report::labels(facts, object, &[(PORT_LABEL, spec.external_port.trim())]);
    rule(view, object, &spec.eip, |eip| eip.dnats(view, object), status, facts);
}
