//! Parses a denial in ovn-controller's ACL log.

use std::net::IpAddr;

use jiff::Timestamp;

/// A packet that an ACL dropped or rejected.
#[derive(Debug, PartialEq)]
pub(super) struct Entry<'a> {
    pub(super) time: Timestamp,
    pub(super) acl: &'a str,
    /// `ingress` or `egress`, as the logical switch port sees it.
    pub(super) direction: &'static str,
    pub(super) protocol: String,
    pub(super) source: End<'a>,
    pub(super) destination: End<'a>,
}

/// The source or destination fields of a packet.
#[derive(Debug, PartialEq)]
pub(super) struct End<'a> {
    pub(super) mac: &'a str,
    pub(super) address: IpAddr,
    pub(super) port: Option<u16>,
}

impl<'a> Entry<'a> {
    /// Reads `TIME|NUMBER|acl_log(THREAD)|INFO|name="ACL", verdict=drop, …, direction=to-lport: FLOW`.
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let (time, rest) = line.split_once('|')?;
        let (_, rest) = rest.split_once("|acl_log")?;
        let (acl, rest) = rest.split_once("|name=\"")?.1.split_once("\", verdict=")?;
        let (verdict, flow) = rest.split_once(": ")?;
        if !matches!(verdict.split(',').next()?, "drop" | "reject") {
            return None;
        }
        let value = |key: &str| flow.split(',').find_map(|it| it.strip_prefix(key)?.strip_prefix('='));
        let end = |side: &str| {
            let value = |layer: &str| value(&format!("{layer}_{side}"));
            let address = value("nw").or_else(|| value("ipv6"))?.parse().ok()?;
            Some(End { mac: value("dl")?, address, port: value("tp").and_then(|port| port.parse().ok()) })
        };
        let protocol = match flow.split(',').next()? {
            "ip" | "ipv6" => format!("IP/{}", value("nw_proto")?),
            name => name.trim_end_matches('6').to_uppercase(),
        };
        Some(Self {
            time: time.parse().ok()?,
            acl,
            direction: if verdict.ends_with("from-lport") { "egress" } else { "ingress" },
            protocol,
            source: end("src")?,
            destination: end("dst")?,
        })
    }
}
