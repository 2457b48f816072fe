//! The VPC, ports and backends of a SwitchLBRule or RouterLBRule.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::DualIps;
use crds::{LbRulePort, keys};

use super::pods;
use crate::compile::build::report::{self, Outcome, found, invalid};
use crate::compile::view::View;
use crate::model::compiled::{Kind, ObjectRef, RowKey, Table};
use crate::model::links::{self, Link};
use crate::model::projected::Allocation;
use crate::model::watched::{Meta, Protocol, RouterLbRule, SwitchLbRule, Vip};

/// What both kinds have in common.
pub(in crate::compile) struct Rule<'a> {
    pub(in crate::compile) view: &'a dyn View,
    pub(in crate::compile) meta: &'a Meta,
    pub(in crate::compile) on_router: bool,
    pub(in crate::compile) namespace: Arc<str>,
    pub(in crate::compile) selector: &'a [String],
    pub(in crate::compile) endpoints: &'a [String],
    pub(in crate::compile) affinity: &'a str,
    pub(in crate::compile) ports: &'a [LbRulePort],
}

macro_rules! rule {
    ($view:expr, $rule:expr, $on_router:literal) => {
        Rule {
            view: $view,
            meta: &$rule.meta,
            on_router: $on_router,
            namespace: if $rule.spec.namespace.is_empty() { "default" } else { &$rule.spec.namespace }.into(),
            selector: &$rule.spec.selector,
            endpoints: &$rule.spec.endpoints,
            affinity: &$rule.spec.session_affinity,
            ports: &$rule.spec.ports,
        }
    };
}

/// A protocol, the VIP's port and the backends' port.
pub(in crate::compile) type Port = (Protocol, u16, u16);

/// The oldest SwitchLBRule with this VIP in a VPC, and with this port if one is given.
pub(in crate::compile) fn serving<'a>(
    view: &'a dyn View,
    vpc: &str,
    vip: IpAddr,
    port: Option<(Protocol, u16)>,
) -> Option<&'a Meta> {
    let mut rules = view
        .stores()
        .linked::<SwitchLbRule>(links::rule_vip(vpc, vip))
        .map(|object| rule!(view, object, false));
    let found = rules.find(|rule| {
        rule.vpc().is_ok_and(|other| *other == *vpc)
            && rule
                .ports()
                .is_ok_and(|all| all.iter().any(|other| port.is_none_or(|port| (other.0, other.1) == port)))
    });
    Some(found?.meta)
}

/// The switches in the `attachSubnets` of the Vips that have one of a rule's addresses in its VPC.
pub(in crate::compile) fn attached_switches(view: &dyn View, vpc: &str, vips: DualIps) -> BTreeSet<RowKey> {
    let linked = vips.iter().flat_map(|ip| view.stores().linked::<Vip>(Link::AttachedVip(ip)));
    let in_vpc = linked.filter(|vip| view.subnet(&vip.spec.subnet).is_some_and(|home| home.spec.vpc == vpc));
    let subnets = in_vpc.flat_map(|vip| &vip.spec.attach_subnets).map(|name| name.trim());
    subnets
        .filter(|name| has_switch(view, name))
        .map(|name| RowKey::new(Table::LogicalSwitch, name))
        .collect()
}

pub(in crate::compile) fn has_switch(view: &dyn View, subnet: &str) -> bool {
    view.subnet(subnet).is_some_and(|subnet| subnet.has_switch())
}

pub(in crate::compile) fn router_vpc(view: &dyn View, object: &RouterLbRule) -> Outcome<Arc<str>> {
    match &*object.spec.vpc {
        "" => rule!(view, object, true).vpc(),
        vpc => Ok(vpc.into()),
    }
}

impl<'a> Rule<'a> {
    pub(in crate::compile) fn of_switch(view: &'a dyn View, object: &'a SwitchLbRule) -> Self {
        rule!(view, object, false)
    }

    pub(in crate::compile) fn of_router(view: &'a dyn View, object: &'a RouterLbRule) -> Self {
        rule!(view, object, true)
    }

    pub(in crate::compile) fn service(&self) -> ObjectRef {
        let name = format!("{}-{}", if self.on_router { "rlr" } else { "slr" }, self.meta.name);
        ObjectRef::namespaced(Kind::Service, self.namespace.clone(), name)
    }

    pub(in crate::compile) fn ports(&self) -> Outcome<Vec<Port>> {
        let mut ports: Vec<Port> = Vec::new();
        for (index, entry) in self.ports.iter().enumerate() {
            let port = u16::try_from(entry.port).ok().filter(|port| *port != 0);
            let (Some(protocol), Some(port)) = (Protocol::parse(&entry.protocol), port) else {
                return invalid(format!("ports[{index}] needs a port, and TCP, UDP or SCTP as its protocol"));
            };
            if ports.iter().any(|other| (other.0, other.1) == (protocol, port)) {
                return invalid(format!("ports[{index}]: port {port} is listed twice"));
            }
            ports.push((
                protocol,
                port,
                u16::try_from(entry.target_port).ok().filter(|to| *to != 0).unwrap_or(port),
            ));
        }
        if ports.is_empty() { invalid("ports is empty") } else { Ok(ports) }
    }

    /// The VPC that the annotations name, else that of the first backend, else the namespace's.
    pub(in crate::compile) fn vpc(&self) -> Outcome<Arc<str>> {
        let annotation = |key| self.meta.annotations.get(key).filter(|name| !name.is_empty()).cloned();
        if let Some(vpc) = annotation(keys::LOGICAL_ROUTER) {
            return Ok(vpc);
        }
        let subnet = annotation(keys::LOGICAL_SWITCH)
            .or_else(|| Some(self.interfaces(false).first()?.subnet.clone()))
            .or_else(|| self.view.namespace_subnets(&self.namespace).first().cloned());
        let subnet = found(subnet, "Namespace", &self.namespace)?;
        Ok(report::subnet(self.view, &subnet)?.spec.vpc.as_str().into())
    }

    /// The interfaces of the selected pods, or those in the namespace that have a listed address.
    pub(in crate::compile) fn interfaces(&self, only_ready: bool) -> Vec<Arc<Allocation>> {
        let of = |name: &str| pods::allocations(self.view, &self.namespace, name);
        if !self.endpoints.is_empty() {
            let listed = |ip: IpAddr| self.endpoints.iter().any(|text| text.trim().parse() == Ok(ip));
            let all = self.view.stores().pods_in(&self.namespace).flat_map(|name| of(&name));
            return all.filter(|allocation| allocation.ips().any(listed)).collect();
        }
        let slices = self.view.stores().endpoints(&self.namespace, &self.service().name);
        let endpoints =
            slices.iter().flat_map(|slice| &slice.endpoints).filter(|endpoint| endpoint.ready || !only_ready);
        let names: BTreeSet<&str> = endpoints.filter_map(|endpoint| endpoint.pod.as_deref()).collect();
        names.into_iter().flat_map(of).collect()
    }
}
