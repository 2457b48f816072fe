//! A NetworkPolicy: its port group, ACLs and log meters.
//!
//! The ACLs depend on no pod's labels or addresses. Pods put themselves into port groups and
//! address sets ([`super::selected`]), in the transaction that creates their port.

use std::net::IpAddr;
use std::sync::Arc;

use crds::names;
use crds::net::Family;
use ovsdb::Value;

use super::acl::{self, ALL_PORTS, Addresses, Direction, Rule};
use super::admin_policy;
use super::rows::{self, DEFAULT_TIER};
use crate::compile::View;
use crate::model::facts::{Facts, Kind, ObjectRef, RowKey, Table};
use crate::model::objects::{Parsed, Peer, PolicyRule, PolicySpec, Ports};
use crate::model::selector::PodSelector;
use crate::model::strings::digest;
use crate::model::view::SharedUnit;

/// ACL priority of traffic between a node and its pods.
pub(crate) const NODE: i64 = 3000;
/// ACL priority of a policy's rules.
pub(crate) const ALLOW: i64 = 2001;
/// ACL priority of the isolation of selected pods.
pub(crate) const DROP: i64 = 2000;
/// The same for egress with `--enable-anp`. Traffic to a pod's node that no rule allows passes at [`DROP`], so
/// that a baseline policy can deny it.
pub(crate) const LATE_DROP: i64 = 1999;

pub(super) fn compile(view: &dyn View, namespace: &Arc<str>, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(object) = view.stores().get::<Parsed<PolicySpec>>(namespace, name) else { return facts };
    let spec = &object.spec;
    let object = ObjectRef::namespaced(Kind::NetworkPolicy, namespace.clone(), name.clone());
    if !view.config().enable_np {
        let message = "this policy is not enforced: kube-ovn-controller runs with --enable-np=false";
        rows::warning(&mut facts, &object, &spec.uid, "NetworkPolicyDisabled", message);
        return facts;
    }
    for problem in &spec.problems {
        rows::warning(&mut facts, &object, &spec.uid, "InvalidNetworkPolicy", problem);
    }
    let group = RowKey::new(Table::PortGroup, port_group(view, namespace, name));
    rows::root(Table::PortGroup, &group.key).ids(&[("np", &format!("{namespace}/{name}"))]).add(&mut facts);
    let mut policy = Policy { view, spec, object, group, facts, stateful: false };
    for (direction, rules) in [(Direction::Ingress, &spec.ingress), (Direction::Egress, &spec.egress)] {
        if let Some(rules) = rules {
            policy.isolate(direction, rules);
        }
    }
    let Policy { group, mut facts, stateful, .. } = policy;
    if !stateful {
        // Matches nothing. OVN lets replies pass only on switches that have a stateful ACL.
        Direction::Ingress.acl(&group, (DEFAULT_TIER, ALLOW), "0", "allow-related").add(&mut facts);
    }
    need_address_sets(view, &spec.address_selectors(), &mut facts);
    facts
}

pub(super) fn need_address_sets(view: &dyn View, selectors: &[PodSelector], facts: &mut Facts) {
    for (_, sets) in selectors.iter().flat_map(|selector| address_sets(view, selector)) {
        rows::need(facts, SharedUnit::AddressSets(sets.into()));
    }
}

/// Kube-OVN's name, unless it collides: that name does not distinguish `-` from `.`.
pub(super) fn port_group(view: &dyn View, namespace: &str, name: &str) -> String {
    let usual = names::policy_group(namespace, name);
    if view.stores().port_group_users(&usual) > 1 {
        format!("{usual}_{}", digest(&(namespace, name)))
    } else {
        usual
    }
}

/// The address sets of a selector, each with its number of the selector's named port.
fn address_sets(view: &dyn View, selector: &PodSelector) -> Vec<(Option<u16>, String)> {
    let numbers = view.stores().port_numbers(selector).into_iter().map(Some);
    numbers
        .chain(selector.port.is_none().then_some(None))
        .map(|port| (port, selector.set_name(port)))
        .collect()
}

struct Policy<'a> {
    view: &'a dyn View,
    spec: &'a PolicySpec,
    object: ObjectRef,
    group: RowKey,
    facts: Facts,
    /// It has an `allow-related` ACL.
    stateful: bool,
}

