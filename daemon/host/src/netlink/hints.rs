//! Kernel notifications that [`Monitor`](super::Monitor)'s library does not cover: nftables, link sysctls and
//! qdiscs.
//!
//! The resulting [`Change`]s only say what to recheck. Only the start of each message is parsed, with constants from
//! `linux/netfilter/nfnetlink.h`, `nf_tables.h`, `rtnetlink.h` and `netconf.h`. `iptables-legacy` and `ipset` send
//! no notifications; the daemon polls them.

use std::io;

use libc::{NETLINK_NETFILTER, NETLINK_ROUTE};
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, TokioSocket};

use super::monitor::Change;
use super::wire::{Message, attributes, messages};

/// `NFNLGRP_NFTABLES`.
const NFTABLES: u32 = 7;
/// `RTNLGRP_TC`.
const TC: u32 = 4;
/// `RTNLGRP_IPV4_NETCONF` and `RTNLGRP_IPV6_NETCONF`.
const NETCONF: [u32; 2] = [24, 25];
/// `NFNL_SUBSYS_NFTABLES`, the high byte of its messages' types.
const SUBSYSTEM: u16 = 10;
const RTM_NEWNETCONF: u16 = 80;
/// `RTM_NEWQDISC` to `RTM_DELTFILTER`.
const TRAFFIC: std::ops::RangeInclusive<u16> = 36..=45;
/// Length of `struct nfgenmsg` and of `struct netconfmsg` with its padding.
const GENERIC: usize = 4;
/// `NETCONFA_IFINDEX`.
const NETCONFA_IFINDEX: u16 = 1;
/// Large, because other programs' rule sets are reported rule by rule.
const BUFFER: usize = 1 << 20;
/// More than the kernel puts into one report.
const CHUNK: usize = 1 << 14;

/// The sockets of one namespace.
pub struct Hints {
    filter: TokioSocket,
    settings: TokioSocket,
    traffic: TokioSocket,
    waiting: Vec<Change>,
    buffers: [Vec<u8>; 3],
}

