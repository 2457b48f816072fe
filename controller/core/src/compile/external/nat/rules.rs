//! OvnFip, OvnSnatRule and OvnDnatRule.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crds::{keys, net};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::external_config;
use crate::compile::build::report::{self, Outcome, conflict, invalid, text};
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::lookup::lb_rules;
use crate::compile::lookup::nat_rules::{Target, target};
use crate::compile::rule_balancer::{Probes, RuleBalancer};
use crate::compile::view::View;
use crate::model::compiled::Facts;
use crate::model::kinds::Typed;
use crate::model::links::{self, Link};
use crate::model::projected::Allocation;
use crate::model::watched::{
    Object, OvnDnatRule, OvnFip, OvnSnatRule, Parsed, Payload, Protocol, ServiceSpec,
};

/// Both sides of a rule.
struct Mapping {
    target: Target,
    eip: Arc<Allocation>,
    /// External and internal addresses of the same family.
    pairs: Vec<(IpAddr, IpNet)>,
}

fn mapping(view: &dyn View, rule: Object, name: &str) -> Outcome<Mapping> {
    let target = target(view, &rule)?;
    let eip = super::eip(view, name, &target.vpc)?;
    let pair = |ip: IpAddr| Some((ip, *target.nets.iter().find(|net| net.addr().is_ipv4() == ip.is_ipv4())?));
    let pairs: Vec<_> = eip.ips().filter_map(pair).collect();
    if pairs.is_empty() {
        return invalid(format!("OvnEip {name} has no address of the internal address's family"));
    }
    Ok(Mapping { target, eip, pairs })
}

impl Mapping {
    /// Announces the EIP, and routes the internal addresses' traffic to its network.
    fn route(&self, view: &dyn View, port: Option<(Protocol, u16)>, facts: &mut Facts) {
        super::announce(&self.target.vpc, &self.eip, facts);
        for (_, net) in &self.pairs {
            super::route(view, (&self.target.vpc, &self.eip), &[*net], port, facts);
        }
    }

    /// Checks that the internal address is no VIP. Switches balance only what pods send, not what the router does.
    fn check_not_balanced(&self, view: &dyn View, port: Option<(Protocol, u16)>) -> Outcome {
        let vpc = &self.target.vpc;
        let services = net::parse_dual_cidrs(&view.config().service_cluster_ip_range).unwrap_or_default();
        for ip in self.pairs.iter().map(|(_, net)| net.addr()).filter(|_| self.target.port.is_none()) {
            let is_cluster_ip = || {
                let mut all = view.stores().list::<Parsed<ServiceSpec>>();
                all.any(|service| service.spec.cluster_ips.contains(&ip))
            };
            // A custom VPC may use the same range for its pods.
            let in_subnet = || {
                view.vpc_subnets(vpc)
                    .iter()
                    .flat_map(|name| steering::cidrs(view, name))
                    .any(|net| net.contains(&ip))
            };
            let what = match lb_rules::serving(view, vpc, ip, port) {
                Some(rule) => format!("the VIP of SwitchLBRule {}", rule.name),
                None if services.contains(&ip) && !in_subnet() && is_cluster_ip() => "a ClusterIP".into(),
                None => continue,
            };
            return invalid(format!(
                "{ip} is {what}, to which the router cannot forward; use a RouterLBRule"
            ));
        }
        Ok(())
    }
}

/// The labels by which clients find the rules of an address. A rule needs no finalizer.
fn metadata<T: Typed + Payload>(facts: &mut Facts, rule: &T, eip: &str, outcome: &Outcome<Mapping>) {
    report::eip_name(facts, rule, eip);
    report::finalizer(facts, rule, false);
    let Ok(Mapping { eip, .. }) = outcome else { return };
    let (v4, v6) = (text(eip.v4), keys::label_of_address(&text(eip.v6)));
    report::labels(facts, rule, &[(keys::EIP_V4_IP_LABEL, &v4), (keys::EIP_V6_IP_LABEL, &v6)]);
}

/// The status fields of all three kinds. `internal` names those of the internal addresses.
fn status(outcome: &Outcome<Mapping>, internal: [&str; 2]) -> Value {
    let mapping = outcome.as_ref().ok();
    let pair = |v4: bool| mapping?.pairs.iter().find(|(ip, _)| ip.is_ipv4() == v4);
    json!({
        "ready": mapping.is_some(),
        "vpc": text(mapping.map(|mapping| &mapping.target.vpc)),
        "v4Eip": text(pair(true).map(|pair| pair.0)),
        "v6Eip": text(pair(false).map(|pair| pair.0)),
        internal[0]: text(pair(true).map(|pair| rows::net_text(pair.1))),
        internal[1]: text(pair(false).map(|pair| rows::net_text(pair.1))),
    })
}

