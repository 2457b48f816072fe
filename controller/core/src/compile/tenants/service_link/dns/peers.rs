//! Lets a policy's rule for the cluster's DNS stand for what a tenant's ACLs see instead: a link's DNS address, the
//! pods of a VpcDns, or the server of routed classes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::Family;
use crds::service_link::SUBNET;

use super::PORT;
use crate::compile::build::acl::{Addresses, FAMILIES, Rule};
use crate::compile::dns::{cluster_dns, vpc_dns};
use crate::compile::tenants::routed;
use crate::compile::tenants::service_link::{policy_peers, settings, shared_ports};
use crate::compile::view::View;
use crate::model::compiled::Kind;
use crate::model::links::{CLUSTER_DNS_LABEL, Link};
use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::{Action, Namespace, Peer, PolicyRule, Ports, Protocol, VpcDns};
use crate::stores::{SYSTEM_NAMESPACE, StoreReader};

/// The protocols of DNS, each with the name that its port usually has.
const PROTOCOLS: [(Protocol, &str); 2] = [(Protocol::Tcp, "dns-tcp"), (Protocol::Udp, "dns")];

/// What a rule can name to mean the cluster's DNS.
pub(crate) struct ClusterDns {
    nameservers: Vec<IpAddr>,
    /// The DNS ports of its Service, with their endpoints.
    ports: Vec<shared_ports::SharedPort>,
}

impl ClusterDns {
    pub(crate) fn find(view: &dyn View) -> Self {
        let service = cluster_dns::service(view);
        let mut ports = service.map(|it| shared_ports::of_service(view, it)).unwrap_or_default();
        ports.retain(|port| port.vip.port() == PORT);
        Self { nameservers: cluster_dns::nameservers(view), ports }
    }

    /// Whether an egress rule is about queries. A denial counts only with the usual selector, since one of the default
    /// network's addresses is not meant to take a tenant's own server away.
    pub(crate) fn is_meant_by(
        &self,
        stores: StoreReader<'_>,
        (rule, action): (&PolicyRule, Action),
        family: Family,
        protocol: Protocol,
    ) -> bool {
        let has_port = has_port(rule, protocol, true);
        if has_port && has_usual_selector(stores, rule) {
            return true;
        }
        if action == Action::Deny {
            return false;
        }

        let mut nameservers = self.nameservers.iter().filter(|ip| Family::of(ip) == family);
        let is_peer =
            |ip: &IpAddr| rule.peers.is_empty() || rule.peers.iter().any(|peer| peer.has_address(*ip));
        let mut ports = self.ports.iter().filter(|port| Family::of(&port.vip.ip()) == family);
        let any_port = PolicyRule { peers: rule.peers.clone(), ports: Box::default() };
        let covers = |port: &shared_ports::SharedPort, rule| {
            port.coverage(stores, &[rule]) != shared_ports::Coverage::None
        };

        (has_port && nameservers.any(is_peer))
            || ports.any(|port| {
                port.protocol == protocol && covers(port, rule) || has_port && covers(port, &any_port)
            })
    }
}

/// Whether a rule selects the label that distributions give the cluster's DNS pods.
fn has_usual_selector(stores: StoreReader<'_>, rule: &PolicyRule) -> bool {
    let (key, value) = CLUSTER_DNS_LABEL;
    let labels = [(key.into(), value.into())].into_iter().collect();
    rule.pods().any(|selector| match &selector.scope {
        Scope::Namespaces(namespaces) if selector.labels.matches(&labels) => {
            stores.named::<Namespace>(SYSTEM_NAMESPACE).is_some_and(|it| namespaces.matches(&it.meta.labels))
        }
        _ => false,
    })
}

