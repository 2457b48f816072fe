//! Chooses the rule of each namespace and direction that is written as a [`BlockList`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::block_list::BlockList;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::cost;
use crate::model::dependencies::Name;
use crate::model::selector::sets_in;
use crate::model::watched::{Parsed, PolicySpec};
use crate::stores::{Relation, Store, StoreKey, StoreReader, Stores};

/// A rule that could be written so. The greatest of its namespace and direction is chosen.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    namespace: Arc<str>,
    ingress: bool,
    /// It is in force in this form, and might not fit the budgets in the other.
    settled: bool,
    exceptions: usize,
    rule: RulePlace,
}

/// A policy's name, and a place in its [`PolicySpec::rules`].
type RulePlace = (Arc<str>, usize);

pub(super) struct BlockLists {
    candidates: Relation<Name, Candidate>,
    /// By namespace, and then by whether it is for ingress.
    pub(super) chosen: Store<Arc<str>, bool, (bool, RulePlace)>,
}

impl BlockLists {
    pub(super) fn new() -> Self {
        Self { candidates: Relation::default(), chosen: Store::new(StoreKey::BlockLists) }
    }
}

impl Stores {
    /// Chooses again where policies are marked, and marks those that gain or lose the choice.
    pub(super) fn choose_block_lists(&mut self) {
        let mut changed = BTreeSet::new();
        for name in &self.budgets.stale {
            let candidates = self.reader().block_list_candidates(name);
            let differing = self.budgets.block_lists.candidates.set(name, candidates);
            changed.extend(differing.into_iter().map(|candidate| (candidate.namespace, candidate.ingress)));
        }
        for (namespace, ingress) in changed {
            let former = self.reader().block_list(&namespace, ingress).cloned();
            let lists = &mut self.budgets.block_lists;
            let least = Candidate {
                namespace: namespace.clone(),
                ingress,
                settled: false,
                exceptions: 0,
                rule: RulePlace::default(),
            };
            let rivals = lists
                .candidates
                .keys_from(least)
                .take_while(|it| it.namespace == namespace && it.ingress == ingress);
            let chosen = rivals.last().map(|candidate| candidate.rule.clone());
            self.budgets
                .stale
                .extend(former.iter().chain(&chosen).map(|(name, _)| (namespace.clone(), name.clone())));
            lists.chosen.set(namespace, ingress, chosen.map(|rule| (ingress, rule)));
        }
    }
}

impl<'a> StoreReader<'a> {
    /// The chosen rule of a namespace and direction.
    pub(crate) fn block_list(self, namespace: &Arc<str>, ingress: bool) -> Option<&'a RulePlace> {
        let mut both = self.read(&self.stores.budgets.block_lists.chosen, namespace.clone());
        both.find(|(direction, _)| *direction == ingress).map(|(_, rule)| rule)
    }

    pub(super) fn is_block_list_in_force(
        self,
        policy: &Parsed<PolicySpec>,
        list: &BlockList<'_>,
        ingress: bool,
    ) -> bool {
        let sets = list.sets(&policy.meta.namespace, &policy.meta.name, ingress);
        self.in_force(policy).flat_map(sets_in).any(|name| name == sets)
    }

    fn block_list_candidates(self, (namespace, name): &Name) -> Vec<Candidate> {
        let object = ObjectRef::namespaced(Kind::NetworkPolicy, namespace.clone(), name.clone());
        let policy = match self.get::<Parsed<PolicySpec>>(namespace, name) {
            Some(policy) if !self.is_audited(&object) => policy,
            _ => return Vec::new(),
        };
        let budget = self.object_budget(namespace);
        let mut candidates = Vec::new();
        for (place, (rule, subject)) in policy.spec.rules().enumerate() {
            let Some(list) = BlockList::of(rule) else { continue };
            let ingress = subject.is_some();
            let exceptions = list.exceptions().count();
            let settled = self.is_block_list_in_force(policy, &list, ingress)
                && cost::exceeds(self.cost(namespace, rule, subject).flows * 4, budget);
            if settled || !cost::exceeds(cost::VALUE * exceptions as u64, budget) {
                let rule = (name.clone(), place);
                candidates.push(Candidate {
                    namespace: namespace.clone(),
                    ingress,
                    settled,
                    exceptions,
                    rule,
                });
            }
        }
        candidates
    }
}
