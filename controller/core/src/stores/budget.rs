//! The flow budgets of NetworkPolicies.
//!
//! A policy over its own budget, or in a namespace over its budget, gets no new rows. Those that the database
//! already has stay while the spec asks for them. The database is the only record, so a restart, an upgrade and a
//! lowered budget are the same case.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::names;

use super::{Store, StoreKey, StoreReader, Stores};
use crate::model::cost::{self, ADDRESSES_PER_ACL, Cost, PORTS_PER_ACL};
use crate::model::facts::{Kind, ObjectRef};
use crate::model::keys::Name;
use crate::model::objects::{Parsed, PolicyRule, PolicySpec};
use crate::model::selector::{PodSelector, sets_in};
use crate::model::strings::digest;
use crate::model::verify::Differences;
use crate::selection::Target;

pub(super) struct Budgets {
    /// What each policy counts against its namespace.
    charges: BTreeMap<Name, u64>,
    totals: BTreeMap<Arc<str>, u64>,
    over: Store<Arc<str>, (), ()>,
    /// The keys of the allowing ACLs in the database, by port group.
    pub(super) in_force: Store<Arc<str>, Arc<str>, Arc<str>>,
    /// The selectors whose address sets are filled for each policy. A refused rule selects no pods.
    peers: BTreeMap<Name, Vec<PodSelector>>,
    pub(super) stale: BTreeSet<Name>,
}

/// How much of a policy is written.
pub(crate) struct Verdict<'a> {
    pub(crate) flows: u64,
    /// The rules to compile, by their place in [`PolicySpec::rules`].
    pub(crate) rules: BTreeSet<usize>,
    /// Over a budget, the keys of the only allowing ACLs that it may have.
    pub(crate) only: Option<BTreeSet<&'a str>>,
}

impl Budgets {
    pub(super) fn new() -> Self {
        Self {
            charges: BTreeMap::new(),
            totals: BTreeMap::new(),
            over: Store::new(|name| StoreKey::derived("budget of namespace", name)),
            in_force: Store::new(|name| StoreKey::derived("ACLs of port group", name)),
            peers: BTreeMap::new(),
            stale: BTreeSet::new(),
        }
    }

    pub(super) fn changed(&mut self) -> [&mut Vec<StoreKey>; 2] {
        [&mut self.over.changed, &mut self.in_force.changed]
    }

    pub(super) fn verify(&self, fresh: &Self, found: &mut Differences) {
        found.maps("flows of namespace", &self.totals, &fresh.totals);
        self.over.verify(&fresh.over, found);
    }
}

impl Stores {
    /// Records the creation or deletion of an allowing ACL in a policy's port group.
    pub(crate) fn set_in_force(&mut self, group: &str, acl: &Arc<str>, present: bool) {
        self.budgets.in_force.set(group.into(), acl.clone(), present.then(|| acl.clone()));
        self.review_group(group.split('_').next().unwrap_or(group));
    }

    /// Marks the policies whose usual port group has this name.
    pub(super) fn review_group(&mut self, group: &str) {
        self.budgets.stale.extend(self.port_group_users.group(group.into()).flatten().cloned());
    }

    /// Marks the policies of a namespace.
    pub(super) fn review_namespace(&mut self, namespace: &Arc<str>) {
        let from = ObjectRef::namespaced(Kind::NetworkPolicy, namespace.clone(), "");
        let all = self.objects.range(&from..).map(|(object, _)| object);
        let own = all.take_while(|object| (object.kind, &object.namespace) == (from.kind, namespace));
        self.budgets.stale.extend(own.map(|object| (namespace.clone(), object.name.clone())));
    }

    /// Charges the marked policies, and selects the peers of their rules.
    pub(super) fn settle_budgets(&mut self) {
        let mut namespaces = BTreeSet::new();
        for name in self.budgets.stale.clone() {
            let new = self.reader().charge(&name);
            let old = self.budgets.charges.remove(&name).unwrap_or_default();
            let total =
                self.budgets.totals.remove(&name.0).unwrap_or_default() - old + new.unwrap_or_default();
            self.budgets.totals.extend((total > 0).then(|| (name.0.clone(), total)));
            namespaces.insert(name.0.clone());
            self.budgets.charges.extend(new.map(|new| (name, new)));
        }
        for namespace in namespaces {
            let total = self.budgets.totals.get(&namespace).copied().unwrap_or_default();
            let over = cost::exceeds(total, self.isolation.namespace_flow_budget);
            if over != self.reader().is_over_budget(&namespace) {
                self.review_namespace(&namespace);
                self.budgets.over.set(namespace, (), over.then_some(()));
            }
        }
        for name in std::mem::take(&mut self.budgets.stale) {
            let (new, old) =
                (self.reader().peers(&name), self.budgets.peers.remove(&name).unwrap_or_default());
            for (selectors, add) in [(&new, true), (&old, false)].into_iter().filter(|_| new != old) {
                for selector in selectors.iter().cloned() {
                    self.count_target(Target { selector, owner: None }, add);
                }
            }
            self.budgets.peers.extend((!new.is_empty()).then_some((name, new)));
        }
    }
}

