//! Leaves the packets of the previous plugin's pods to that plugin, whose policies may follow Weir's chains.

use ipnet::IpNet;

use super::HostState;
use crate::host::firewall::{Rule, Table};

/// Makes those packets skip the rules that would accept them. The rules that refuse packets still apply.
pub(super) fn pass_on(state: &mut HostState, ranges: &[IpNet]) {
    for range in ranges {
        let tables = if range.addr().is_ipv4() { &mut state.ipv4 } else { &mut state.ipv6 };
        let filter = tables.as_mut().and_then(|tables| tables.get_mut(&Table::Filter));
        let Some(rules) = filter.and_then(|filter| filter.chains.get_mut("OVN-FORWARD")) else { continue };

        let accepting = rules.iter().rev().take_while(|rule| rule.as_str().ends_with("-j ACCEPT")).count();
        let position = rules.len() - accepting;
        for side in ["-s", "-d"] {
            rules.insert(position, Rule::new(format!("{side} {range} -j RETURN")));
        }
    }
}
