//! Frees tunnel addresses for the nodes that now have them.
//!
//! An address is unique in the table Encap, so a node cannot register while a stale chassis holds its address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ovsdb::Replica;

use super::{TABLE, foreign, node_of};
use crate::telemetry::metrics::{Nodes, Tunnels};

pub(super) const ENCAP: &str = "Encap";

/// A Ready node whose tunnel address belongs to another chassis.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Blocked {
    pub(super) node: Arc<str>,
    pub(super) address: String,
    pub(super) chassis: String,
    /// The node or host of that chassis.
    pub(super) holder: String,
    /// The holder was reinstalled, is down or has another address, so the chassis can be deleted.
    pub(super) stale: bool,
}

pub(super) fn blocked(nodes: &Nodes, tunnels: &Tunnels, replica: &Replica) -> BTreeSet<Blocked> {
    let chassis: BTreeMap<_, _> =
        replica.rows(TABLE).filter_map(|row| Some((row.str("name")?, row))).collect();
    let held: BTreeMap<_, _> =
        replica.rows(ENCAP).filter_map(|row| row.str("ip").zip(row.str("chassis_name"))).collect();
    let check = |node: &Arc<str>, address: &str| {
        let own = nodes.get(node)?.chassis.as_deref()?;
        let name = *held.get(address).filter(|name| **name != own)?;
        let row = chassis.get(name)?;
        let holder = node_of(row).unwrap_or_default();
        let announces =
            |ips: &Option<Arc<str>>| ips.as_ref().is_none_or(|ips| ips.split(',').any(|ip| ip == address));
        let in_use = *holder != **node && tunnels.get(holder).is_some_and(announces);
        let stale = !foreign(row) && nodes.contains_key(holder) && !in_use;
        Some(Blocked {
            node: node.clone(),
            address: address.into(),
            chassis: name.into(),
            holder: holder.into(),
            stale,
        })
    };
    let wanted = tunnels.iter().filter_map(|(node, ips)| Some((node, ips.as_deref()?)));
    wanted.flat_map(|(node, ips)| ips.split(',').filter_map(move |address| check(node, address))).collect()
}
