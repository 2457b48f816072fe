//! A NetworkPolicy: its port group, ACLs and log meters.
//!
//! The ACLs depend on no pod's labels or addresses. Pods put themselves into port groups and
//! address sets ([`super::selected`]), in the transaction that creates their port.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::net::{self, Family};
use crds::{keys, names};
use ovsdb::Value;

use super::acl::{ALL_PORTS, Addresses, Direction, Rule};
use super::rows::{self, DEFAULT_TIER};
use super::{audit, domain_names, meters, policy_gaps};
use crate::compile::View;
use crate::model::cost;
use crate::model::facts::{Facts, Kind, ObjectRef, RowKey, Table};
use crate::model::isolation::{OVER_BUDGET, RESTRICTED};
use crate::model::objects::{Parsed, Peer, PolicyRule, PolicySpec, Ports};
use crate::model::selector::{PodSelector, sets_in};
use crate::model::strings::digest;
use crate::model::validate::summary;
use crate::model::view::SharedUnit;
use crate::stores::Verdict;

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
    let Some(parsed) = view.stores().get::<Parsed<PolicySpec>>(namespace, name) else { return facts };
    let spec = &parsed.spec;
    let object = ObjectRef::namespaced(Kind::NetworkPolicy, namespace.clone(), name.clone());
    if !view.config().enable_np {
        let message = "this policy is not enforced: kube-ovn-controller runs with --enable-np=false";
        rows::warning(&mut facts, &object, &spec.uid, "NetworkPolicyDisabled", message);
        return facts;
    }
    for problem in &spec.problems {
        rows::warning(&mut facts, &object, &spec.uid, "InvalidNetworkPolicy", problem);
    }
    if spec.rules().any(|(rule, _)| *rule != PolicyRule::default()) {
        let mut clients = spec.ingress.iter().flatten().flat_map(PolicyRule::pods);
        let only = (!clients.any(PodSelector::crosses_namespaces)).then_some(namespace);
        policy_gaps::without_load_balancers(view, (&object, &spec.uid), only, &mut facts);
    }
    if audit::applies(view, (&object, spec), &mut facts) {
        return facts;
    }
    let verdict = view.stores().verdict(parsed);
    let excess = excess(view, namespace, verdict.flows);
    let Some(group) = own_group(view, &object) else {
        let message = format!("{excess}, so this policy isolates its pods and allows nothing");
        rows::warning(&mut facts, &object, &spec.uid, OVER_BUDGET, &message);
        return facts;
    };
    rows::root(Table::PortGroup, &group.key).ids(&[("np", &format!("{namespace}/{name}"))]).add(&mut facts);
    let domains = domains(view, namespace);
    let mut policy =
        Policy { view, spec, object, group, facts, verdict, domains, refused: Vec::new(), stateful: false };
    let mut first = 0;
    for (direction, rules) in directions(spec) {
        policy.isolate(direction, rules, first);
        first += rules.len();
    }
    let Policy { object, group, mut facts, refused, stateful, .. } = policy;
    if !stateful {
        make_stateful(&group, &mut facts);
    }
    if let Some(rules) = summary(&refused) {
        let message = format!("{excess}, so these rules allow nothing new: {rules}");
        rows::warning(&mut facts, &object, &spec.uid, OVER_BUDGET, &message);
    }
    facts
}

/// The directions that a policy isolates.
fn directions(spec: &PolicySpec) -> impl Iterator<Item = (Direction, &[PolicyRule])> {
    let both = [(Direction::Ingress, &spec.ingress), (Direction::Egress, &spec.egress)];
    both.into_iter().filter_map(|(direction, rules)| Some((direction, rules.as_deref()?)))
}

/// Says which budget a refused policy is over.
fn excess(view: &dyn View, namespace: &str, flows: u64) -> String {
    let settings = view.stores().isolation();
    if cost::exceeds(flows, settings.flow_budget) {
        format!(
            "the policy needs about {flows} flows on a node, more than --flow-budget={}",
            settings.flow_budget
        )
    } else {
        format!(
            "the policies of namespace {namespace} need more than --namespace-flow-budget={} flows on a node, this \
             one about {flows}",
            settings.namespace_flow_budget
        )
    }
}

/// Adds an ACL that matches nothing. OVN lets replies pass only on switches that have a stateful one.
fn make_stateful(group: &RowKey, facts: &mut Facts) {
    Direction::Ingress.acl(group, (DEFAULT_TIER, ALLOW), "0", "allow-related").add(facts);
}

fn drop_priority(view: &dyn View, direction: Direction) -> i64 {
    if direction == Direction::Egress && view.config().enable_anp { LATE_DROP } else { DROP }
}

