//! The ports on which the pods of exported Services may have open connections.
//!
//! A link's filter admits the addresses of those pods. If a pod stays in one export and another is removed, only the
//! port tells their connections apart.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::watched::Protocol;

/// The most ports that are remembered as revoked, and as former ones of each Service. They bound an annotation.
const MOST_REVOKED: usize = 128;
const MOST_FORMER: usize = 8;

pub(super) type Ports = BTreeSet<(Protocol, u16)>;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TargetPorts {
    /// By exported Service, its present and former target ports.
    exported: BTreeMap<String, Ports>,
    /// Those of removed exports that no remaining one has.
    revoked: Ports,
}

impl TargetPorts {
    /// The ports to close. Without exports no pod is admitted, but a later export could readmit a connection.
    pub(super) fn closed(&self) -> impl Iterator<Item = (Protocol, u16)> {
        self.revoked.iter().copied().filter(|_| !self.exported.is_empty())
    }

    /// The next state, given the present target ports of each exported Service.
    pub(super) fn next(&self, mut exported: BTreeMap<String, Ports>) -> Self {
        for (name, ports) in &mut exported {
            let Some(earlier) = self.exported.get(name) else { continue };
            let former: Ports = earlier.difference(ports).copied().take(MOST_FORMER).collect();
            ports.extend(former);
        }

        let removed = self.exported.iter().filter(|(name, _)| !exported.contains_key(*name));
        let candidates = removed.flat_map(|(_, ports)| ports).chain(&self.revoked);
        let is_unused = |port: &&(Protocol, u16)| !exported.values().any(|ports| ports.contains(port));
        let revoked = candidates.filter(is_unused).copied().take(MOST_REVOKED).collect();

        Self { exported, revoked }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each Service with its target port.
    type Exports<'a> = &'a [(&'a str, u16)];

    fn next(before: &TargetPorts, exports: Exports<'_>) -> (TargetPorts, Vec<u16>) {
        let exports = exports.iter().map(|(name, port)| (name.to_string(), [(Protocol::Tcp, *port)].into()));
        let after = before.next(exports.collect());
        let revoked = after.closed().map(|(_, port)| port).collect();
        (after, revoked)
    }

    #[test]
    fn a_port_is_closed_while_no_export_has_it() {
        let mut state = TargetPorts::default();
        let steps: [(Exports<'_>, &[u16]); 8] = [
            (&[("web", 80), ("admin", 90), ("alias", 80)], &[]),
            (&[("web", 80), ("admin", 91)], &[]),
            (&[("web", 80)], &[90, 91]),
            (&[("web", 80)], &[90, 91]),
            (&[("web", 90)], &[91]),
            (&[("other", 70)], &[80, 90, 91]),
            (&[], &[]),
            (&[("web", 80)], &[70, 90, 91]),
        ];

        for (exports, expected) in steps {
            let (after, revoked) = next(&state, exports);
            assert_eq!(revoked, expected, "{exports:?}");
            state = after;
        }
    }
}
