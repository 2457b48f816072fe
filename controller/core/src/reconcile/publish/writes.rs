//! The order of writes and the handling of their replies.

use std::sync::Arc;

use serde_json::Value;

use super::expectations::{Expectation, expect_write};
use super::plan::{Observed, Plan};
use super::{BACK_OFF_MS, EXPECTATION_MS, InFlight, Publish};
use crate::model::compiled::ObjectRef;
use crate::model::io::{KubeError, KubeWrite};

impl Publish {
    /// A write was answered.
    pub(crate) fn reply(&mut self, now_ms: u64, id: u64, result: Result<(), KubeError>) {
        let Some(InFlight { object, write }) = self.flights.remove(&id) else { return };
        let state = self.states.entry(object.clone()).or_default();
        state.in_flight = None;
        let again = std::mem::take(&mut state.again);
        let Err(error) = result else {
            state.failures = 0;
            state.invalid = None;
            let until = now_ms + EXPECTATION_MS;
            let old = state.expected.take().map(|(expected, _)| expected);
            state.expected = Some((expect_write(old, write), until));
            self.due.insert((until, object.clone()));
            self.emit_events(&object);
            // Otherwise wait for the watch event or for the expectation to expire.
            if again {
                self.mark(object);
            }
            return;
        };
        self.mark(object.clone());
        let state = self.states.entry(object.clone()).or_default();
        let mut rejection = None;
        match (error, &write) {
            (KubeError::Gone, KubeWrite::Delete { uid, .. }) => {
                let until = now_ms + EXPECTATION_MS;
                state.expected = Some((Expectation::Deleted { uid: uid.to_string() }, until));
                self.due.insert((until, object));
            }
            (KubeError::Gone, KubeWrite::Patch { uid, .. }) => state.gone = Some(uid.to_string()),
            (KubeError::Invalid(message), _) => {
                self.counters.invalid += 1;
                let old = state.invalid.replace(message.clone());
                if old.as_ref() != Some(&message) {
                    rejection = Some(message);
                }
                state.blocked_until = Some(now_ms + BACK_OFF_MS.1);
                self.due.insert((now_ms + BACK_OFF_MS.1, object));
            }
            (KubeError::Gone | KubeError::Exists | KubeError::Retry(_), _) => {
                self.counters.retries += 1;
                state.failures += 1;
                let delay = BACK_OFF_MS.0 << state.failures.min(9).saturating_sub(1);
                let until = now_ms + delay.min(BACK_OFF_MS.1);
                state.blocked_until = Some(until);
                self.due.insert((until, object));
            }
        }
        if let Some(message) = rejection {
            self.refused_event(&write, &message);
        }
    }
}

/// The write of a plan that comes first.
pub(super) fn first_write(
    object: &ObjectRef,
    seen: Option<&Observed>,
    plan: &Plan,
    expecting: bool,
) -> Option<KubeWrite> {
    let object = object.clone();
    if let Some(body) = &plan.create {
        return Some(KubeWrite::Create { object, body: body.clone() });
    }
    if let (Some(body), None) = (&plan.apply, seen) {
        return Some(KubeWrite::Apply { object, uid: None, body: body.clone() });
    }
    // The UID of a created object is unknown until the watch delivers it.
    let seen = seen.filter(|o| !o.uid.is_empty())?;
    let uid: Arc<str> = seen.uid.as_str().into();
    if let Some(body) = &plan.apply {
        return Some(KubeWrite::Apply { object, uid: Some(uid), body: body.clone() });
    }
    let patch = |status, patch: &Value| {
        // An optimistic patch needs the resource version from the previous write.
        let optimistic = patch.get("metadata").is_some_and(|m| m.get("resourceVersion").is_some());
        (!(optimistic && expecting)).then(|| KubeWrite::Patch {
            object: object.clone(),
            uid: uid.clone(),
            status,
            patch: patch.clone(),
        })
    };
    match (&plan.main, &plan.status) {
        (Some(main), _) => patch(false, main),
        (None, Some(status)) => patch(true, status),
        (None, None) if plan.delete => Some(KubeWrite::Delete { object, uid }),
        (None, None) => None,
    }
}

pub(super) fn rfc3339(unix_s: i64) -> String {
    jiff::Timestamp::from_second(unix_s).map(|t| t.to_string()).unwrap_or_default()
}
