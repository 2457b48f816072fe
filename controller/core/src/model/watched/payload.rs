//! What the rest of the controller needs from an object of any kind.

use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

use super::{Custom, Meta, Migration, Nad, Namespace, Node, Parsed, Pod, Vm, Workload};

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

/// Payloads, each with the fields that units read from the store.
macro_rules! plain_payloads {
    ($($payload:ident: $($($field:ident).+)*),*) => {
        $(impl Payload for $payload {
            fn meta(&self) -> &Meta {
                &self.meta
            }

            fn same_input(&self, _other: &Self) -> bool {
                true $(&& self.$($field).+ == _other.$($field).+)*
            }
        })*
    };
}
plain_payloads!(Pod: node phase ready agent_image, Node: meta.labels internal_ips external_ips network_unavailable, Workload: image, Nad: kind, Vm:, Migration:);

impl Payload for Namespace {
    fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Policies read the labels, to find out whether they select the other side of a service link.
    fn same_input(&self, other: &Self) -> bool {
        self.meta.labels == other.meta.labels
    }
}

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

    /// The status does not count: a change to it recompiles nothing.
    fn same_input(&self, other: &Self) -> bool {
        (&self.spec, &self.unknown_fields) == (&other.spec, &other.unknown_fields)
    }

    fn content(&self) -> [Option<Value>; 2] {
        let parts = [serde_json::to_value(&self.spec), serde_json::to_value(&self.status)];
        parts.map(|part| part.ok().filter(|part| !part.is_null()))
    }

    fn unknown_fields(&self) -> Option<&Arc<str>> {
        self.unknown_fields.as_ref()
    }
}
