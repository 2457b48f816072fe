//! Expectations: acknowledged writes that the watch has not delivered yet. They prevent duplicate writes, and
//! keep a recreated object from being mistaken for its predecessor.

use serde_json::Value;

use super::json;
use super::plan::{Observed, applied};
use crate::model::io::KubeWrite;

/// An acknowledged write that no watch has shown yet.
pub(super) enum Expectation {
    Patched { uid: String, patch: Value },
    Created { body: Value, instead_of: Option<String> },
    Deleted { uid: String },
}

pub(super) fn expect_write(old: Option<Expectation>, write: KubeWrite) -> Expectation {
    match (old, write) {
        (_, KubeWrite::Apply { uid: Some(uid), body, .. }) => {
            Expectation::Patched { uid: uid.to_string(), patch: applied(&body) }
        }
        (old, KubeWrite::Create { body, .. } | KubeWrite::Apply { body, .. }) => {
            let instead_of = match old {
                Some(Expectation::Deleted { uid }) => Some(uid),
                _ => None,
            };
            Expectation::Created { body, instead_of }
        }
        (_, KubeWrite::Delete { uid, .. }) => Expectation::Deleted { uid: uid.to_string() },
        (old, KubeWrite::Patch { uid, mut patch, .. }) => {
            if let Some(Value::Object(metadata)) = patch.get_mut("metadata") {
                metadata.remove("resourceVersion");
            }
            let patch = match old {
                Some(Expectation::Patched { uid: other, patch: mut all }) if *other == *uid => {
                    // Nulls of both must survive, so merge as documents, not as a patch.
                    overlay(&mut all, patch);
                    all
                }
                _ => patch,
            };
            Expectation::Patched { uid: uid.to_string(), patch }
        }
    }
}

/// Merges one patch into another, so that applying the result is applying both.
fn overlay(all: &mut Value, patch: Value) {
    match (all, patch) {
        (Value::Object(all), Value::Object(patch)) => {
            for (key, value) in patch {
                overlay(all.entry(key).or_insert(Value::Null), value);
            }
        }
        (all, patch) => *all = patch,
    }
}

/// Whether the expectation is unexpired and the watch has neither confirmed nor contradicted it.
pub(super) fn still_expected(
    (expected, until): &(Expectation, u64),
    now_ms: u64,
    watched: Option<&Observed>,
) -> bool {
    let unseen = match (expected, watched) {
        (Expectation::Patched { uid, patch }, Some(o)) => {
            o.uid == *uid && !json::holds(Some(&o.content), patch)
        }
        (Expectation::Patched { .. }, None) => false,
        (Expectation::Created { instead_of, .. }, Some(o)) => instead_of.as_ref() == Some(&o.uid),
        (Expectation::Created { .. }, None) => true,
        (Expectation::Deleted { uid }, Some(o)) => o.uid == *uid && !o.deleting,
        (Expectation::Deleted { .. }, None) => false,
    };
    *until > now_ms && unseen
}

/// The watched object with the expected writes applied.
pub(super) fn effective(expected: Option<&Expectation>, watched: Option<Observed>) -> Option<Observed> {
    match expected {
        None => watched,
        Some(Expectation::Deleted { .. }) => None,
        Some(Expectation::Created { body, .. }) => Some(Observed {
            uid: String::new(),
            resource_version: String::new(),
            generation: 0,
            deleting: false,
            content: body.clone(),
        }),
        Some(Expectation::Patched { patch, .. }) => watched.map(|mut o| {
            json::apply(&mut o.content, patch);
            o
        }),
    }
}
