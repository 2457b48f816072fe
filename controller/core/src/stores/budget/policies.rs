//! What a NetworkPolicy counts against the budgets, and how much of it is written.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::names;

use super::{Charge, Filled};
use crate::model::block_list::BlockList;
use crate::model::cost::{self, ADDRESSES_PER_ACL, Cost, PORTS_PER_ACL};
use crate::model::dependencies::Name;
use crate::model::selector::{PodSelector, sets_in, without_domains};
use crate::model::strings::digest;
use crate::model::watched::{Parsed, PolicyRule, PolicySpec};
use crate::stores::StoreReader;

/// How much of a policy is written.
pub(crate) struct Verdict {
    pub(crate) flows: u64,
    /// The rules to compile, by their place in [`PolicySpec::rules`].
    pub(crate) rules: BTreeSet<usize>,
    /// Those of them that are written as a [`BlockList`].
    pub(crate) block_lists: BTreeSet<usize>,
    /// Over a budget, the keys of the only allowing ACLs that it may have, [`without_domains`].
    pub(crate) only: Option<BTreeSet<String>>,
}

impl<'a> StoreReader<'a> {
    /// The port group of a policy: Kube-OVN's name, unless it collides. That name does not distinguish `-` from `.`.
    pub(crate) fn policy_group(self, namespace: &str, name: &str) -> String {
        let usual = names::policy_group(namespace, name);
        if self.read(&self.stores.port_group_users, usual.as_str().into()).nth(1).is_some() {
            format!("{usual}_{}", digest(&(namespace, name)))
        } else {
            usual
        }
    }

    pub(crate) fn verdict(self, policy: &Parsed<PolicySpec>) -> Verdict {
        let budget = self.object_budget(&policy.meta.namespace);
        let flows = self.estimate(policy).total();
        let mut only: Option<BTreeSet<String>> = None;
        if (cost::exceeds(flows, budget) || self.is_over_budget(&policy.meta.namespace))
            && !self.in_force(policy).any(is_inherited)
        {
            only = Some(self.in_force(policy).map(without_domains).collect());
        }
        let (mut costs, block_lists) = self.costs(policy, only.is_some());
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

        Verdict { flows, rules: costs.into_iter().map(|(place, _)| place).collect(), block_lists, only }
    }

    /// The cost of each rule by its place, and the places of the block lists. Over a budget, no rule changes its form.
    fn costs(self, policy: &Parsed<PolicySpec>, over: bool) -> (Vec<(usize, Cost)>, BTreeSet<usize>) {
        let namespace = &policy.meta.namespace;
        let mut costs = Vec::new();
        let mut block_lists = BTreeSet::new();
        for (place, (rule, subject)) in policy.spec.rules().enumerate() {
            let ingress = subject.is_some();
            if let Some(list) = BlockList::of(rule)
                && self.block_list(namespace, ingress) == Some(&(policy.meta.name.clone(), place))
                && (!over || self.is_block_list_in_force(policy, &list, ingress))
            {
                let parts = list.rest().into_iter().chain([list.whole()]);
                let mut cost: Cost = parts.map(|part| self.cost(namespace, &part, subject)).sum();
                // A lax policy drops each of three protocols.
                let protocols = if policy.spec.lax == Some(true) { 3 } else { 1 };
                let exceptions = protocols * cost::VALUE * list.exceptions().count() as u64;
                cost.flows += protocols * cost::ACL + exceptions;
                cost.listed += exceptions;
                costs.push((place, cost));
                block_lists.insert(place);
            } else {
                costs.push((place, self.cost(namespace, rule, subject)));
            }
        }
        (costs, block_lists)
    }

    /// The cost of the whole policy.
    fn estimate(self, policy: &Parsed<PolicySpec>) -> Charge {
        let (costs, _) = self.costs(policy, false);
        let rules: Cost = costs.into_iter().map(|(_, cost)| cost).sum();
        let weight =
            if self.has_tenant_budget(&policy.meta.namespace) { cost::TENANT_LIST_WEIGHT } else { 1 };
        let listed = weight * rules.listed;
        let mut charge =
            Charge { listed, ..Charge::flat(cost::ISOLATION + rules.flows - rules.listed + listed) };

        // Named ports multiply a rule's selectors, so those of a policy that is far too large are not listed.
        if self.is_restricted(&policy.meta.namespace)
            && !cost::exceeds(charge.flows, self.isolation().flow_budget)
        {
            charge
                .selectors
                .extend(policy.spec.rules().flat_map(|(rule, subject)| rule.address_selectors(subject)));
        }
        charge
    }

    pub(super) fn cost(self, namespace: &Arc<str>, rule: &PolicyRule, subject: Option<&PodSelector>) -> Cost {
        cost::of_rule(rule, subject, |name, protocol| {
            self.numbers((Some(namespace.clone()), name.into(), protocol)).count() as u64
        })
    }

    pub(super) fn in_force(self, policy: &Parsed<PolicySpec>) -> impl Iterator<Item = &'a str> {
        let group = self.policy_group(&policy.meta.namespace, &policy.meta.name);
        self.read(&self.stores.budgets.in_force, group.into()).map(|acl| &**acl)
    }

    /// A policy over its own budget counts as much as it can have in force.
    pub(super) fn policy_charge(self, (namespace, name): &Name) -> Charge {
        let Some(policy) = self.get(namespace, name) else { return Charge::default() };
        let budget = self.object_budget(namespace);
        let estimate = self.estimate(policy);
        match cost::exceeds(estimate.total(), budget) {
            true if self.in_force(policy).next().is_none() => Charge::flat(cost::ISOLATION),
            true => Charge { listed: budget, is_oversized: true, ..Charge::flat(budget) },
            false => estimate,
        }
    }

    /// The selectors whose address sets a policy needs. A refused rule selects no pods.
    pub(super) fn peers(self, (namespace, name): &Name) -> BTreeSet<Filled> {
        let Some(policy) = self.get::<Parsed<PolicySpec>>(namespace, name) else { return BTreeSet::new() };
        let Verdict { rules, only, .. } = self.verdict(policy);
        let compiled = policy.spec.rules().enumerate().filter(|(place, _)| rules.contains(place));
        let mut peers: Vec<_> =
            compiled.flat_map(|(_, (rule, subject))| rule.address_selectors(subject)).collect();
        if let Some(acls) = only {
            let sets: BTreeSet<&str> = acls.iter().flat_map(|acl| sets_in(acl)).collect();
            peers.retain(|selector| self.address_sets(selector).iter().any(|(_, set)| sets.contains(&**set)));
        }

        let mut filled = BTreeSet::new();
        for selector in peers {
            if selector.crosses_namespaces() && self.is_enclosed(namespace) {
                filled.extend(self.domains(Some(namespace)).map(|vpc| (Some(vpc.clone()), selector.clone())));
            } else {
                filled.insert((None, selector));
            }
        }
        filled
    }
}

/// Whether an ACL has the form that Kube-OVN writes, or an earlier release's unsplit list. Its policy is in force,
/// and is rewritten whole.
fn is_inherited(acl: &str) -> bool {
    [" && ip && ip", " && ip && (ip"].iter().any(|form| acl.contains(form))
        || acl.matches(',').count() >= ADDRESSES_PER_ACL
        || acl.matches("||").count() >= PORTS_PER_ACL
}
