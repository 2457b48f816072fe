//! Keeps the rows of objects that cannot be listed.
//!
//! A NAT rule needs its EIP, a route its gateway and a router port its Vlan, so a row does not show which kinds it
//! depends on. All rows that a new leader finds without an owner therefore stay until every kind is readable,
//! except those of kinds without which the controller does not start.

use super::Core;
use crate::model::compiled::{Keep, Kind};
use crate::reconcile::commit::claims;

impl Core {
    pub(super) fn note_unreadable(&mut self, kind: Kind) {
        // Objects from an earlier list stay in force.
        if self.world.missing().any(|missing| missing == kind) {
            self.world.replace_all(self.unix_s, kind, Vec::new());
            self.world.stores_mut().set_unreadable(kind, true);
        }
    }

    /// Holds the rows without an owner at a `takeover`, and releases them once all kinds are readable.
    pub(super) fn hold_rows(&mut self, takeover: bool) {
        let hold = self.world.stores().unreadable().next().is_some();
        let keeps = match (hold, takeover) {
            (false, _) => std::mem::take(&mut self.held),
            (true, false) => return,
            (true, true) => {
                let unknown =
                    |key: &_| self.commit.row(key).is_some_and(|row| !claims::of_required_kind(key, row));
                self.commit.strays().filter(|key| unknown(key)).cloned().map(Keep::Row).collect()
            }
        };
        for keep in keeps {
            self.desired.keep(&keep, hold);
            self.commit.touch_kept(&self.desired, &keep);
            self.held.extend(hold.then_some(keep));
        }
    }
}
