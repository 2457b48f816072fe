//! Verifies the index and the pending items against the whole replica.

use std::collections::BTreeSet;

use ovsdb::Uuid;

use super::index::Index;
use super::pending::Item;
use super::{Commit, MemberFact, RowKey};
use crate::model::config::Config;
use crate::model::verify::Differences;
use crate::reconcile::desired::Desired;

impl Commit {
    /// Compares the index with a rebuilt one, and the pending items with a full diff of the desired state and
    /// the replica.
    pub(crate) fn verify(&self, config: &Config, desired: &Desired, found: &mut Differences) {
        let Some(replica) = self.index.replica().filter(|_| self.live) else { return };
        let mut fresh = Index::default();
        fresh.apply(config, replica.clone(), &replica.as_inserts());
        self.index.verify(&fresh, found);

        let keys: BTreeSet<&RowKey> =
            self.index.keys().chain(desired.keys()).chain(self.strays.keys()).collect();
        for key in keys {
            let (clean, strays) = self.compared_row(desired, key);
            let open = self.pending.has(&Item::Row(key.clone()));
            found.same(|| format!("pending write of {key}"), &open, &(clean == Some(false)));
            let known: BTreeSet<Uuid> = self.strays.get(key).cloned().unwrap_or_default();
            found.same(|| format!("stray rows of {key}"), &known, &strays);
            for entry in self.entry_keys(desired, key) {
                let open = self.pending.has(&Item::Entry(key.clone(), entry.clone()));
                let expected = self.entry_change(desired, key, &entry).is_some();
                found.same(|| format!("pending change of entry {entry} of {key}"), &open, &expected);
            }
        }
        let members: BTreeSet<MemberFact> = desired.members().chain(self.index.members()).collect();
        for member in members {
            let open = self.pending.has(&Item::Member(member.clone()));
            let expected = self.compared_member(desired, &member).is_some_and(|(clean, _)| !clean);
            found.same(|| format!("pending change of membership {member:?}"), &open, &expected);
        }
    }
}