impl Policy<'_> {
    fn isolate(&mut self, direction: Direction, rules: &[PolicyRule]) {
        let ObjectRef { namespace, name, .. } = self.object.clone();
        let dhcp = match direction {
            Direction::Ingress => [("ip4", 67, 68), ("ip6", 547, 546)],
            Direction::Egress => [("ip4", 68, 67), ("ip6", 546, 547)],
        };
        let lax = self.spec.lax.unwrap_or(self.view.config().np_lax);
        let prefix = format!("np/{name}.{namespace}/{}", direction.name());
        let isolated = if lax { "(tcp || udp || sctp)" } else { "ip" };
        let late = direction == Direction::Egress && self.view.config().enable_anp;
        let mut acls =
            vec![(if late { LATE_DROP } else { DROP }, format!("{namespace}/{name}"), isolated.to_owned())];
        if lax {
            acls.extend(dhcp.map(|(ip, from, to)| {
                (ALLOW, format!("{prefix}/dhcp"), format!("{ip} && udp.src == {from} && udp.dst == {to}"))
            }));
        }
        for (index, rule) in rules.iter().enumerate() {
            let resolved = resolve(self.view, &self.spec.subject, direction, rule);
            for (family, matching) in resolved.iter().flat_map(Rule::matches) {
                let family = family.map_or("IP", |family| if family == Family::V4 { "IPv4" } else { "IPv6" });
                acls.push((ALLOW, format!("{prefix}/{family}/{index}"), matching));
            }
        }
        let rate = self.spec.log_rate;
        let meter = (rate > 0).then(|| meter(&self.group, direction, rate, &mut self.facts));
        for (priority, name, matching) in acls {
            let allows = priority == ALLOW;
            let (action, log) =
                if allows { ("allow-related", self.spec.log_allows) } else { ("drop", self.spec.log_drops) };
            self.stateful |= allows;
            direction
                .acl(
                    &self.group,
                    (DEFAULT_TIER, priority),
                    &direction.of_group(&self.group, &matching),
                    action,
                )
                .whole("name", Value::optional(Some(rows::acl_name(&name))))
                .whole("log", Value::boolean(log))
                .whole("severity", Value::optional((log && !allows).then_some("warning")))
                .whole("meter", Value::optional(meter.as_deref().filter(|_| log)))
                .add(&mut self.facts);
        }
    }
}

/// A rule of the API as one rule for its numbered ports and one per number of each named port.
pub(super) fn resolve(
    view: &dyn View,
    subject: &PodSelector,
    direction: Direction,
    rule: &PolicyRule,
) -> Vec<Rule> {
    let mut peers = Addresses::default();
    for peer in &rule.peers {
        match peer {
            Peer::Pods(selector) => peers.sets.extend([selector.set_name(None)]),
            Peer::Cidrs(cidrs) => peers.cidrs.extend(cidrs),
            Peer::Nodes(selector) => peers.sets.extend([selector.node_set_name()]),
        }
    }
    let peers = if rule.peers.is_empty() { Vec::new() } else { vec![peers] };
    let (any_port, destinations) = match direction {
        Direction::Ingress => (Rule { sources: peers, ..Rule::default() }, vec![subject.clone()]),
        Direction::Egress => (Rule { destinations: peers, ..Rule::default() }, rule.destinations()),
    };
    let (mut numbered, mut rules) = (any_port.clone(), Vec::new());
    for (protocol, ports) in &rule.ports {
        match ports {
            Ports::All => numbered.ports.entry(*protocol).or_default().push(ALL_PORTS),
            Ports::Range(first, last) => numbered.ports.entry(*protocol).or_default().push(*first..=*last),
            Ports::Named(name) => {
                let sets =
                    destinations.iter().flat_map(|pods| address_sets(view, &pods.with_port(name, *protocol)));
                for (port, set) in sets.filter_map(|(port, set)| Some((port?, set))) {
                    let mut named =
                        Rule { ports: [(*protocol, vec![port..=port])].into(), ..any_port.clone() };
                    if rule.only_pods() {
                        // The set holds only peers.
                        named.destinations.clear();
                    }
                    named.destinations.push(Addresses { sets: [set].into(), ..Addresses::default() });
                    rules.push(named);
                }
            }
        }
    }
    if rule.ports.is_empty() || !numbered.ports.is_empty() {
        rules.push(numbered);
    }
    rules
}

/// Adds the meter that limits a direction's log, and returns its name.
pub(super) fn meter(group: &RowKey, direction: Direction, rate: u32, facts: &mut Facts) -> String {
    let name = format!("{}_{}_meter", group.key, direction.column());
    rows::root(Table::Meter, &name).whole("unit", Value::string("pktps")).ids(&[]).add(facts);
    rows::child(Table::MeterBand, &name, RowKey::new(Table::Meter, &*name), "bands")
        .whole("action", Value::string("drop"))
        .whole("rate", Value::integer(rate.into()))
        .whole("burst_size", Value::integer(1))
        .add(facts);
    name
}

/// No NetworkPolicy separates a pod from its own node, so kubelet probes pass.
pub(super) fn allow_node(
    view: &dyn View,
    node: &str,
    addresses: impl Iterator<Item = IpAddr>,
    facts: &mut Facts,
) {
    if !view.config().enable_np || !view.stores().any_policy() {
        return;
    }
    let group = RowKey::new(Table::PortGroup, names::node_group(node));
    for address in addresses {
        let ip = acl::ip(Family::of(&address));
        for (direction, node, pod) in [(Direction::Ingress, "src", "dst"), (Direction::Egress, "dst", "src")]
        {
            let matching = format!("{ip}.{node} == {address} && {ip}.{pod} == ${}_{ip}", group.key);
            if direction == Direction::Egress && view.config().enable_anp {
                direction.acl(&group, (DEFAULT_TIER, DROP), &matching, "pass").add(facts);
                direction.acl(&group, admin_policy::LAST, &matching, "allow-related").add(facts);
            } else {
                direction.acl(&group, (DEFAULT_TIER, NODE), &matching, "allow-related").add(facts);
            }
        }
    }
}