/// What a message means.
type Read = fn(&Message<'_>) -> Option<Change>;

impl Hints {
    /// Subscribes in the calling thread's namespace. Qdisc notifications also come from peer (pod) namespaces.
    ///
    /// # Errors
    /// If a socket cannot be opened.
    pub fn open_on(runtime: &tokio::runtime::Handle) -> io::Result<Self> {
        let _guard = runtime.enter();
        let open = |protocol, groups: &[u32]| {
            let socket = TokioSocket::new(protocol)?;
            socket.socket_ref().bind_auto()?;
            for group in groups {
                socket.socket_ref().add_membership(*group)?;
            }
            // Best effort: an overflow is reported as a change.
            let _ = socket.socket_ref().set_rx_buf_sz(BUFFER);
            Ok::<_, io::Error>(socket)
        };
        let traffic = open(NETLINK_ROUTE, &[TC])?;
        // Without the privilege, only the host's qdiscs are reported.
        if let Err(error) = traffic.socket_ref().set_listen_all_namespaces(true) {
            // The daemon's `-v` and its users' filters select by this target.
            tracing::debug!(target: "daemon::host::netlink::hints", %error, "failed to subscribe to qdisc changes in pods");
        }
        Ok(Self {
            filter: open(NETLINK_NETFILTER, &[NFTABLES])?,
            settings: open(NETLINK_ROUTE, &NETCONF)?,
            traffic,
            waiting: Vec::new(),
            buffers: std::array::from_fn(|_| vec![0; CHUNK]),
        })
    }

    /// The next change.
    ///
    /// # Errors
    /// If a socket died.
    pub async fn next(&mut self) -> io::Result<Change> {
        loop {
            if let Some(change) = self.waiting.pop() {
                return Ok(change);
            }
            let [of_filter, of_settings, of_traffic] = &mut self.buffers;
            let (read, at, of, lost) = tokio::select! {
                read = self.filter.recv(of_filter) => (read, 0, filter as Read, Change::Filter),
                read = self.settings.recv(of_settings) => (read, 1, setting as Read, Change::Setting(ALL_LINKS)),
                read = self.traffic.recv(of_traffic) => (read, 2, traffic as Read, Change::Traffic),
            };
            match read {
                Ok(length) => {
                    for message in messages(&self.buffers[at][..length]) {
                        let Some(change) = of(&message) else { continue };
                        if !self.waiting.contains(&change) {
                            self.waiting.push(change);
                        }
                    }
                }
                // The receive buffer overflowed.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => return Ok(lost),
                Err(error) => return Err(error),
            }
        }
    }
}

/// The interface index that stands for all links in netconf messages.
pub const ALL_LINKS: i32 = -1;

/// Reports changes to managed chains, built-in chains and their tables. Other chains change constantly.
fn filter(message: &Message<'_>) -> Option<Change> {
    if message.kind >> 8 != SUBSYSTEM {
        return None;
    }
    // Attributes of the table's and of the chain's name.
    let (table, chain) = match message.kind & 0xff {
        // A table was added or deleted.
        0 | 2 => (1, None),
        // A chain.
        3 | 5 => (1, Some(3)),
        // A rule.
        6 | 8 => (1, Some(2)),
        _ => return None,
    };
    let body = message.body.get(GENERIC..)?;
    let text = |wanted: u16| {
        let (_, value) = attributes(body).find(|(kind, _)| *kind == wanted)?;
        std::str::from_utf8(value.strip_suffix(&[0]).unwrap_or(value)).ok()
    };
    if !matches!(text(table)?, "filter" | "nat" | "mangle") {
        return None;
    }
    let managed = match chain {
        None => true,
        Some(chain) => crate::firewall::is_kept(text(chain)?),
    };
    managed.then_some(Change::Filter)
}

fn setting(message: &Message<'_>) -> Option<Change> {
    if message.kind != RTM_NEWNETCONF {
        return None;
    }
    let (_, value) = attributes(message.body.get(GENERIC..)?).find(|(kind, _)| *kind == NETCONFA_IFINDEX)?;
    Some(Change::Setting(i32::from_ne_bytes(value.get(..4)?.try_into().ok()?)))
}

fn traffic(message: &Message<'_>) -> Option<Change> {
    TRAFFIC.contains(&message.kind).then_some(Change::Traffic)
}

#[cfg(test)]
mod tests {
    use super::super::wire::{put_attribute, put_message};
    use super::*;

    fn change_of(kind: u16, attributes: &[(u16, &str)]) -> Option<Change> {
        let mut body = vec![2, 0, 0, 0];
        for (kind, text) in attributes {
            put_attribute(&mut body, *kind, format!("{text}\0").as_bytes());
        }
        let mut bytes = Vec::new();
        put_message(&mut bytes, (SUBSYSTEM << 8) | kind, 0, &body);
        messages(&bytes).find_map(|message| filter(&message))
    }

    #[test]
    fn only_managed_and_built_in_chains_are_reported() {
        for chain in ["OVN-POSTROUTING", "PREROUTING", "FORWARD"] {
            assert_eq!(change_of(8, &[(1, "nat"), (2, chain)]), Some(Change::Filter), "{chain}");
            assert_eq!(change_of(5, &[(1, "nat"), (3, chain)]), Some(Change::Filter), "{chain}");
        }
        assert_eq!(change_of(2, &[(1, "mangle")]), Some(Change::Filter), "the whole table");
        assert_eq!(change_of(6, &[(1, "nat"), (2, "KUBE-SERVICES")]), None);
        assert_eq!(change_of(6, &[(1, "kube-proxy"), (2, "FORWARD")]), None);
        assert_eq!(change_of(15, &[(1, "nat")]), None, "a new generation says nothing by itself");
        assert_eq!(change_of(6, &[]), None);
    }

    #[test]
    fn truncated_messages_do_not_panic() {
        let mut bytes = Vec::new();
        let mut body = vec![2, 0, 0, 0];
        put_attribute(&mut body, NETCONFA_IFINDEX, &7i32.to_ne_bytes());
        put_message(&mut bytes, RTM_NEWNETCONF, 0, &body);
        let found: Vec<_> = messages(&bytes).filter_map(|message| setting(&message)).collect();
        assert_eq!(found, [Change::Setting(7)]);
        for length in 0..bytes.len() {
            for message in messages(&bytes[..length]) {
                let _ = (filter(&message), setting(&message), traffic(&message));
            }
        }
    }
}
