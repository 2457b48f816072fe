//! Opens the databases' client ports to the pods of the namespaces that an administrator lists.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::matches::{from, rule, to};
use super::sets::set_name;
use super::state::HostState;
use crate::host::firewall::{Family, SetSpec, Table};

/// Puts the exceptions before the rules that close the nodes' ports. The Raft ports stay closed.
pub(super) fn admit(state: &mut HostState, clients: &BTreeSet<IpNet>) {
    if clients.is_empty() {
        return;
    }
    for (family, tables) in [(Family::V4, &mut state.ipv4), (Family::V6, &mut state.ipv6)] {
        let Some(filter) = tables.as_mut().and_then(|tables| tables.get_mut(&Table::Filter)) else {
            continue;
        };
        let set = set_name(family, "database-clients");
        let packets = format!("-p tcp -m multiport --dports 6641,6642 {}", from(&set));
        let other_nodes = to(&set_name(family, "other-node-addr"));
        for (chain, exception) in [
            ("OVN-INPUT", rule(&[&packets, "-j ACCEPT"])),
            ("OVN-FORWARD", rule(&[&packets, &other_nodes, "-j ACCEPT"])),
        ] {
            filter.chains.entry(chain.into()).or_default().insert(0, exception);
        }
        state.sets.insert(set, SetSpec::nets(family, Vec::from_iter(clients.iter().copied())));
    }
}
