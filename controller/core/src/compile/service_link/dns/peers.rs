//! Lets a policy's selector of the cluster's DNS pods stand for what ACLs see instead: a link's DNS address, or the
//! server of routed classes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::PORT;
use crate::compile::acl::{Addresses, Rule};
use crate::compile::service_link::settings;
use crate::compile::view::View;
use crate::compile::{cluster_dns, routed};
use crate::model::links::CLUSTER_DNS_LABEL;
use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::{Namespace, PolicyRule, Ports, Protocol};
use crate::stores::{SYSTEM_NAMESPACE, StoreReader};

/// The protocols in which an egress rule matches the cluster's DNS pods by selector.
pub(crate) fn protocols(stores: StoreReader<'_>, rule: &PolicyRule) -> Vec<Protocol> {
    let (key, value) = CLUSTER_DNS_LABEL;
    let labels = [(key.into(), value.into())].into_iter().collect();
    let selects = |selector: &PodSelector| match &selector.scope {
        Scope::Namespaces(namespaces) if selector.labels.matches(&labels) => {
            stores.named::<Namespace>(SYSTEM_NAMESPACE).is_some_and(|it| namespaces.matches(&it.meta.labels))
        }
        _ => false,
    };
    if !rule.pods().any(selects) {
        return Vec::new();
    }
    let covers = |(protocol, name): &(Protocol, &str)| {
        let mut ports = rule.ports.iter().filter(|(own, _)| own == protocol);
        rule.ports.is_empty()
            || ports.any(|(_, ports)| match ports {
                Ports::All => true,
                Ports::Range(first, last) => (*first..=*last).contains(&PORT),
                Ports::Named(own) => **own == **name,
            })
    };
    [(Protocol::Tcp, "dns-tcp"), (Protocol::Udp, "dns")]
        .into_iter()
        .filter(covers)
        .map(|(protocol, _)| protocol)
        .collect()
}

/// The addresses at which a VPC's link serves DNS, by its own server or by the cluster's.
pub(crate) fn addresses(view: &dyn View, vpc: &str) -> Vec<IpAddr> {
    let Some(link) = settings::of(view, vpc).and_then(|(_, fields)| fields.service_link) else {
        return Vec::new();
    };
    let is_cluster_dns = |(namespace, name)| cluster_dns::is(view, namespace, name);
    let is_shared = link.shared_services.iter().filter_map(|it| settings::reference(it)).any(is_cluster_dns);
    let dns = link.dns.or(is_shared.then(Default::default));
    dns.and_then(|dns| super::addresses(view, &dns).ok()).unwrap_or_default()
}

/// What an egress rule also matches for pods behind a link. `domains` are the routing domains of the policy's pods.
pub(in crate::compile) fn rule(
    view: &dyn View,
    subject: &PodSelector,
    domains: &[Arc<str>],
    rule: &PolicyRule,
) -> Option<Rule> {
    let protocols = protocols(view.stores(), rule);
    if protocols.is_empty() {
        return None;
    }
    let mut vpcs = BTreeSet::from_iter(domains.iter().cloned());
    if let Scope::Namespace(namespace) = &subject.scope {
        let subnets = view.namespace_subnets(namespace);
        let subnets = subnets.iter().filter_map(|name| view.subnet(name));
        vpcs.extend(subnets.map(|subnet| Arc::from(&*subnet.spec.vpc)));
    }
    let cidrs = vpcs.iter().flat_map(|vpc| addresses(view, vpc)).map(Into::into).collect();

    let is_routed = match &subject.scope {
        Scope::Namespace(namespace) => routed::has_blocks(view, namespace),
        Scope::Namespaces(_) => routed::in_use(view),
    };
    let sets = is_routed.then(|| routed::dns::SETS.to_owned()).into_iter().collect();
    Some(Rule {
        sources: Vec::new(),
        destinations: vec![Addresses { cidrs, sets }],
        ports: protocols.into_iter().map(|protocol| (protocol, vec![PORT..=PORT])).collect(),
    })
}
