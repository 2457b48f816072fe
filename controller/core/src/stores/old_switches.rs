//! The nodes whose Open vSwitch can hang on metered packets. They exist only during an upgrade or a migration.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{keys, ovn_release};

use super::{StoreKey, StoreReader, Stores};
use crate::model::watched::Object;

#[derive(Debug, Default, PartialEq)]
pub(super) struct OldSwitches(BTreeSet<Arc<str>>);

/// The daemon reports the version before the chassis, so a new node never counts. Earlier daemons report none.
fn with_old_switch(object: Option<&Object>) -> Option<&Arc<str>> {
    let Some(Object::Node(node)) = object else { return None };
    let annotations = &node.meta.annotations;

    let is_safe =
        annotations.get(keys::OVS_VERSION).is_some_and(|version| ovn_release::meters_any_packet(version));
    (annotations.contains_key(keys::CHASSIS) && !is_safe).then_some(&node.meta.name)
}

impl Stores {
    pub(super) fn note_switch(&mut self, old: Option<&Object>, new: Option<&Object>) {
        let nodes = &mut self.old_switches.0;
        let had_none = nodes.is_empty();

        if let Some(node) = with_old_switch(old) {
            nodes.remove(node);
        }
        nodes.extend(with_old_switch(new).cloned());
        self.changed.extend((nodes.is_empty() != had_none).then_some(StoreKey::AnyOldSwitch));
    }
}

impl StoreReader<'_> {
    pub(crate) fn has_old_switch(self) -> bool {
        self.record(StoreKey::AnyOldSwitch);
        !self.stores.old_switches.0.is_empty()
    }
}
