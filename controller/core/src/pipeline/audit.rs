//! Decides whether the policies in audit mode would have denied a connection that OVN allowed.
//!
//! The rules of all policies get the tiers and priorities that their ACLs have or would have, and compete with the ACL that
//! decided.

use std::cmp::Reverse;

use crds::flows::Rule;
use crds::net::Family;

use super::history::History;
use super::parties::Party;
use crate::compile::build::rows::DEFAULT_TIER;
use crate::compile::tenants::service_link::dns::peers::ClusterDns;
use crate::compile::tenants::service_link::shared_ports::{Coverage, SharedPort};
use crate::compile::{admin_policy, domain_names, own_node, policy};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::resource::Resource;
use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::{Action, AdminSpec, Object, Peer, Pod, PolicyRule, PolicySpec, Ports, Protocol};
use crate::world::{World, ends};

pub(super) struct Seen<'a> {
    pub(super) world: &'a World,
    pub(super) history: &'a History,
    pub(super) time: i64,
    /// The node that recorded it.
    pub(super) node: &'a str,
    pub(super) egress: bool,
    /// What the destination stands for, if it is the DNS address of a service link or a pod that serves DNS to tenants.
    pub(super) cluster_dns: Option<ClusterDns>,
    /// The destination, if it is a Service behind such a link.
    pub(super) shared_port: Option<SharedPort>,
    /// The source and the destination.
    pub(super) parties: [Party<'a>; 2],
    pub(super) port: Option<(Protocol, u16)>,
}

/// A rule that matches: its tier and priority, its action, and its name.
type Candidate = ((i64, i64), Action, Rule);

