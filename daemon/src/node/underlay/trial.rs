//! Gives a NIC back if moving it into a provider bridge cuts the node off.

use serde::{Deserialize, Serialize};

use super::journal::Journal;
use super::member::DesiredNetwork;
use super::network::Ready;
use super::not_yet;
use super::run::Underlay;
use crate::node::init::StepError;

/// A network's NIC before and after a change.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Move {
    from: Option<DesiredNetwork>,
    to: DesiredNetwork,
}

/// An edit of these settings is tried at once.
pub(super) fn key(desired: &DesiredNetwork) -> String {
    let DesiredNetwork { network, nic, exchange, vlan_interfaces, preserve_vlans, .. } = desired;
    format!("{network} {nic} {exchange} {preserve_vlans} {}", vlan_interfaces.join(","))
}

impl Underlay {
    /// Like [`Self::ensure`], but a move of a NIC is a trial.
    pub(super) async fn try_out(&mut self, desired: &DesiredNetwork) -> Result<Ready, StepError> {
        let key = key(desired);
        let view = self.context.ovs.view();
        if self.trials.withheld().all(|withheld| *withheld != key) {
            let from = Journal::read(&view, &desired.network)?.map(|journal| DesiredNetwork {
                trunks: desired.trunks.clone(),
                ..journal.desired(&desired.network)
            });
            let moves = match &from {
                Some(from) => from.nic != desired.nic || from.exchange != desired.exchange,
                // Adopting a bridge moves nothing.
                None => !self.here(&view).contains(&desired.network),
            };
            if moves {
                self.trials.begin(vec![(key.clone(), Move { from, to: desired.clone() })]).await;
            }
            let result = self.ensure(desired).await;
            self.judge_moves().await?;
            if self.trials.withheld().all(|withheld| *withheld != key) {
                return result;
            }
        }
        self.resume_one(&self.context.ovs.view(), &desired.network).await?;
        Err(not_yet(
            format!(
                "moving interface {} into a bridge cut this node off from the API server, and was undone",
                desired.nic
            ),
            "check for firewall rules and VLAN links that depend on the interface, or choose another",
        ))
    }

    /// Undoes the moves after which the API server does not answer. If that does not help, they are made again.
    pub(super) async fn judge_moves(&mut self) -> Result<(), StepError> {
        for (key, Move { from, to }) in self.trials.due() {
            // A switch needs longer than a route to follow the change.
            if self.trials.api_answers(&key).await || self.trials.api_answers(&key).await {
                self.trials.end(|other| *other == key);
                continue;
            }
            self.leave(&to.network).await?;
            if let Some(from) = &from {
                self.ensure(from).await?;
            }
            let recovered = self.trials.api_answers(&key).await;
            self.trials.postpone(&key, recovered);
            if !recovered {
                self.ensure(&to).await?;
            }
        }
        Ok(())
    }
}