impl<'a> StoreReader<'a> {
    /// Whether a namespace's policies together exceed its budget.
    pub(crate) fn is_over_budget(self, namespace: &Arc<str>) -> bool {
        self.read(&self.stores.budgets.over, namespace.clone()).next().is_some()
    }

    /// The port group of a policy: Kube-OVN's name, unless it collides. That name does not distinguish `-` from `.`.
    pub(crate) fn policy_group(self, namespace: &str, name: &str) -> String {
        let usual = names::policy_group(namespace, name);
        if self.read(&self.stores.port_group_users, usual.as_str().into()).nth(1).is_some() {
            format!("{usual}_{}", digest(&(namespace, name)))
        } else {
            usual
        }
    }

    pub(crate) fn verdict(self, policy: &Parsed<PolicySpec>) -> Verdict<'a> {
        let (namespace, budget) = (&policy.meta.namespace, self.isolation().flow_budget);
        let costs = policy.spec.rules().map(|(rule, subject)| self.cost(namespace, rule, subject));
        let mut costs: Vec<(usize, Cost)> = costs.enumerate().collect();
        let flows = cost::ISOLATION + costs.iter().map(|(_, cost)| cost.flows).sum::<u64>();
        let over = cost::exceeds(flows, budget) || self.is_over_budget(namespace);
        let only =
            over.then(|| self.in_force(policy)).filter(|acls| !acls.iter().any(|acl| is_inherited(acl)));
        if let Some(acls) = &only {
            // A rule that is far longer than these ACLs is not among them, and is not expanded to find that out.
            let written = acls.iter().map(|acl| acl.len() as u64).sum::<u64>();
            let mut room = if acls.is_empty() { None } else { Some(written / 8 + budget / cost::VALUE) };
            costs.sort_by_key(|(_, cost)| cost.terms);
            costs.retain(|(_, cost)| {
                room = room.and_then(|room| room.checked_sub(cost.terms));
                room.is_some()
            });
        }
        Verdict { flows, rules: costs.into_iter().map(|(place, _)| place).collect(), only }
    }

    fn cost(self, namespace: &Arc<str>, rule: &PolicyRule, subject: Option<&PodSelector>) -> Cost {
        cost::of_rule(rule, subject, |name, protocol| {
            self.numbers((Some(namespace.clone()), name.into(), protocol)).count() as u64
        })
    }

    fn in_force(self, policy: &Parsed<PolicySpec>) -> BTreeSet<&'a str> {
        let group = self.policy_group(&policy.meta.namespace, &policy.meta.name);
        self.read(&self.stores.budgets.in_force, group.into()).map(|acl| &**acl).collect()
    }

    /// A policy over its own budget counts as much as it can have in force.
    fn charge(self, (namespace, name): &Name) -> Option<u64> {
        let (policy, budget) = (self.get(namespace, name)?, self.isolation().flow_budget);
        let flows = self.verdict(policy).flows;
        Some(match cost::exceeds(flows, budget) {
            true if self.in_force(policy).is_empty() => cost::ISOLATION,
            true => budget,
            false => flows,
        })
    }

    fn peers(self, (namespace, name): &Name) -> Vec<PodSelector> {
        let Some(policy) = self.get::<Parsed<PolicySpec>>(namespace, name) else { return Vec::new() };
        let Verdict { rules, only, .. } = self.verdict(policy);
        let compiled = policy.spec.rules().enumerate().filter(|(place, _)| rules.contains(place));
        let mut peers: Vec<_> =
            compiled.flat_map(|(_, (rule, subject))| rule.address_selectors(subject)).collect();
        if let Some(acls) = only {
            let sets: BTreeSet<&str> = acls.iter().flat_map(|acl| sets_in(acl)).collect();
            peers.retain(|selector| self.address_sets(selector).iter().any(|(_, set)| sets.contains(&**set)));
        }
        peers
    }
}

/// Whether an ACL has the form that Kube-OVN writes, or an earlier release's unsplit list. Its policy is in force,
/// and is rewritten whole.
fn is_inherited(acl: &str) -> bool {
    [" && ip && ip", " && ip && (ip"].iter().any(|form| acl.contains(form))
        || acl.matches(',').count() >= ADDRESSES_PER_ACL
        || acl.matches("||").count() >= PORTS_PER_ACL
}
