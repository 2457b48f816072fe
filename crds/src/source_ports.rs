//! The source ports by which OVN tells apart the connections that reach a pod from a node's address.
//!
//! The daemon translates the ports, and the controller's rows match them.

use std::ops::RangeInclusive;

/// A node's own connections. This is Linux's default range.
pub const OWN: RangeInclusive<u16> = 32_768..=60_999;
/// A node's own connections too. No translation chooses these.
pub const PRIVILEGED: RangeInclusive<u16> = 0..=1023;
/// Connections that the pod's own node has forwarded, and whose replies must return through it.
pub const FORWARDED: RangeInclusive<u16> = 61_440..=65_535;
/// The first port that counts as a client's. `deploy/ovn/patches/wait-for-clients.patch` has it too.
pub const FIRST_CLIENT: u16 = 32_768;
