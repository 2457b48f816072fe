//! Lets a NetworkPolicy's egress rule for the endpoints of a shared Service stand for its ClusterIP. The link balances
//! only after the pod's ACLs have decided.

use std::net::SocketAddr;
use std::sync::Arc;

use super::{settings, shared};
use crate::compile::build::acl::{Addresses, Rule};
use crate::compile::view::View;
use crate::model::selector::PodSelector;
use crate::model::watched::{Parsed, Peer, PolicyRule, Ports, Protocol, ServiceSpec};
use crate::stores::StoreReader;

/// One port of one ClusterIP of a shared Service.
pub(crate) struct SharedPort {
    pub(in crate::compile) namespace: Arc<str>,
    pub(in crate::compile) service: Arc<str>,
    pub(crate) protocol: Protocol,
    pub(crate) vip: SocketAddr,
    targets: Vec<Target>,
}

/// A destination that a rule can name.
struct Target {
    address: SocketAddr,
    pod: Option<Arc<str>>,
}

/// How many of a port's endpoints are allowed.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Coverage {
    None,
    Some,
    All,
}

/// The ports that a VPC's link shares.
pub(in crate::compile) fn of(view: &dyn View, vpc: &str) -> Vec<SharedPort> {
    let link = settings::of(view, vpc).and_then(|(_, fields)| fields.service_link).unwrap_or_default();
    let services = link.shared_services.iter().flat_map(|entry| shared::find(view, entry));
    services.flat_map(|service| of_service(view, service)).collect()
}

/// Endpoints count whether or not they are ready, so that readiness changes no ACL.
pub(super) fn of_service(view: &dyn View, service: &Parsed<ServiceSpec>) -> Vec<SharedPort> {
    let namespace = &service.meta.namespace;
    let mut backends = shared::backends(view, service);
    // No selector matches a deleted pod, whose endpoint is about to go.
    backends.retain(|it| it.endpoint.pod.as_ref().is_none_or(|pod| view.pod(namespace, pod).is_some()));

    let mut ports = Vec::new();
    for ip in &service.spec.cluster_ips {
        for port in &service.spec.ports {
            let targets = backends.iter().filter_map(|backend| {
                Some(Target { address: backend.target(*ip, port)?, pod: backend.endpoint.pod.clone() })
            });
            ports.push(SharedPort {
                namespace: namespace.clone(),
                service: service.meta.name.clone(),
                protocol: port.protocol,
                vip: SocketAddr::new(*ip, port.port),
                targets: targets.collect(),
            });
        }
    }
    ports
}

impl SharedPort {
    /// What the egress rules of one policy allow together.
    pub(crate) fn coverage(&self, stores: StoreReader<'_>, rules: &[&PolicyRule]) -> Coverage {
        let is_allowed = |target: &&Target| rules.iter().any(|rule| self.matches(stores, rule, target));
        match self.targets.iter().filter(is_allowed).count() {
            0 => Coverage::None,
            count if count < self.targets.len() => Coverage::Some,
            _ => Coverage::All,
        }
    }

    /// Whether a rule's own ACLs match the ClusterIP.
    pub(in crate::compile) fn is_named_by(&self, stores: StoreReader<'_>, rule: &PolicyRule) -> bool {
        self.matches(stores, rule, &Target { address: self.vip, pod: None })
    }

    /// What the pod's ACLs see of connections to it.
    pub(in crate::compile) fn traffic(&self) -> Rule {
        let port = self.vip.port();
        Rule {
            sources: Vec::new(),
            destinations: vec![Addresses { cidrs: [self.vip.ip().into()].into(), ..Addresses::default() }],
            ports: [(self.protocol, vec![port..=port])].into(),
        }
    }

    fn matches(&self, stores: StoreReader<'_>, rule: &PolicyRule, target: &Target) -> bool {
        let number = target.address.port();
        let selects = |selector: &PodSelector, port| {
            target.pod.as_ref().is_some_and(|pod| stores.selects(selector, &self.namespace, pod, port))
        };
        let is_peer = |peer: &Peer| match peer {
            Peer::Pods(selector) => selects(selector, None),
            _ => peer.has_address(target.address.ip()),
        };
        let is_port = |(protocol, ports): &(Protocol, Ports)| match ports {
            _ if *protocol != self.protocol => false,
            Ports::All => true,
            Ports::Range(first, last) => (*first..=*last).contains(&number),
            Ports::Named(name) => {
                rule.destinations().iter().any(|pods| selects(&pods.with_port(name, *protocol), Some(number)))
            }
        };

        (rule.ports.is_empty() || rule.ports.iter().any(is_port))
            && (rule.peers.is_empty() || rule.peers.iter().any(is_peer))
    }
}