/// The port group in the key of an ACL that a policy's rule may have written.
pub(crate) fn group_of_rule(acl: &str) -> Option<&str> {
    let parts: Vec<&str> = acl.strip_prefix("Port_Group:")?.splitn(5, '|').collect();
    let [group, _, _, priority, matching] = parts[..] else { return None };
    (priority.parse() == Ok(ALLOW) && matching != "0").then_some(group)
}

/// `None` for a new policy in a namespace over its budget.
fn own_group(view: &dyn View, policy: &ObjectRef) -> Option<RowKey> {
    let (stores, namespace) = (view.stores(), &policy.namespace);
    let name = stores.policy_group(namespace, &policy.name);
    (!stores.is_over_budget(namespace) || stores.in_database(Table::PortGroup, &name))
        .then(|| RowKey::new(Table::PortGroup, name))
}

fn refused_group(namespace: &str, direction: Direction) -> RowKey {
    RowKey::new(
        Table::PortGroup,
        format!("{}{}_{}", names::REFUSED_GROUP, names::dot_form(namespace), direction.name()),
    )
}

/// The port groups that a policy's pods join.
pub(super) fn port_groups(view: &dyn View, policy: &ObjectRef) -> Vec<RowKey> {
    if view.stores().is_audited(policy) {
        return Vec::new();
    }
    if let Some(group) = own_group(view, policy) {
        return vec![group];
    }
    let parsed = view.stores().get::<Parsed<PolicySpec>>(&policy.namespace, &policy.name);
    let isolated = parsed.into_iter().flat_map(|parsed| directions(&parsed.spec));
    isolated.map(|(direction, _)| refused_group(&policy.namespace, direction)).collect()
}

/// Adds the port groups that a namespace's refused policies share, so that any number of them costs the same.
pub(super) fn isolate_refused(view: &dyn View, namespace: &Arc<str>, facts: &mut Facts) {
    if !view.config().enable_np || !view.stores().is_over_budget(namespace) {
        return;
    }
    for direction in [Direction::Ingress, Direction::Egress] {
        let (group, rank) =
            (refused_group(namespace, direction), (DEFAULT_TIER, drop_priority(view, direction)));
        rows::root(Table::PortGroup, &group.key).ids(&[]).add(facts);
        direction.acl(&group, rank, &direction.of_group(&group, "ip"), "drop").add(facts);
        make_stateful(&group, facts);
    }
}

/// The routing domains of a namespace's pods, among those that share addresses.
fn domains(view: &dyn View, namespace: &Arc<str>) -> Vec<Arc<str>> {
    let stores = view.stores();
    if !stores.any_restricted() {
        return Vec::new();
    }
    let subnets = view.namespace_subnets(namespace);
    let bound = subnets.iter().filter_map(|subnet| Some(&stores.domain(subnet)?.name));
    BTreeSet::from_iter(stores.domains(Some(namespace)).chain(bound)).into_iter().cloned().collect()
}

/// The common name of the address sets for those of a selector's pods whose addresses count in one domain only.
pub(super) fn domain_sets(sets: &str, domain: &str) -> String {
    format!("{sets}.{}", digest(&domain))
}

/// The address sets of a selector as pods in these domains see it, each with its number of the named port.
pub(super) fn address_sets(
    view: &dyn View,
    selector: &PodSelector,
    domains: &[Arc<str>],
) -> Vec<(Option<u16>, String)> {
    let common = view.stores().address_sets(selector);
    let domains = domains.iter().filter(|_| selector.crosses_namespaces());
    let own =
        domains.flat_map(|domain| common.iter().map(move |(port, sets)| (*port, domain_sets(sets, domain))));
    common.iter().cloned().chain(own).collect()
}

struct Policy<'a> {
    view: &'a dyn View,
    spec: &'a PolicySpec,
    object: ObjectRef,
    group: RowKey,
    facts: Facts,
    verdict: Verdict<'a>,
    domains: Vec<Arc<str>>,
    /// The rules that are not written in full.
    refused: Vec<String>,
    /// It has an `allow-related` ACL.
    stateful: bool,
}

