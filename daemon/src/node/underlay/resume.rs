//! Resumes provider networks from the journal while the API server is unreachable.
//!
//! The kernel datapath takes all packets of an attached NIC. A crash during a move can leave routes on such a NIC,
//! or a VLAN with neither link nor port, and that may be the path to the API server. So the daemon completes the
//! attachment from the journal alone, whichever way the move was going. An interrupted teardown is repeated once the
//! objects are known.

use super::journal::Journal;
use super::member::DesiredNetwork;
use super::run::Underlay;
use crate::node::init::StepError;
use crate::ovs::View;

impl Underlay {
    /// Sets up every journalled network and returns whether all succeeded.
    pub(super) async fn resume(&mut self, view: &View) -> bool {
        let mut failed = Vec::new();
        for network in Journal::networks(view) {
            if let Err(reason) = self.resume_one(view, &network).await {
                failed.push(format!("{network}: {reason}"));
            }
        }
        failed.extend(self.judge_moves().await.err().map(|reason| reason.to_string()));
        let ok = failed.is_empty();
        for reason in self.lines.news("resume", failed) {
            tracing::warn!(reason, "failed to resume a provider network from its journal");
        }
        ok
    }

    pub(super) async fn resume_one(&self, view: &View, network: &str) -> Result<(), StepError> {
        let Some(journal) = Journal::read(view, network)? else { return Ok(()) };
        let mut desired = DesiredNetwork {
            vlan_interfaces: journal.vlans.values().map(|sub| sub.name.clone()).collect(),
            ..journal.desired(network)
        };
        let port = view.port(&desired.device());
        // After a boot the detached NIC has the node's addresses and works on its own.
        if port.is_none() && journal.moved {
            return Ok(());
        }
        let trunks = port.and_then(|port| port.get("trunks")).into_iter().flat_map(ovsdb::Value::atoms);
        desired.trunks = trunks.filter_map(|id| u16::try_from(id.as_i64()?).ok()).chain([0]).collect();
        self.ensure(&desired).await.map(drop)
    }
}
