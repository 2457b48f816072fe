//! Keeps an election cheap. A follower tracks the ports that a [restore](super::restore) could change, and
//! restores them before they become many.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::allocations::Owner;
use crate::world::World;

/// A follower restores again once this many ports have changed. Tests have few ports.
const MOST_CHANGES: usize = if cfg!(test) { 3 } else { 2000 };

/// The ports whose allocations the next restore must decide.
#[derive(Default)]
pub(super) enum Unconfirmed {
    /// Nothing is restored yet, or this controller has allocated since.
    #[default]
    All,
    /// Those that the last restore `left` unconfirmed, and those that changed since.
    Only { ports: BTreeSet<Arc<str>>, left: usize },
}

impl Unconfirmed {
    pub(in crate::world) fn add(&mut self, port: &Arc<str>) {
        if let Self::Only { ports, .. } = self {
            ports.insert(port.clone());
        }
    }
}

impl World {
    /// The ports whose rows the next restore needs. `None` stands for all.
    pub(crate) fn unconfirmed_ports(&self) -> Option<&BTreeSet<Arc<str>>> {
        match &self.allocations.unconfirmed {
            Unconfirmed::All => None,
            Unconfirmed::Only { ports, .. } => Some(ports),
        }
    }

    /// Whether a follower should restore now, so that little is left for its election.
    pub(crate) fn restore_is_due(&self) -> bool {
        match &self.allocations.unconfirmed {
            Unconfirmed::All => true,
            Unconfirmed::Only { ports, left } => ports.len() > left + MOST_CHANGES,
        }
    }

    /// Starts tracking again after a restore of these ports.
    pub(super) fn note_restored(&mut self, mut ports: BTreeSet<Arc<str>>) {
        let state = &self.allocations;
        ports.retain(|port| {
            let (owner, has_row) = (state.wanted.get(port), state.has_row(port));
            match (owner, self.ipam.lease(port)) {
                // Nothing outranks a pod's own row, and nothing but a change of the port ends its allocation.
                (Some(owner @ (Owner::Pod(..) | Owner::Attachment(..))), Some(allocation)) if has_row => {
                    self.owner_meta(owner).is_none_or(|meta| meta.uid != allocation.owner)
                }
                (None, None) => has_row || self.ips.contains_key(port),
                _ => true,
            }
        });
        self.allocations.unconfirmed = Unconfirmed::Only { left: ports.len(), ports };
    }
}
