//! Previews the effect of objects on a copy of the pipeline (`weir plan -f`).

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;

use super::Core;
use crate::model::compiled::Fields;
use crate::model::config::Config;
use crate::model::io::Input;
use crate::model::projected::UnitKey;
use crate::model::watched::Object;

/// A core's inputs. Objects and rows are shared, so this is cheap to take and can be used on another thread.
pub struct Fork {
    config: Config,
    inputs: Vec<Input>,
    unix_s: i64,
}

/// What applying some objects would do.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Preview {
    /// Changes of the northbound database, as in [`Core::plan`].
    pub changes: Vec<String>,
    /// Conditions and events that would report a problem, also on other objects.
    pub problems: BTreeSet<Problem>,
}

/// A failed condition or a warning event.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Problem {
    /// Such as `Subnet blue`.
    pub object: String,
    /// The message of the condition or event.
    pub message: String,
    /// The spec would not take effect.
    pub rejected: bool,
}

impl Core {
    /// `None` until everything is loaded.
    pub fn fork(&self) -> Option<Fork> {
        let replica = self.commit.replica().filter(|_| self.started)?.clone();
        let changes = replica.as_inserts();
        let mut inputs: Vec<_> =
            self.world.lists().map(|(kind, objects)| Input::Listed(kind, objects)).collect();
        inputs.push(Input::NbLoaded { replica, changes, schema: self.schema.0.clone()? });

        Some(Fork { config: Config::clone(&self.world.config), inputs, unix_s: self.unix_s })
    }

    /// Allocates and compiles as a leader would, and returns the units that changed.
    pub(super) fn settle_as_leader(&mut self) -> BTreeSet<UnitKey> {
        self.world.settle_leases(true);
        self.compile()
    }
}

impl Fork {
    /// Applies the objects to the copy. This takes as long as a startup without the lists.
    pub fn apply(self, objects: Vec<Object>) -> Preview {
        let mut core = Core::new(self.config);
        for input in self.inputs {
            core.handle(0, self.unix_s, input);
        }
        core.settle_as_leader();
        core.world.take_events();
        let pending: BTreeSet<_> = core.plan().into_iter().collect();

        let mut units: BTreeSet<_> =
            objects.iter().filter_map(|object| UnitKey::of(&object.reference())).collect();
        let mut pods = Vec::new();
        let first_node = core.node_addresses().into_iter().next().map(|(name, _)| name).unwrap_or_default();
        for mut object in objects {
            let reference = object.reference();
            if let Object::Pod(pod) = &mut object
                && !pod.host_network
                && core.world.object(&reference).is_none()
            {
                // A pod gets its ports only once it is scheduled.
                if pod.node.is_empty() {
                    Arc::make_mut(pod).node = first_node.clone();
                }
                pods.push(reference);
            }
            // A subnet allocates only once the controller has added its finalizer.
            if let Object::Subnet(subnet) = &mut object {
                Arc::make_mut(subnet).meta.finalizers = [crds::keys::FINALIZER.into()].into();
            }
            core.world.insert(self.unix_s, object);
        }
        units.extend(core.settle_as_leader());
        let generated = core.store_generated(&mut units);

        let mut events: Vec<_> = core.world.take_events().into_iter().map(|pending| pending.event).collect();
        let mut problems = BTreeSet::new();
        for unit in &units {
            let facts = core.engine.full(&core.world, &core.schema, unit);
            if let Some(pod) = unit.object()
                && pods.contains(&pod)
                && facts.rows.is_empty()
            {
                let message = "its ports are not previewed, because it would wait for an address".into();
                problems.insert(Problem { object: pod.to_string(), message, rejected: false });
            }
            events.extend(facts.events);
            for fact in facts.kube {
                if let Fields::Condition { r#type, status: false, message, .. } = fact.fields
                    // Some become ready only once their rows are in the database.
                    && (&*r#type == "Validated" || (&*r#type == "Ready" && !generated.contains(&fact.object)))
                {
                    let (object, rejected) = (fact.object.to_string(), &*r#type == "Validated");
                    problems.insert(Problem { object, message: message.to_string(), rejected });
                }
            }
        }
        problems.extend(events.iter().filter(|event| event.warning).map(|event| Problem {
            object: event.object.to_string(),
            message: event.message.to_string(),
            rejected: false,
        }));
        // The conditions and events of a rejection all say the same.
        let rejected: BTreeSet<_> =
            problems.iter().filter(|it| it.rejected).map(|it| it.object.clone()).collect();
        problems.retain(|problem| problem.rejected || !rejected.contains(&problem.object));
        Preview {
            changes: core.plan().into_iter().filter(|line| !pending.contains(line)).collect(),
            problems,
        }
    }
}
