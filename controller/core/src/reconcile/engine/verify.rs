//! Verifies each unit's stored facts against a recompile.

use std::sync::Arc;

use super::{Engine, Fingerprints, Recompiled, Recorder, SchemaFacts};
use crate::model::compiled::Facts;
use crate::model::dependencies::ReadKey;
use crate::model::projected::UnitKey;
use crate::model::verify::Differences;
use crate::world::World;

impl Engine {
    /// Recompiles and compares every unit that is stored or that the world requires. `each` gets each unit's
    /// facts.
    pub(crate) fn verify_units(
        &self,
        world: &World,
        schema: &SchemaFacts,
        found: &mut Differences,
        mut each: impl FnMut(Recompiled),
    ) {
        let mut units = world.unit_keys();
        units.extend(self.units().flat_map(|(_, facts)| &facts.needs).cloned().map(UnitKey::Shared));
        let demanded = units.len();
        units.extend(self.units.iter().map(|(unit, _)| unit.clone()));
        found.same(|| "units".into(), &self.units.len(), &demanded);
        for unit in units {
            let recorder = Recorder::new(world, schema);
            let full = (self.compile)(&recorder, &unit);
            let reads = recorder.into_reads();
            let now = Fingerprints::of(&full);
            let mut facts = Arc::new(Facts { kube: Vec::new(), events: Vec::new(), ..full });
            match self.units.by_key(&unit) {
                None => {
                    found.add(|| format!("unit {unit:?} is missing from the engine; its facts are {facts:?}"))
                }
                Some(kept) => {
                    found.same(|| format!("rows of unit {unit:?}"), &kept.facts, &facts);
                    found.same(
                        || format!("Kubernetes objects of unit {unit:?}"),
                        &kept.objects,
                        &now.objects,
                    );
                    found.same(
                        || format!("fingerprints of unit {unit:?}"),
                        &(kept.kube, &kept.events),
                        &(now.kube, &now.events),
                    );
                    let read: Vec<&ReadKey> =
                        kept.reads.iter().filter_map(|id| Some(&self.reads.get(*id)?.0)).collect();
                    found.same(|| format!("reads of unit {unit:?}"), &read, &reads.iter().collect());
                    // Do not hold equal facts in memory twice.
                    if kept.facts == facts {
                        facts = kept.facts.clone();
                    }
                }
            }
            each(Recompiled { unit, old: Arc::default(), new: facts, statement: None });
        }
    }
}