impl Policy<'_> {
    /// `first` is the place of the first rule among all of the policy's.
    fn isolate(&mut self, direction: Direction, rules: &[PolicyRule], first: usize) {
        let ObjectRef { namespace, name, .. } = self.object.clone();
        let dhcp = match direction {
            Direction::Ingress => [("ip4", 67, 68), ("ip6", 547, 546)],
            Direction::Egress => [("ip4", 68, 67), ("ip6", 546, 547)],
        };
        let lax = self.spec.lax.unwrap_or(self.view.config().np_lax);
        let prefix = format!("np/{name}.{namespace}/{}", direction.name());
        let isolated = if lax { "(tcp || udp || sctp)" } else { "ip" };
        let mut acls =
            vec![(drop_priority(self.view, direction), format!("{namespace}/{name}"), isolated.to_owned())];
        if lax {
            acls.extend(dhcp.map(|(ip, from, to)| {
                (ALLOW, format!("{prefix}/dhcp"), format!("{ip} && udp.src == {from} && udp.dst == {to}"))
            }));
        }
        for (index, rule) in rules.iter().enumerate() {
            let (matches, complete) = self.affordable(direction, rule, first + index);
            self.refused.extend((!complete).then(|| format!("{}[{index}]", direction.name())));
            for (family, matching) in matches {
                for sets in sets_in(&matching) {
                    rows::need(&mut self.facts, SharedUnit::AddressSets(sets.into()));
                }
                let family = family.map_or("IP", |family| if family == Family::V4 { "IPv4" } else { "IPv6" });
                acls.push((ALLOW, format!("{prefix}/{family}/{index}"), matching));
            }
        }
        let meter = self.spec.log_drops.then(|| self.meter(direction)).flatten();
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

    /// The matches of a rule that the budget allows, and whether those are all.
    fn affordable(
        &self,
        direction: Direction,
        rule: &PolicyRule,
        place: usize,
    ) -> (Vec<(Option<Family>, String)>, bool) {
        if !self.verdict.rules.contains(&place) {
            return (Vec::new(), false);
        }
        let resolved = resolve(self.view, &self.spec.subject, &self.domains, direction, rule);
        let mut matches: Vec<_> = resolved.iter().flat_map(Rule::matches).collect();
        let all = matches.len();
        if let Some(in_force) = &self.verdict.only {
            matches.retain(|(_, matching)| {
                let (group, matching) = (&self.group, direction.of_group(&self.group, matching));
                in_force.contains(&*rows::acl_key(
                    group.table,
                    &group.key,
                    direction.column(),
                    DEFAULT_TIER,
                    ALLOW,
                    &matching,
                ))
            });
        }
        let complete = matches.len() == all;
        (matches, complete)
    }

    /// The meter of the policy's log. All policies of a restricted namespace share one.
    fn meter(&mut self, direction: Direction) -> Option<String> {
        let (stores, namespace) = (self.view.stores(), &self.object.namespace);
        let shared =
            meters::log_name(self.view, "namespace", namespace).filter(|_| stores.is_restricted(namespace));
        if shared.is_some() && self.spec.log_rate > 0 {
            let message =
                format!("annotation {} has no effect in a restricted namespace", keys::ACL_LOG_METER_RATE);
            rows::warning(&mut self.facts, &self.object, &self.spec.uid, RESTRICTED, &message);
        }
        shared.or_else(|| meter(self.view, &self.group, direction, self.spec.log_rate, &mut self.facts))
    }
}

/// A rule of the API as one rule for its numbered ports and one per number of each named port.
pub(super) fn resolve(
    view: &dyn View,
    subject: &PodSelector,
    domains: &[Arc<str>],
    direction: Direction,
    rule: &PolicyRule,
) -> Vec<Rule> {
    let mut peers = Addresses::default();
    for peer in &rule.peers {
        match peer {
            Peer::Pods(selector) => {
                peers.sets.extend(address_sets(view, selector, domains).into_iter().map(|(_, sets)| sets))
            }
            // A negated match costs OVN about twenty times the flows.
            Peer::Block(cidr, except) => peers.cidrs.extend(net::subtract(*cidr, except)),
            Peer::Cidrs(cidrs) => peers.cidrs.extend(cidrs),
            Peer::Nodes(selector) => peers.sets.extend([selector.node_set_name()]),
            Peer::Domains(names) => {
                peers.sets.extend(names.iter().map(|name| domain_names::sets(&name.resolver)))
            }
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
                let sets = destinations
                    .iter()
                    .flat_map(|pods| address_sets(view, &pods.with_port(name, *protocol), domains));
                for (port, set) in sets.filter_map(|(port, set)| Some((port?, set))) {
                    // With only pods as peers, the set holds no others.
                    let destinations =
                        if rule.only_pods() { Vec::new() } else { any_port.destinations.clone() };
                    let ports = [(*protocol, vec![port..=port])].into();
                    let mut named = Rule { sources: any_port.sources.clone(), destinations, ports };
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

/// Adds the meter that limits a direction's log, and returns its name. A `rate` of 0 leaves it to the controller's.
pub(super) fn meter(
    view: &dyn View,
    group: &RowKey,
    direction: Direction,
    rate: u32,
    facts: &mut Facts,
) -> Option<String> {
    let usual = view.stores().isolation().control_plane_rate;
    let (rate, burst) = if rate > 0 { (rate, 1) } else { (usual, usual) };
    let name = (rate > 0).then(|| format!("{}_{}_meter", group.key, direction.column()));
    name.inspect(|name| meters::add(name, rate, burst, facts))
}
