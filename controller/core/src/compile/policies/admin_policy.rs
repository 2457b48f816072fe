//! An AdminNetworkPolicy, BaselineAdminNetworkPolicy or ClusterNetworkPolicy: its port group and ACLs.
//!
//! They use the ACL tiers before and after that of NetworkPolicies. An ACL's priority follows from its own
//! policy alone, so one policy never rewrites another.
//!
//! A policy has the port group `ovn.admin.KIND.NAME`, where `KIND` is `anp`, `banp` or `cnp`. Its ACLs are named
//! `KIND/NAME/DIRECTION/INDEX`, with at most 40 characters of the name. Peers share the address sets of
//! NetworkPolicies. Weir replaces the rows of Kube-OVN's policies.

use std::net::IpAddr;
use std::sync::Arc;

use crds::names;
use ovsdb::Value;

use crate::compile::build::acl::{self, Direction, Rule};
use crate::compile::build::report;
use crate::compile::build::rows::{self, DEFAULT_TIER};
use crate::compile::revocation;
use crate::compile::tenants::service_link::dns;
use crate::compile::view::View;
use crate::compile::{audit, domain_names, peer_sets, policy, security_group};
use crate::model::compiled::{Facts, ObjectRef, RowKey, Table};
use crate::model::cost;
use crate::model::labels::Labels;
use crate::model::projected::{AllocationStatus, SharedUnit};
use crate::model::strings::digest;
use crate::model::validate::summary;
use crate::model::watched::{
    Action, AdminPolicy, AdminRule, AdminSpec, Node, Object, Peer, RANKS, SecurityGroup,
};

/// The tier and priority of the last ACL that a packet can match.
pub(crate) const LAST: (i64, i64) = (DEFAULT_TIER + 1, 0);
const HIGHEST_PRIORITY: i64 = 32767;

/// Those of a policy's pods that get the same ACLs. Most policies have only the default part.
#[derive(Default, PartialEq)]
pub(in crate::compile) struct Part {
    /// Their routing domain, if it shares addresses with another. Its peers have address sets of their own.
    pub(in crate::compile) domain: Option<Arc<str>>,
    /// Security groups decide their ingress in the last tier, where a baseline policy would outrank them.
    pub(in crate::compile) grouped: bool,
}

impl Part {
    fn all(view: &dyn View, spec: &AdminSpec) -> Vec<Self> {
        let stores = view.stores();
        let domains =
            (!spec.address_selectors().is_empty()).then(|| stores.domains(None)).into_iter().flatten();
        let passed =
            spec.baseline && stores.list::<SecurityGroup>().any(|group| security_group::passes(group));
        let domains = [None].into_iter().chain(domains.cloned().map(Some));
        let parts =
            domains.flat_map(|domain| [false, true].map(|grouped| Self { domain: domain.clone(), grouped }));
        parts.filter(|part| passed || !part.grouped).collect()
    }

    fn port_group(&self, policy: &ObjectRef) -> RowKey {
        let mut name = names::admin_group(policy.kind.short_name(), &policy.name);
        if *self != Self::default() {
            name += &format!("{}{}", names::ADMIN_GROUP_PART, digest(&(&self.domain, self.grouped)));
        }
        RowKey::new(Table::PortGroup, name)
    }
}

/// The port group that a port joins, given what sets it apart.
pub(in crate::compile) fn port_group(view: &dyn View, policy: &ObjectRef, mut part: Part) -> RowKey {
    if part != Part::default()
        && let Some(Object::AdminPolicy(_, found)) = view.stores().object(policy)
    {
        part.domain.take_if(|_| found.spec.address_selectors().is_empty());
        part.grouped &= found.spec.baseline;
    }
    part.port_group(policy)
}

pub(in crate::compile) fn compile(
    view: &dyn View,
    object: &ObjectRef,
    policy: &AdminPolicy,
    facts: &mut Facts,
) {
    let spec = &policy.spec;
    Part::all(view, spec).iter().for_each(|part| add_rows(view, (object, spec), part, facts));
    if spec.audit {
        audit::announce(view, object, &policy.meta.uid, facts);
    }

    let ingress = spec.ingress.iter().map(|rule| (rule, Some(&spec.subject)));
    let rules = ingress.chain(spec.egress.iter().map(|rule| (rule, None)));
    let flows = rules.map(|(rule, subject)| cost::of_rule(&rule.traffic, subject, |_, _| 0).flows);
    report::cost(view, facts, object, &policy.meta.uid, flows.sum());
    crate::compile::policy_gaps::without_load_balancers(view, (object, &policy.meta.uid), None, facts);

    let outcome =
        summary(&spec.problems).map_or(Ok(()), |message| report::problem("InvalidNetworkPolicy", message));
    domain_names::resolvers(view, object, policy, facts);
    report::ready(facts, object, &policy.meta.uid, &outcome);
}

