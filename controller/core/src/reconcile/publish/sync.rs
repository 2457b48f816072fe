//! Syncs one object: applies expectations to the watched state and writes what differs from its facts.

use std::sync::Arc;

use crds::keys::NEAR_OVN_LIMIT;

use super::expectations::{effective, still_expected};
use super::plan::{self, Observed, Plan};
use super::writes::first_write;
use super::{COMMIT_FAILED, Publish, Source};
use crate::model::compiled::{Facts, Fields, Gate, ObjectRef};
use crate::model::io::KubeWrite;
use crate::model::projected::UnitKey;

impl Publish {
    /// Compares one object with the facts about it.
    pub(super) fn sync_object(
        &mut self,
        now_ms: u64,
        now: &str,
        object: &ObjectRef,
        source: &Source<'_>,
    ) -> Option<KubeWrite> {
        let watched = source.world.object(object).map(|o| Observed::of(&o));
        let state = self.states.entry(object.clone()).or_default();
        if state.in_flight.is_some() {
            state.again = true;
            return None;
        }
        if !state.expected.as_ref().is_some_and(|b| still_expected(b, now_ms, watched.as_ref())) {
            state.expected = None;
        }
        if state.gone.is_some() && state.gone.as_ref() != watched.as_ref().map(|o| &o.uid) {
            state.gone = None;
        }
        if state.blocked_until.is_some_and(|until| until <= now_ms) {
            state.blocked_until = None;
        }
        if state.blocked_until.is_some() || state.gone.is_some() {
            return None;
        }
        let seen = effective(state.expected.as_ref().map(|(b, _)| b), watched);
        let expecting = state.expected.is_some();
        let plan = self.plan(object, seen.as_ref(), now, source);
        if plan.drift {
            self.drift.insert(object.clone());
        } else {
            self.drift.remove(object);
        }
        let write = first_write(object, seen.as_ref(), &plan, expecting);
        if write.is_some() {
            if let Some(state) = self.states.get_mut(object) {
                state.again = plan.parts() > 1;
            }
            self.keep_last(object);
        } else if plan.is_empty() {
            self.drop_normal_events(object);
            // Also clear the back-off: the failed write is obsolete, and a later object of this name starts
            // fresh.
            if self.states.get(object).is_some_and(|state| state.expected.is_none()) {
                self.states.remove(object);
            }
            self.drop_cached_facts(object, source);
        }
        write
    }

    /// Caches the facts behind a write, which are needed again soon.
    fn keep_last(&mut self, object: &ObjectRef) {
        let last = self.last.borrow();
        if let Some((unit, facts)) = &*last
            && self.units_of.get(object).is_some_and(|units| units.contains(unit))
        {
            self.recent.keep(unit, facts);
        }
    }

    /// The object is in sync. Drops the cached facts of its units if their other objects are too.
    fn drop_cached_facts(&mut self, object: &ObjectRef, source: &Source<'_>) {
        if self.recent.is_empty() {
            return;
        }

        let Self { units_of, open, places, states, recent, .. } = self;
        let waiting = |object: &ObjectRef| {
            let state = states.get(object);
            places.contains_key(object)
                || state.is_some_and(|state| state.in_flight.is_some() || state.expected.is_some())
        };
        for unit in units_of.get(object).into_iter().flatten().filter(|unit| !open.contains(*unit)) {
            if !source.engine.objects(unit).iter().any(waiting) {
                recent.remove(unit);
            }
        }
    }

    pub(super) fn facts(&self, unit: &UnitKey, source: &Source<'_>) -> Arc<Facts> {
        if let Some(facts) = self.recent.get(unit) {
            return facts.clone();
        }
        let mut last = self.last.borrow_mut();
        if let Some((of, facts)) = &*last
            && of == unit
        {
            return facts.clone();
        }
        let facts = source.facts(unit);
        *last = Some((unit.clone(), facts.clone()));
        facts
    }

    pub(super) fn plan(
        &self,
        object: &ObjectRef,
        seen: Option<&Observed>,
        now: &str,
        source: &Source<'_>,
    ) -> Plan {
        let facts: Vec<(&UnitKey, Arc<Facts>)> = self
            .units_of
            .get(object)
            .into_iter()
            .flatten()
            .map(|unit| (unit, self.facts(unit, source)))
            .collect();
        let mut fields: Vec<&Fields> = Vec::new();
        for (unit, facts) in &facts {
            let open = self.open.contains(*unit);
            let here = facts.kube.iter().filter(|fact| {
                fact.object == *object
                    && (fact.gate == Gate::Now || !open)
                    && fact.uid.as_ref().is_none_or(|uid| seen.is_some_and(|o| *o.uid == **uid))
            });
            fields.extend(here.map(|fact| &fact.fields));
        }
        let failure = self.failure_condition(object, seen);
        // Keep one `Error` condition, or the two would overwrite each other forever. A commit failure takes
        // precedence, and commit success is the fallback.
        let is_error =
            |fields: &&Fields| matches!(fields, Fields::Condition { r#type, .. } if &**r#type == "Error");
        match &failure {
            Some(Fields::Condition { status: false, .. }) if fields.iter().any(is_error) => {}
            Some(failure) => {
                fields.retain(|fields| !is_error(fields));
                fields.push(failure);
            }
            None => {}
        }

        let ended = ended_limit_warning(seen, &fields);
        plan::plan(object.kind, seen, fields.into_iter().chain(&ended), now)
    }

    /// The `Error` condition of a kubeovn.io object: true while its rows cannot be written.
    fn failure_condition(&self, object: &ObjectRef, seen: Option<&Observed>) -> Option<Fields> {
        let unit = UnitKey::of(object).filter(|_| object.kind.is_custom())?;
        let condition = |status, message: &str| Fields::Condition {
            r#type: "Error".into(),
            status,
            reason: COMMIT_FAILED.into(),
            message: message.into(),
        };
        if let Some(error) = self.failing.get(&unit) {
            return Some(condition(true, error));
        }
        let stale = is_true(seen?, "Error", COMMIT_FAILED);
        stale.then(|| condition(false, "all rows are in the database"))
    }
}

/// The condition [`NEAR_OVN_LIMIT`] as false, if the object has it and no unit states it any more.
fn ended_limit_warning(seen: Option<&Observed>, fields: &[&Fields]) -> Option<Fields> {
    let states =
        |fields: &&Fields| matches!(fields, Fields::Condition { r#type, .. } if &**r#type == NEAR_OVN_LIMIT);
    (is_true(seen?, NEAR_OVN_LIMIT, NEAR_OVN_LIMIT) && !fields.iter().any(states)).then(|| {
        Fields::Condition {
            r#type: NEAR_OVN_LIMIT.into(),
            status: false,
            reason: "EnoughRoom".into(),
            message: "".into(),
        }
    })
}

/// Whether an object has a true condition of this type and reason.
fn is_true(seen: &Observed, kind: &str, reason: &str) -> bool {
    let conditions = seen.content["status"]["conditions"].as_array();
    conditions
        .into_iter()
        .flatten()
        .any(|it| it["type"] == kind && it["status"] == "True" && it["reason"] == reason)
}
