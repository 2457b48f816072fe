//! EVPN with the kernel's own VXLAN, offloads and datapath.

use anyhow::Result;
use e2e::lifecycle::with_lab;

#[test]
fn evpn_carries_packets() -> Result<()> {
    with_lab(super::LAB, super::create, e2e::vpc_bgp::evpn_carries_packets)
}
