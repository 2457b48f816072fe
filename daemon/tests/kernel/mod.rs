//! What only a host like the users' shows: the kernel's datapath, VLAN links, bonds, netem, NetworkManager.
//! `make test-kernel` runs these in `lab guest`, with the other tests of the agent.

mod bonds;
mod fragments;
mod netem;
mod network_manager;
mod restart;
mod vlans;

use daemon::host::sys::Namespace;

/// All these answer a namespace that has to ask for its neighbours first.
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