fn add_rows(view: &dyn View, (object, spec): (&ObjectRef, &AdminSpec), part: &Part, facts: &mut Facts) {
    let group = part.port_group(object);
    rows::root(Table::PortGroup, &group.key).ids(&[(object.kind.short_name(), &object.name)]).add(facts);
    domain_names::rows(&group, spec, facts);
    if spec.audit {
        return;
    }
    let domains = peer_sets::seen_from_domain(view, part.domain.as_ref());
    for selector in spec.address_selectors() {
        for (_, sets) in peer_sets::of(view, &selector, &domains) {
            rows::need(facts, SharedUnit::AddressSets(sets.into()));
        }
    }
    let ingress = if part.grouped { &[][..] } else { &spec.ingress };
    if let Some(deny) = ingress.iter().find(|rule| rule.action == Action::Deny) {
        let (tier, _) = rank(spec, deny);
        revocation::pass_to_tier(&group, Direction::Ingress.column(), tier, facts);
    }

    for (direction, rules) in [(Direction::Ingress, ingress), (Direction::Egress, &spec.egress)] {
        if !rules.is_empty() {
            // OVN lets replies pass only on switches that have a stateful ACL, and before 25.03.1 it does not
            // track connections that match only `pass` ACLs.
            direction.acl(&group, LAST, &direction.of_group(&group, "ip"), "allow-related").add(facts);
        }
        for rule in rules {
            add_rule(view, (object, spec), part, direction, rule, facts);
        }
    }
}

/// The tier and priority of a rule's ACLs.
pub(crate) fn rank(spec: &AdminSpec, rule: &AdminRule) -> (i64, i64) {
    let tier = if spec.baseline { DEFAULT_TIER + 1 } else { DEFAULT_TIER - 1 };
    (tier, HIGHEST_PRIORITY - i64::from(spec.priority * RANKS + rule.rank))
}

fn add_rule(
    view: &dyn View,
    (object, spec): (&ObjectRef, &AdminSpec),
    part: &Part,
    direction: Direction,
    rule: &AdminRule,
    facts: &mut Facts,
) {
    for peer in rule.traffic.peers.iter().filter(|_| *part == Part::default()) {
        if let Peer::Nodes(selector) = peer {
            add_nodes(view, selector, facts);
        }
    }
    let action = match rule.action {
        Action::Deny => "drop",
        Action::Pass if !spec.baseline => "pass",
        // What passes the last tier is allowed.
        Action::Allow | Action::Pass => "allow-related",
    };
    // An ACL's name has at most 63 characters.
    let name =
        format!("{}/{:.40}/{}/{}", object.kind.short_name(), object.name, direction.name(), rule.index);
    let log = spec.logged.contains(&rule.action);
    let (group, whole) = (&part.port_group(object), Part::default().port_group(object));
    let meter = log.then(|| policy::meter(view, &whole, direction, spec.log_rate, facts)).flatten();
    let domains = peer_sets::seen_from_domain(view, part.domain.as_ref());
    let resolved = policy::resolve(view, &spec.subject, &domains, direction, &rule.traffic);
    let mut matches: Vec<_> = resolved.iter().flat_map(Rule::matches).collect();
    if direction == Direction::Egress {
        matches.extend(dns::peers::matches(view, &spec.subject, &domains, (&rule.traffic, rule.action)));
    }
    for (_, matching) in matches {
        let mut row = direction.acl(group, rank(spec, rule), &direction.of_group(group, &matching), action);
        if direction == Direction::Egress {
            row = row.column("options", domain_names::options(&matching));
        }
        row.whole("name", Value::optional(Some(&*name)))
            .whole("log", Value::boolean(log))
            .whole("severity", Value::optional((log && rule.action == Action::Deny).then_some("warning")))
            .whole("meter", Value::optional(meter.as_deref()))
            .add(facts);
    }
}

/// Adds the address sets of the selected nodes, with the addresses of their status and of the join subnet.
fn add_nodes(view: &dyn View, selector: &Labels, facts: &mut Facts) {
    let sets = selector.node_set_name();
    acl::address_sets(&sets, facts);
    for node in view.stores().list::<Node>().filter(|node| selector.matches(&node.meta.labels)) {
        let listed = node.internal_ips.iter().chain(&node.external_ips);
        let mut addresses: Vec<IpAddr> = listed.filter_map(|text| text.parse().ok()).collect();
        if let AllocationStatus::Held(join) = view.lease(&names::node_port(&node.meta.name)) {
            addresses.extend(join.ips());
        }
        facts.entries.extend(addresses.into_iter().map(|ip| rows::address(&sets, ip)));
    }
}
