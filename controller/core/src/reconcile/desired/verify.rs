//! Verifies the incremental desired state against a full recompute.

use super::Desired;
use crate::model::verify::Differences;
use crate::reconcile::engine::{Engine, SchemaFacts};
use crate::world::World;

impl Desired {
    /// Compares with a union of the same facts that was built in another order.
    pub(crate) fn verify(&self, fresh: &Desired, found: &mut Differences) {
        let stated = |desired: &Desired| -> Vec<_> {
            let rows = desired.rows.iter();
            rows.map(|(key, list)| {
                let units: Vec<_> = list.iter().map(|c| (c.unit.clone(), c.fact().cloned())).collect();
                (key.clone(), units)
            })
            .collect()
        };
        let (incremental, recomputed) = (stated(self), stated(fresh));
        found.maps("row", incremental.iter().map(|(k, v)| (k, v)), recomputed.iter().map(|(k, v)| (k, v)));
        found.maps("memberships in", &self.members, &fresh.members);
        found.maps("entries of", &self.entries.0, &fresh.entries.0);
        found.maps("needs of", &self.needs, &fresh.needs);
        found.maps("groups of", &self.groups_of, &fresh.groups_of);
        found.maps("conflicts of", &self.conflicts, &fresh.conflicts);
        found.maps("kept row", &self.keeps, &fresh.keeps);
    }
}

impl Engine {
    /// Compiles every unit again, compares, and returns the union of all their facts.
    pub(crate) fn verify(&self, world: &World, schema: &SchemaFacts, found: &mut Differences) -> Desired {
        let mut desired = Desired::default();
        self.verify_units(world, schema, found, |unit| drop(desired.update(&unit)));
        desired
    }
}