pub(in crate::compile) fn fip(view: &dyn View, rule: &Arc<OvnFip>, facts: &mut Facts) {
    let name = &*rule.spec.ovn_eip;
    let outcome = mapping(view, Object::OvnFip(rule.clone()), name).and_then(|mapping| {
        let first = view.stores().linked::<OvnFip>(Link::Eip(name.into())).next();
        if let Some(first) = first.filter(|first| first.meta.uid != rule.meta.uid) {
            return conflict(format!("OvnFip {} already uses OvnEip {name}", first.meta.name));
        }
        let distributed = match &*rule.spec.r#type {
            "" => external_config::is_distributed(view),
            "distributed" => true,
            "centralized" => false,
            other => return invalid(format!("type {other:?} is not centralized or distributed")),
        };
        mapping.check_not_balanced(view, None)?;
        let port = mapping.target.port.as_deref().filter(|_| distributed);
        for (external, internal) in &mapping.pairs {
            super::floating_ip(&mapping.target.vpc, *external, internal.addr(), port, facts);
        }
        mapping.route(view, None, facts);
        Ok(mapping)
    });
    metadata(facts, &**rule, &rule.spec.ovn_eip, &outcome);
    report::status(facts, &**rule, &outcome, status(&outcome, ["v4Ip", "v6Ip"]));
}

pub(in crate::compile) fn snat(view: &dyn View, rule: &Arc<OvnSnatRule>, facts: &mut Facts) {
    let outcome = mapping(view, Object::OvnSnatRule(rule.clone()), &rule.spec.ovn_eip).inspect(|mapping| {
        for (external, internal) in &mapping.pairs {
            super::snat(&mapping.target.vpc, *external, *internal, facts);
        }
        mapping.route(view, None, facts);
    });
    metadata(facts, &**rule, &rule.spec.ovn_eip, &outcome);
    report::status(facts, &**rule, &outcome, status(&outcome, ["v4IpCidr", "v6IpCidr"]));
}

pub(in crate::compile) fn dnat(view: &dyn View, rule: &Arc<OvnDnatRule>, facts: &mut Facts) {
    let spec = &rule.spec;
    let outcome = mapping(view, Object::OvnDnatRule(rule.clone()), &spec.ovn_eip).and_then(|mapping| {
        let (Some(protocol), Some(from), Some(to)) = (
            Protocol::parse(&spec.protocol),
            links::port(&spec.external_port),
            links::port(&spec.internal_port),
        ) else {
            return invalid(
                "externalPort and internalPort must be 1 to 65535, and protocol tcp, udp or sctp",
            );
        };
        super::check_port(view, &rule.meta, &spec.ovn_eip, protocol, from)?;
        mapping.check_not_balanced(view, Some((protocol, to)))?;
        let vip =
            |(ip, net): &(IpAddr, IpNet)| (SocketAddr::new(*ip, from), vec![SocketAddr::new(net.addr(), to)]);
        RuleBalancer {
            name: balancer_name(view, &rule.meta.name),
            vpc: &mapping.target.vpc,
            protocol,
            affinity: false,
            moves_connections: true,
            on_router: true,
            vips: mapping.pairs.iter().map(vip).collect(),
            probes: &Probes::new(),
        }
        .add(view, facts);
        mapping.route(view, Some((protocol, to)), facts);
        Ok(mapping)
    });
    let mut status = status(&outcome, ["v4Ip", "v6Ip"]);
    for (field, value) in [
        ("externalPort", &spec.external_port),
        ("internalPort", &spec.internal_port),
        ("protocol", &spec.protocol),
        ("ipName", &spec.ip_name),
    ] {
        status[field] = json!(value);
    }
    metadata(facts, &**rule, &rule.spec.ovn_eip, &outcome);
    report::status(facts, &**rule, &outcome, status);
}

/// The rule's name, as in Kube-OVN, unless the load balancer of a VPC could have it.
fn balancer_name(view: &dyn View, rule: &str) -> String {
    let cluster =
        view.config().cluster_load_balancers.as_flattened().iter().any(|name| rule.starts_with(&**name));
    if cluster || (rule.starts_with("vpc-") && rule.contains("-load")) {
        format!("dnat_{rule}")
    } else {
        rule.into()
    }
}
