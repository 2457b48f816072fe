//! Undoes a move of a NIC or of its VLAN links that cuts the node off.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::journal::Journal;
use super::member::DesiredNetwork;
use super::network::Ready;
use super::run::Underlay;
use super::{not_yet, vlans};
use crate::host::netlink::Link;
use crate::node::init::StepError;

/// A network's NIC and VLAN links before and after a change.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Move {
    from: Option<DesiredNetwork>,
    to: DesiredNetwork,
}

/// A network as the node has it now.
struct Present {
    journal: Journal,
    nic: Option<Link>,
}

impl Present {
    /// The settings that keep or restore this state, with the trunks of `desired`.
    fn settings(&self, desired: &DesiredNetwork) -> DesiredNetwork {
        let alias = vlans::alias(&desired.network);
        DesiredNetwork {
            trunks: desired.trunks.clone(),
            vlan_interfaces: self.journal.vlans.values().map(|sub| sub.name.clone()).collect(),
            // A NIC that was made for the network is deleted when the network leaves it.
            auto_create: self.nic.as_ref().is_some_and(|nic| nic.alias.as_ref() == Some(&alias)),
            ..self.journal.desired(&desired.network)
        }
    }

    /// Whether exactly these VLAN links are ports.
    fn has_ports(&self, links: &BTreeMap<u16, String>) -> bool {
        self.journal.vlans.iter().map(|(id, sub)| (id, &sub.name)).eq(links)
    }
}

fn is_same_nic(from: &DesiredNetwork, to: &DesiredNetwork) -> bool {
    from.nic == to.nic && from.exchange == to.exchange
}

/// The error of a network whose move from `kept` to `desired` is withheld.
fn undone(kept: Option<&DesiredNetwork>, desired: &DesiredNetwork) -> StepError {
    let nic = &desired.nic;
    if kept.is_some_and(|kept| is_same_nic(kept, desired)) {
        return not_yet(
            format!(
                "moving VLAN links of interface {nic} cut this node off from the API server, and was undone"
            ),
            "check for firewall rules that depend on the names of the links or their ports, or correct \
             spec.vlanInterfaces and spec.preserveVlanInterfaces",
        );
    }
    not_yet(
        format!("moving interface {nic} into a bridge cut this node off from the API server, and was undone"),
        "check for firewall rules and VLAN links that depend on the interface, or choose another",
    )
}

/// An edit of these settings is tried at once.
pub(super) fn key(desired: &DesiredNetwork) -> String {
    let DesiredNetwork { network, nic, exchange, vlan_interfaces, preserve_vlans, .. } = desired;
    format!("{network} {nic} {exchange} {preserve_vlans} {}", vlan_interfaces.join(","))
}

impl Underlay {
    /// Like [`Self::ensure`], but a move of a NIC or a VLAN link is a trial.
    pub(super) async fn try_out(&mut self, desired: &DesiredNetwork) -> Result<Ready, StepError> {
        let key = key(desired);
        if self.trials.withheld().all(|withheld| *withheld != key) {
            if let Some(planned) = self.planned_move(desired).await? {
                // A move that was interrupted is undone to where it began.
                let whole = self.trials.in_place(&key).cloned().unwrap_or(planned);
                self.trials.begin(vec![(key.clone(), whole)]).await;
            }
            let result = self.ensure(desired).await;
            self.judge_moves().await?;
            if self.trials.withheld().all(|withheld| *withheld != key) {
                return result;
            }
        }

        let kept = self.present(desired).await?.map(|present| present.settings(desired));
        if let Some(kept) = &kept {
            self.ensure(kept).await?;
        }
        Err(undone(kept.as_ref(), desired))
    }

    /// Reads the journal, or else a bridge that is still to be adopted.
    async fn present(&self, desired: &DesiredNetwork) -> Result<Option<Present>, StepError> {
        let view = self.context.ovs.view();
        let journal = match Journal::read(&view, &desired.network)? {
            None => self.adopt(&view, &desired.network, Some(&desired.device())).await?,
            recorded => recorded,
        };
        let Some(journal) = journal else { return Ok(None) };

        let nic = self.link(&journal.desired(&desired.network).device()).await?;
        Ok(Some(Present { journal, nic }))
    }

