//! Decides whether the policies in audit mode would have denied a connection that OVN allowed.
//!
//! Their rules get the tiers and priorities that their ACLs would have, and compete with the ACL that decided.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Arc;

use crds::flows::Rule;

use crate::compile::rows::DEFAULT_TIER;
use crate::compile::{admin_policy, domain_names, policy};
use crate::model::compiled::ObjectRef;
use crate::model::resource::Resource;
use crate::model::selector::Scope;
use crate::model::watched::{
    Action, AdminSpec, Node, Object, Peer, Pod, PolicyRule, PolicySpec, Ports, Protocol,
};
use crate::world::World;

/// One end of a connection.
pub(super) struct Party<'a> {
    pub(super) ip: IpAddr,
    pub(super) pod: Option<&'a Arc<Pod>>,
    pub(super) node: Option<&'a Arc<Node>>,
}

pub(super) struct Seen<'a> {
    /// The node that recorded it.
    pub(super) node: &'a str,
    pub(super) egress: bool,
    /// The source and the destination.
    pub(super) parties: [Party<'a>; 2],
    pub(super) port: Option<(Protocol, u16)>,
}

/// A rule that matches: its tier and priority, its action, and its name.
type Candidate = ((i64, i64), Action, Rule);

/// The rule that would deny, given the tier and priority of the one that allowed.
pub(super) fn denial(world: &World, seen: &Seen<'_>, allowed: (i64, i64)) -> Option<Rule> {
    let (meta, stores) = (&seen.parties[usize::from(!seen.egress)].pod?.meta, world.stores());
    let mut all = vec![(allowed, Action::Allow, Rule::default())];
    for (target, _) in stores.memberships(&meta.namespace, &meta.name) {
        let Some(owner) = &target.owner else { continue };
        match stores.object(owner) {
            Some(Object::NetworkPolicy(policy)) if stores.is_audited(owner) => {
                all.extend(seen.of_policy(world, owner, &policy.spec));
            }
            Some(Object::AdminPolicy(_, policy)) => {
                all.extend(seen.of_admin_policy(world, owner, &policy.spec))
            }
            _ => {}
        }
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

impl Seen<'_> {
    fn remote(&self) -> &Party<'_> {
        &self.parties[usize::from(self.egress)]
    }

    fn of_policy(&self, world: &World, object: &ObjectRef, spec: &PolicySpec) -> Option<Candidate> {
        let rules = if self.egress { &spec.egress } else { &spec.ingress }.as_ref()?;
        let exempt = self.remote().node.is_some_and(|node| *node.meta.name == *self.node)
            || (self.port.is_none() && spec.lax.unwrap_or(world.config().np_lax));
        let (priority, action) = match rules.iter().any(|rule| self.matches(world, rule)) {
            true => (policy::ALLOW, Action::Allow),
            false if exempt => return None,
            false => (policy::LAST_DROP, Action::Deny),
        };
        let name = format!("{}/{}", object.namespace, object.name);
        Some(((DEFAULT_TIER, priority), action, Rule::new("NetworkPolicy", &name, None)))
    }

    /// Of an enforced policy, only a rule that passed is not known from the record.
    fn of_admin_policy(&self, world: &World, object: &ObjectRef, spec: &AdminSpec) -> Option<Candidate> {
        let rules = if self.egress { &spec.egress } else { &spec.ingress };
        let rule = rules.iter().find(|rule| self.matches(world, &rule.traffic))?;
        let name = Rule::new(Resource::of(object.kind)?.name, &object.name, Some(rule.index));
        (spec.audit || rule.action == Action::Pass)
            .then(|| (admin_policy::rank(spec, rule), rule.action, name))
    }

    fn matches(&self, world: &World, rule: &PolicyRule) -> bool {
        (rule.peers.is_empty() || rule.peers.iter().any(|peer| self.is_peer(world, peer)))
            && (rule.ports.is_empty()
                || rule.ports.iter().any(|(protocol, ports)| self.has_port(*protocol, ports)))
    }

    fn is_peer(&self, world: &World, peer: &Peer) -> bool {
        let Party { ip, pod, node } = self.remote();
        match peer {
            Peer::Pods(selector) => pod.is_some_and(|pod| {
                let in_scope = match &selector.scope {
                    Scope::Namespace(name) => *name == pod.meta.namespace,
                    Scope::Namespaces(labels) => {
                        world.namespace(&pod.meta.namespace).is_some_and(|it| labels.matches(&it.1))
                    }
                };
                in_scope && selector.labels.matches(&pod.meta.labels)
            }),
            Peer::Cidrs(nets) => nets.iter().any(|net| net.contains(ip)),
            Peer::Block(net, except) => net.contains(ip) && !except.iter().any(|net| net.contains(ip)),
            Peer::Nodes(labels) => node.is_some_and(|node| labels.matches(&node.meta.labels)),
            Peer::Domains(names) => {
                let mut resolvers = names.iter().filter_map(|name| world.stores().find("", &name.resolver));
                resolvers.any(|resolver| domain_names::resolved(resolver).contains(ip))
            }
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
