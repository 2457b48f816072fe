//! Tests that need a full kernel: its datapath, VLAN links, bonds, netem and NetworkManager. `make test-kernel` runs
//! them under `lab uml`.

mod bonds;
mod fragments;
mod netem;
mod network_manager;
mod restart;
mod vlans;

use daemon::host::sys::Namespace;

/// Asserts that all addresses answer a namespace with an empty neighbour table.
fn assert_reaches(from: &Namespace, addresses: &[&str], what: &str) {
    crate::support::underlay::sh(from, "ip neigh flush all");
    for address in addresses {
        let shown = || crate::support::underlay::sh(from, "ip -o addr; ip route; ip -6 route; ip neigh");
        assert!(
            (0..10).any(|_| crate::icmp::ping(from, address, 1) == 1),
            "{what}: {address} is silent\n{}",
            shown()
        );
    }
}