/// Whether a rule covers port 53 by its number or, with `by_name`, by its usual name.
fn has_port(rule: &PolicyRule, protocol: Protocol, by_name: bool) -> bool {
    let mut ports = rule.ports.iter().filter(|(own, _)| *own == protocol);
    rule.ports.is_empty()
        || ports.any(|(_, ports)| match ports {
            Ports::All => true,
            Ports::Range(first, last) => (*first..=*last).contains(&PORT),
            Ports::Named(name) => by_name && PROTOCOLS.contains(&(protocol, name)),
        })
}

/// Whether a rule's own ACLs match queries to any address.
fn matches_any_server(rule: &PolicyRule, family: Family, protocol: Protocol) -> bool {
    let is_everything = |net: &ipnet::IpNet| net.prefix_len() == 0 && Family::of(&net.addr()) == family;
    let has_everything = rule.peers.iter().any(|peer| match peer {
        Peer::Block(net, except) => is_everything(net) && except.is_empty(),
        Peer::Cidrs(nets) => nets.iter().any(is_everything),
        _ => false,
    });
    has_port(rule, protocol, false) && (rule.peers.is_empty() || has_everything)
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

/// The DNS servers of the tenants among a policy's pods. `domains` are the routing domains of those pods.
fn servers(view: &dyn View, subject: &PodSelector, domains: &[Arc<str>], action: Action) -> Addresses {
    let mut vpcs: BTreeSet<String> = domains.iter().map(ToString::to_string).collect();
    let mut ips = Vec::new();
    let mut unique = Vec::new();
    let is_routed = match &subject.scope {
        Scope::Namespace(namespace) => {
            vpcs.extend(policy_peers::vpcs(view, namespace));
            routed::has_blocks(view, namespace)
        }
        Scope::Namespaces(_) => {
            // The pods of all VPCs share these ACLs, unless their routing domain has its own.
            if action != Action::Deny && view.subnet(SUBNET).is_some() {
                ips = cluster_dns::nameservers(view);
                let with_own = view.stores().linked_objects(Kind::Vpc, Link::OwnNameservers);
                vpcs.extend(with_own.map(|vpc| vpc.meta().name.to_string()));
            }
            // Elsewhere, another pod could have the address of a VpcDns pod.
            let is_unique =
                |dns: &&Arc<VpcDns>| view.stores().domain(&dns.spec.subnet.as_str().into()).is_none();
            unique.extend(view.stores().list::<VpcDns>().filter(is_unique));
            routed::in_use(view)
        }
    };

    ips.extend(vpcs.iter().flat_map(|vpc| addresses(view, vpc)));
    if action != Action::Deny {
        let own = vpcs.iter().flat_map(|vpc| view.stores().linked::<VpcDns>(Link::Vpc(vpc.as_str().into())));
        ips.extend(own.chain(unique).flat_map(|dns| vpc_dns::servers(view, dns)));
    }
    let sets = is_routed.then(|| routed::dns::SETS.to_owned()).into_iter().collect();
    Addresses { cidrs: ips.into_iter().map(Into::into).collect(), sets }
}

/// What an egress rule also matches for tenants.
pub(in crate::compile) fn matches(
    view: &dyn View,
    subject: &PodSelector,
    domains: &[Arc<str>],
    (rule, action): (&PolicyRule, Action),
) -> Vec<(Option<Family>, String)> {
    let servers = servers(view, subject, domains, action);
    if servers.cidrs.is_empty() && servers.sets.is_empty() {
        return Vec::new();
    }

    let dns = ClusterDns::find(view);
    let mut matches = Vec::new();
    for family in FAMILIES {
        let protocols = PROTOCOLS.into_iter().map(|(protocol, _)| protocol).filter(|protocol| {
            !matches_any_server(rule, family, *protocol)
                && dns.is_meant_by(view.stores(), (rule, action), family, *protocol)
        });
        for protocol in protocols {
            let ports = [(protocol, vec![PORT..=PORT])].into();
            let queries = Rule { sources: Vec::new(), destinations: vec![servers.clone()], ports };
            matches.extend(queries.matches().into_iter().filter(|(own, _)| *own == Some(family)));
        }
    }
    matches
}
