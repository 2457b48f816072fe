//! Verifies that objects that differ from their facts are queued, and that objects without facts are
//! forgotten.

use super::plan::Observed;
use super::writes::{first_write, rfc3339};
use super::{Publish, Source};
use crate::model::compiled::ObjectRef;
use crate::model::verify::Differences;

impl Publish {
    /// Checks every object that is neither queued nor waiting: it must need no write, and have no state
    /// unless it has facts.
    pub(crate) fn verify(&self, unix_s: i64, source: &Source<'_>, found: &mut Differences) {
        if !self.active {
            return;
        }
        let now = rfc3339(unix_s);
        self.last.take();
        let waiting = |object: &ObjectRef| {
            self.places.contains_key(object)
                || self.states.get(object).is_some_and(|state| {
                    state.in_flight.is_some()
                        || state.expected.is_some()
                        || state.blocked_until.is_some()
                        || state.gone.is_some()
                })
        };
        for object in self.states.keys() {
            if !self.units_of.contains_key(object) && !waiting(object) {
                found.add(|| format!("{object} is still tracked but has no facts"));
            }
        }
        for object in self.units_of.keys() {
            if waiting(object) {
                continue;
            }
            let seen = source.world.object(object).map(|o| Observed::of(&o));
            let plan = self.plan(object, seen.as_ref(), &now, source);
            if let Some(write) = first_write(object, seen.as_ref(), &plan, false) {
                found.add(|| format!("{object} differs from its facts but is not queued: {write:?}"));
            }
        }
    }
}
