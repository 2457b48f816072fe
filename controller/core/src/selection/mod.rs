//! The join of pods and selectors.
//!
//! Pods, namespaces and selectors are indexed by label, so a change visits only what it can
//! match. The result for a pod is a list of [`Membership`]s, which the pod's unit commits in
//! the same transaction as its port.

mod index;
mod targets;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::compiled::ObjectRef;
use crate::model::dependencies::Name;
use crate::model::labels::Labels;
use crate::model::labels::{Anchor, anchors};
use crate::model::selector::{PodSelector, Scope};
use crate::model::strings::StringMap;
use crate::model::watched::NamedPort;
pub(crate) use index::Index;
pub(crate) use targets::targets;

/// What selectors see of a pod.
pub(crate) type Selectable = (StringMap, Arc<[NamedPort]>);

/// A selector and what it fills.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) selector: PodSelector,
    /// The object whose port group it fills; `None` for the selector's address sets.
    pub(crate) owner: Option<ObjectRef>,
}

/// A target that selects a pod, with the number that the pod gives its named port.
pub(crate) type Membership = (Arc<Target>, Option<u16>);

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Selection {
    pods: BTreeMap<Name, Selectable>,
    pods_by_label: Index<(Arc<str>, Anchor), Arc<str>>,
    namespaces: BTreeMap<Arc<str>, StringMap>,
    namespaces_by_label: Index<Anchor, Arc<str>>,
    namespace_selectors: Index<Anchor, Labels>,
    targets: Index<(Scope, Anchor), Arc<Target>>,
}

// Each setter returns the pods whose memberships changed.
impl Selection {
    pub(crate) fn set_pod(&mut self, name: &Name, new: Option<Selectable>) -> Vec<Name> {
        self.watching(vec![name.clone()], |this| {
            let old = this.pods.remove(name);
            for (pod, add) in [(&new, true), (&old, false)] {
                for anchor in pod.iter().flat_map(|(labels, _)| anchors(labels)) {
                    this.pods_by_label.count((name.0.clone(), anchor), name.1.clone(), add);
                }
            }
            this.pods.extend(new.map(|pod| (name.clone(), pod)));
        })
    }

    pub(crate) fn set_namespace(&mut self, name: &Arc<str>, new: Option<StringMap>) -> Vec<Name> {
        let flips = self.scopes(self.namespaces.get(name)) != self.scopes(new.as_ref());
        let pods = if flips { self.pods_in(name, &Labels::default()) } else { Vec::new() };
        self.watching(pods, |this| {
            let old = this.namespaces.remove(name);
            for (labels, add) in [(&new, true), (&old, false)] {
                for anchor in labels.iter().flat_map(anchors) {
                    this.namespaces_by_label.count(anchor, name.clone(), add);
                }
            }
            this.namespaces.extend(new.map(|labels| (name.clone(), labels)));
        })
    }

    /// Adds or removes one use of a target.
    pub(crate) fn count_target(&mut self, target: Target, add: bool) -> Vec<Name> {
        let target = Arc::new(target);
        let PodSelector { scope, labels, .. } = &target.selector;
        let mut changed = false;
        for anchor in labels.anchors() {
            changed |= self.targets.count((scope.clone(), anchor), target.clone(), add);
        }
        match scope {
            _ if !changed => Vec::new(),
            Scope::Namespace(namespace) => self.pods_in(namespace, labels),
            Scope::Namespaces(selector) => {
                for anchor in selector.anchors() {
                    self.namespace_selectors.count(anchor, selector.clone(), add);
                }
                let candidates =
                    selector.anchors().into_iter().flat_map(|anchor| self.namespaces_by_label.get(anchor));
                candidates
                    .filter(|name| self.namespaces.get(*name).is_some_and(|labels| selector.matches(labels)))
                    .flat_map(|namespace| self.pods_in(namespace, labels))
                    .collect()
            }
        }
    }

    pub(crate) fn memberships(&self, name: &Name) -> Vec<Membership> {
        let mut found = Vec::new();
        let Some((labels, ports)) = self.pods.get(name).filter(|_| !self.targets.is_empty()) else {
            return found;
        };
        let mut scopes = self.scopes(self.namespaces.get(&name.0));
        scopes.insert(Scope::Namespace(name.0.clone()));
        for scope in scopes {
            let candidates = anchors(labels).flat_map(|anchor| self.targets.get((scope.clone(), anchor)));
            for target in candidates.filter(|target| target.selector.labels.matches(labels)) {
                found.extend(numbers(&target.selector, ports).map(|port| (target.clone(), port)));
            }
        }
        found
    }

    /// Tests a selector that is not in the index. The result has an item for each membership of the pod.
    pub(crate) fn test(&self, selector: &PodSelector, pod: &Name) -> Vec<Option<u16>> {
        let in_scope = match &selector.scope {
            Scope::Namespace(namespace) => *namespace == pod.0,
            Scope::Namespaces(wanted) => {
                self.namespaces.get(&pod.0).is_some_and(|labels| wanted.matches(labels))
            }
        };
        match self.pods.get(pod) {
            Some((labels, ports)) if in_scope && selector.labels.matches(labels) => {
                numbers(selector, ports).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Makes a change and returns those of the pods whose memberships it changed.
    fn watching(&mut self, pods: Vec<Name>, change: impl FnOnce(&mut Self)) -> Vec<Name> {
        let before: Vec<_> = pods.iter().map(|pod| self.memberships(pod)).collect();
        change(self);
        pods.into_iter()
            .zip(before)
            .filter(|(pod, old)| self.memberships(pod) != *old)
            .map(|(pod, _)| pod)
            .collect()
    }

    /// The namespace selectors that match. A namespace that is not known yet matches none.
    fn scopes(&self, labels: Option<&StringMap>) -> BTreeSet<Scope> {
        let Some(labels) = labels else { return BTreeSet::new() };
        let candidates = anchors(labels).flat_map(|anchor| self.namespace_selectors.get(anchor));
        candidates.filter(|selector| selector.matches(labels)).cloned().map(Scope::Namespaces).collect()
    }

    pub(crate) fn pods_in(&self, namespace: &Arc<str>, selector: &Labels) -> Vec<Name> {
        let anchors = selector.anchors().into_iter();
        anchors
            .flat_map(|anchor| self.pods_by_label.get((namespace.clone(), anchor)))
            .map(|name| (namespace.clone(), name.clone()))
            .filter(|name| self.pods.get(name).is_some_and(|(labels, _)| selector.matches(labels)))
            .collect()
    }
}

/// The numbers that a pod gives a selector's named port, or one `None` if the selector has none.
fn numbers(selector: &PodSelector, ports: &[NamedPort]) -> impl Iterator<Item = Option<u16>> {
    let is_named = |port: &&NamedPort| {
        selector
            .port
            .as_ref()
            .is_some_and(|(name, protocol)| port.name == *name && port.protocol == *protocol)
    };
    ports.iter().filter(is_named).map(|port| Some(port.port)).chain(selector.port.is_none().then_some(None))
}
