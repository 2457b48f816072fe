//! LoadBalancer Services with addresses in an underlay subnet.
//!
//! MetalLB or a similar controller assigns and announces an address from a Subnet with `enableExternalLBAddress`. A
//! flow in the provider bridge redirects packets for that address and the Service's ports to OVN's load balancer,
//! rewriting the destination MAC to that of a router port.
//!
//! Managed flows are identified by their cookies and restored after an external deletion or an OVS restart.
//!
//! `weir ofctl NODE dump-flows br-NETWORK cookie=0x1000/-1` lists them; IPv6 has the cookie `0x1001`.

pub(crate) mod desired;
mod run;

pub use run::UnderlayLb;
