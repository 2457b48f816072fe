//! Fingerprints of a unit's Kubernetes facts, which are enough to detect a change.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::model::compiled::{EventFact, Facts, ObjectRef};

pub(super) struct Fingerprints {
    pub(super) objects: Box<[ObjectRef]>,
    pub(super) kube: u64,
    pub(super) events: Box<[u64]>,
}

impl Fingerprints {
    pub(super) fn of(facts: &Facts) -> Self {
        let objects = facts.kube.iter().map(|fact| &fact.object);
        let objects: BTreeSet<_> = objects.chain(facts.events.iter().map(|event| &event.object)).collect();
        Self {
            objects: objects.into_iter().cloned().collect(),
            kube: if facts.kube.is_empty() { 0 } else { fingerprint(&facts.kube) },
            events: facts.events.iter().map(event_fingerprint).collect(),
        }
    }
}

/// The fingerprint of an event's text.
pub(crate) fn event_fingerprint(event: &EventFact) -> u64 {
    let mut hasher = DefaultHasher::new();
    event.hash(&mut hasher);
    hasher.finish()
}

fn fingerprint(value: &impl serde::Serialize) -> u64 {
    thread_local! {
        // Serialize into a buffer first, because many small writes to a hasher are slow.
        static TEXT: std::cell::RefCell<Vec<u8>> = const { std::cell::RefCell::new(Vec::new()) };
    }
    TEXT.with_borrow_mut(|text| {
        text.clear();
        // Serializing facts to memory cannot fail.
        let _ = serde_json::to_writer(&mut *text, value);
        let mut hasher = DefaultHasher::new();
        hasher.write(text);
        hasher.finish()
    })
}
