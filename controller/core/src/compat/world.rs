//! The methods of [`World`] that take or return released views and keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::mirror::{Mirror, released};
use super::view::{NodeView, PodView, UnitKey};
use crate::model::compiled::EventFact;
use crate::model::config::Config;
use crate::model::io;
use crate::world::World;

mod own {
    pub(super) use crate::world::UnitEvent as PendingEvent;
}

mirror_struct! {
    /// An event to emit once the unit's rows are committed.
    #[derive(Clone, Debug, PartialEq, Eq)]
    PendingEvent {
        unit: UnitKey,
        event: EventFact,
    }
}

impl World {
    /// An empty world.
    pub fn new(config: Arc<io::Config>) -> Self {
        Self::with_config(Arc::new(Config { base: config, ..Config::default() }))
    }

    /// See [`crate::compile::View::pod`].
    pub fn pod(&self, namespace: &str, name: &str) -> Option<Arc<PodView>> {
        released(&self.pod_view(namespace, name))
    }

    /// See [`crate::compile::View::node`].
    pub fn node(&self, name: &str) -> Option<Arc<NodeView>> {
        released(&self.node_view(name))
    }

    /// Every unit that exists because of an object or a flag.
    pub fn units(&self) -> BTreeSet<UnitKey> {
        released(&self.unit_keys())
    }

    /// The events since the last call.
    pub fn take_news(&mut self) -> Vec<PendingEvent> {
        released(&self.take_events())
    }
}
