//! Provider networks while the API server has not told of them yet.
//!
//! The kernel's datapath takes all packets of a NIC that is its port. An agent that dies in the middle of a move may
//! leave routes on such a NIC, or a VLAN with neither link nor port; if that is the way to the API server, the next
//! agent would wait for ever to be told what to do. So it puts the NIC into its bridge by the record alone, whichever
//! way the move went. A network that was leaving leaves again once that is known.

use super::journal::Journal;
use super::member::Wish;
use super::run::Underlay;
use crate::node::init::NotYet;
use crate::ovs::View;

impl Underlay {
    /// Makes every recorded network work as recorded; whether all do.
    pub(super) async fn resume(&self, view: &View) -> bool {
        let mut failed = Vec::new();
        for network in Journal::networks(view) {
            if let Err(reason) = self.resume_one(view, &network).await {
                failed.push(format!("{network}: {reason}"));
            }
        }
        let well = failed.is_empty();
        for reason in self.lines.news("resume", failed) {
            tracing::warn!(reason, "a provider network by its record, without the API server");
        }
        well
    }

    async fn resume_one(&self, view: &View, network: &str) -> Result<(), NotYet> {
        let Some(journal) = Journal::read(view, network)? else { return Ok(()) };
        let mut wish = Wish {
            vlan_interfaces: journal.vlans.values().map(|sub| sub.name.clone()).collect(),
            ..journal.wish(network)
        };
        let port = view.port(&wish.device());
        // After a boot: the NIC serves the node by itself (D147).
        if port.is_none() && journal.moved {
            return Ok(());
        }
        let trunks = port.and_then(|port| port.get("trunks")).into_iter().flat_map(ovsdb::Value::atoms);
        wish.trunks = trunks.filter_map(|id| u16::try_from(id.as_i64()?).ok()).chain([0]).collect();
        self.ensure(&wish).await.map(drop)
    }
}
