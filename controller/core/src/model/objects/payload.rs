//! What the rest of the controller needs from an object of any kind.

use std::sync::Arc;

use serde::Serialize;
use serde_json::{Value, json};

use super::{Custom, Meta, Migration, Nad, Namespace, Node, Other, Parsed, Pod, Vm, Workload};

/// The behaviour that all kinds share.
pub(crate) trait Payload {
    fn meta(&self) -> &Meta;

    /// Whether two versions look the same to a unit that reads the object from the store.
    fn same_input(&self, _: &Self) -> bool
    where
        Self: Sized,
    {
        true
    }

    /// `spec` and `status`, where Weir writes to them.
    fn content(&self) -> [Option<Value>; 2] {
        [None, None]
    }

    /// See [`Custom::unknown_fields`].
    fn unknown_fields(&self) -> Option<&Arc<str>> {
        None
    }
}

macro_rules! plain_payloads {
    ($($payload:ty),*) => {
        $(impl Payload for $payload {
            fn meta(&self) -> &Meta {
                &self.meta
            }
        })*
    };
}
plain_payloads!(Pod, Node, Namespace, Workload, Nad, Vm, Migration);

impl<S: PartialEq> Payload for Parsed<S> {
    fn meta(&self) -> &Meta {
        &self.meta
    }

    fn same_input(&self, other: &Self) -> bool {
        self.spec == other.spec
    }
}

impl<S: PartialEq + Serialize, T: Serialize> Payload for Custom<S, T> {
    fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Status, labels, annotations and finalizers do not count: a change to them recompiles nothing.
    fn same_input(&self, other: &Self) -> bool {
        let (a, b) = (&self.meta, &other.meta);
        (&a.uid, a.deleting_at) == (&b.uid, b.deleting_at)
            && (&self.spec, &self.unknown_fields) == (&other.spec, &other.unknown_fields)
    }

    fn content(&self) -> [Option<Value>; 2] {
        let parts = [serde_json::to_value(&self.spec), serde_json::to_value(&self.status)];
        parts.map(|part| part.ok().filter(|part| !part.is_null()))
    }

    fn unknown_fields(&self) -> Option<&Arc<str>> {
        self.unknown_fields.as_ref()
    }
}

impl Payload for Other {
    fn meta(&self) -> &Meta {
        &self.meta
    }

    fn content(&self) -> [Option<Value>; 2] {
        [None, Some(json!({ "conditions": self.conditions }))]
    }
}
