//! System calls without a safe wrapper. This is the only module in Weir that may use `unsafe`.
//!
//! Network namespaces ([`Namespace`]) are entered only on short-lived helper threads, because `setns` affects the
//! whole thread.
#![allow(unsafe_code)]

mod ethtool;
mod frame;
mod heap;
mod hops;
mod inotify;
mod netns;
mod packet;
mod readable;
mod sysctl;
mod xtables;

pub use ethtool::EthtoolSocket;
pub use frame::{
    ArpMessage, arp_probe, gratuitous_arp, gratuitous_arp_reply, neighbor_answer, neighbor_reply,
    neighbor_solicitation, unsolicited_neighbour_advertisement,
};
pub use heap::{bound_heap, trim_heap};
pub use hops::{receive_with_hops, tell_hops};
pub use inotify::FolderWatch;
pub use netns::Namespace;
pub use packet::{ArpSocket, PacketSocket};
pub use readable::watch_readable;
pub use sysctl::{SysctlOutcome, boot_id, read_sysctl, write_sysctl};
pub(crate) use xtables::TablesSocket;