    /// The move that [`Self::ensure`] would make. A VLAN link also moves without an edit, when it appears late.
    async fn planned_move(&self, desired: &DesiredNetwork) -> Result<Option<Move>, StepError> {
        let Some(present) = self.present(desired).await? else {
            let is_new = !self.here(&self.context.ovs.view()).contains(&desired.network);
            return Ok(is_new.then(|| Move { from: None, to: desired.clone() }));
        };

        let from = present.settings(desired);
        let moves = match &present.nic {
            _ if !is_same_nic(&from, desired) => true,
            // An error here must not keep `ensure` from repairing the bridge, so it counts as a move.
            Some(nic) => {
                let planned = self.planned_vlans(desired, nic, &present.journal).await;
                !planned.is_ok_and(|links| present.has_ports(&links))
            }
            None => false,
        };
        Ok(moves.then(|| Move { from: Some(from), to: desired.clone() }))
    }

    /// Undoes the moves after which the API server does not answer. If that does not help, they are made again.
    pub(super) async fn judge_moves(&mut self) -> Result<(), StepError> {
        for (key, Move { from, to }) in self.trials.due() {
            // A switch needs longer than a route to follow the change.
            if self.trials.api_answers(&key).await || self.trials.api_answers(&key).await {
                self.trials.end(|other| *other == key);
                continue;
            }
            // The bridge carries the pods' traffic, so it stays if only VLAN links have moved.
            if !from.as_ref().is_some_and(|from| is_same_nic(from, &to)) {
                self.leave(&to.network).await?;
            }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::underlay::vlans::SubInterface;

    /// `eth1` is in the bridge, and `eth1.5` is a port.
    fn present() -> Present {
        let port = SubInterface { name: "eth1.5".into(), ..SubInterface::default() };
        let journal = Journal { nic: "eth1".into(), vlans: [(5, port)].into(), ..Journal::default() };
        Present { journal, nic: None }
    }

    fn on(nic: &str) -> DesiredNetwork {
        DesiredNetwork { network: "net1".into(), nic: nic.into(), ..DesiredNetwork::default() }
    }

    #[rstest::rstest]
    #[case::the_same_link(&["eth1.5"], false, false)]
    #[case::a_missing_link(&["eth1.5", "eth1.7"], false, false)]
    #[case::another_link(&["eth1.5", "eth1.6"], false, true)]
    #[case::all_links(&[], true, true)]
    #[case::no_link(&[], false, true)]
    fn an_edit_is_a_move_if_it_changes_the_ports(
        #[case] listed: &[&str],
        #[case] preserve_vlans: bool,
        #[case] moves: bool,
    ) {
        let present = present();
        let vlan_interfaces = listed.iter().map(ToString::to_string).collect();
        let desired = DesiredNetwork { vlan_interfaces, preserve_vlans, ..on("eth1") };

        let links = [("eth1.6".to_owned(), 6)];
        let planned = vlans::wanted(&desired, &links, &Default::default(), &present.journal.vlans).unwrap();
        assert_eq!(!present.has_ports(&planned), moves);
    }

    #[test]
    fn undoing_a_move_restores_the_earlier_ports_and_keeps_the_trunks() {
        let desired = DesiredNetwork { trunks: [0, 100].into(), preserve_vlans: true, ..on("eth2") };
        let expected =
            DesiredNetwork { trunks: [0, 100].into(), vlan_interfaces: vec!["eth1.5".into()], ..on("eth1") };
        assert_eq!(present().settings(&desired), expected);
    }

    #[test]
    fn the_error_names_what_has_moved() {
        let kept = on("eth1");
        assert!(undone(Some(&kept), &on("eth1")).remedy.contains("spec.vlanInterfaces"));
        assert!(undone(Some(&kept), &on("eth2")).reason.contains("moving interface eth2"));
        assert!(undone(None, &on("eth1")).reason.contains("moving interface eth1"));
    }
}