impl Seen<'_> {
    /// The rule that would deny, given the one that allowed, with its tier and priority.
    pub(super) fn denial(&self, decided: &Rule, rank: (i64, i64)) -> Option<Rule> {
        let own = &self.parties[usize::from(!self.egress)];
        let mut all = Vec::new();
        // A policy may have changed since, so its current rules count instead.
        if !decided.kind.ends_with("NetworkPolicy") {
            all.push((rank, Action::Allow, Rule::default()));
        }
        for object in self.policies(own.pod?) {
            let name = object.reference();
            let (audited, candidate) = match object {
                Object::NetworkPolicy(policy)
                    if self.world.config().enable_np && self.selects(&policy.spec.subject, own) =>
                {
                    (self.world.stores().is_audited(&name), self.of_policy(&name, &policy.spec))
                }
                Object::AdminPolicy(_, policy) if self.selects(&policy.spec.subject, own) => {
                    (policy.spec.audit, self.of_admin_policy(&name, &policy.spec))
                }
                _ => continue,
            };
            all.extend(candidate.filter(|(_, action, _)| audited || *action != Action::Deny));
        }
        all.sort_by_key(|((tier, priority), ..)| (*tier, Reverse(*priority)));
        let mut passed = None;
        for ((tier, _), action, rule) in all {
            match action {
                _ if passed == Some(tier) => {}
                Action::Pass => passed = Some(tier),
                Action::Allow => return None,
                Action::Deny => return Some(rule),
            }
        }
        None
    }

    /// The policies that may select a pod. The index has only running pods.
    fn policies(&self, pod: &Pod) -> Vec<&Object> {
        let meta = &pod.meta;
        let stores = self.world.stores();
        if self
            .world
            .pod_view(&meta.namespace, &meta.name)
            .is_some_and(|it| it.uid == meta.uid && it.wants_network)
        {
            let memberships = stores.memberships(&meta.namespace, &meta.name);
            return memberships
                .iter()
                .filter_map(|(target, _)| stores.object(target.owner.as_ref()?))
                .collect();
        }
        let cluster_wide = Kind::ADMIN_POLICIES.into_iter().flat_map(|kind| stores.in_namespace(kind, ""));
        cluster_wide.chain(stores.in_namespace(Kind::NetworkPolicy, &meta.namespace)).collect()
    }

    fn remote(&self) -> &Party<'_> {
        &self.parties[usize::from(self.egress)]
    }

    /// Whether this is traffic with the pod's own node that no NetworkPolicy denies.
    fn is_exempt(&self) -> bool {
        let ip = &self.remote().ip;
        if !self.egress && self.world.config.probe_sources.contains(ip) {
            return true;
        }

        let Some(node) = self.world.node_view(self.node) else { return false };
        let Some(join) = ends::held(self.world, &crds::names::node_port(self.node)) else { return false };
        let is_own = own_node::addresses(&node, &join).iter().any(|own| own == *ip);
        let is_forwarded = |port| own_node::is_forwarded(self.world.stores(), self.node, *ip, port);
        is_own && !(self.egress && self.port.is_some_and(is_forwarded))
    }

    fn of_policy(&self, object: &ObjectRef, spec: &PolicySpec) -> Option<Candidate> {
        let rules = if self.egress { &spec.egress } else { &spec.ingress }.as_ref()?;
        let is_lax = self.port.is_none() && spec.lax.unwrap_or(self.world.config().np_lax);
        let allows_endpoints = self.shared_port.as_ref().is_some_and(|port| {
            port.coverage(self.world.stores(), &rules.iter().collect::<Vec<_>>()) == Coverage::All
        });
        let (priority, action) =
            match allows_endpoints || rules.iter().any(|rule| self.matches(rule, Action::Allow)) {
                true => (policy::ALLOW, Action::Allow),
                false if !self.egress && self.is_exempt() => (policy::NODE, Action::Allow),
                false if is_lax || self.is_exempt() => return None,
                false => (policy::LAST_DROP, Action::Deny),
            };
        let name = format!("{}/{}", object.namespace, object.name);
        Some(((DEFAULT_TIER, priority), action, Rule::new("NetworkPolicy", &name, None)))
    }

    fn of_admin_policy(&self, object: &ObjectRef, spec: &AdminSpec) -> Option<Candidate> {
        let rules = if self.egress { &spec.egress } else { &spec.ingress };
        let rule = rules.iter().find(|rule| self.matches(&rule.traffic, rule.action))?;
        let name = Rule::new(Resource::of(object.kind).name, &object.name, Some(rule.index));
        Some((admin_policy::rank(spec, rule), rule.action, name))
    }

    fn matches(&self, rule: &PolicyRule, action: Action) -> bool {
        if let Some((dns, (protocol, _))) = self.cluster_dns.as_ref().zip(self.port)
            && dns.is_meant_by(self.world.stores(), (rule, action), Family::of(&self.parties[1].ip), protocol)
        {
            return true;
        }

        (rule.peers.is_empty() || rule.peers.iter().any(|peer| self.is_peer(peer)))
            && (rule.ports.is_empty()
                || rule.ports.iter().any(|(protocol, ports)| self.has_port(*protocol, ports)))
    }

    fn selects(&self, selector: &PodSelector, party: &Party<'_>) -> bool {
        let Some(pod) = party.pod else { return false };
        let in_scope = match &selector.scope {
            Scope::Namespace(name) => *name == pod.meta.namespace,
            Scope::Namespaces(labels) => {
                self.world.namespace(&pod.meta.namespace).is_some_and(|it| labels.matches(&it.1))
            }
        };
        in_scope && selector.labels.matches(&pod.meta.labels) && selector.covers(party.provider())
    }

    fn is_peer(&self, peer: &Peer) -> bool {
        let Party { ip, node, .. } = self.remote();
        match peer {
            Peer::Pods(selector) => self.selects(selector, self.remote()),
            Peer::Cidrs(_) | Peer::Block(..) => peer.has_address(*ip),
            Peer::Nodes(labels) => node.is_some_and(|node| labels.matches(&node.meta.labels)),
            Peer::Domains(names) => names.iter().any(|name| {
                let resolver = self.world.stores().find("", &name.resolver);
                self.history.expired_since(&name.resolver, *ip, self.time)
                    || resolver.is_some_and(|resolver| domain_names::resolved(resolver).contains(ip))
            }),
        }
    }

    fn has_port(&self, protocol: Protocol, ports: &Ports) -> bool {
        let Some((_, port)) = self.port.filter(|(own, _)| *own == protocol) else { return false };
        match ports {
            Ports::All => true,
            Ports::Range(first, last) => (*first..=*last).contains(&port),
            Ports::Named(name) => {
                let mut named = self.parties[1].pod.into_iter().flat_map(|pod| &*pod.named_ports);
                named.any(|it| (&it.name, it.protocol, it.port) == (name, protocol, port))
            }
        }
    }
}
