//! Flag value types and their parsers.

use std::net::IpAddr;

use clap::{Arg, ArgAction, ValueEnum};
pub(super) use crds::spelling::boolean as go_bool;

/// Lets a flag's attribute say `go_switch = DEFAULT`.
pub(super) trait GoSwitch {
    /// Makes this a boolean flag in Go's syntax: `--flag` or `--flag=false`.
    fn go_switch(self, default: bool) -> Self;
}

impl GoSwitch for Arg {
    fn go_switch(self, default: bool) -> Self {
        self.value_parser(go_bool)
            .default_value(if default { "true" } else { "false" })
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .action(ArgAction::Set)
    }
}

/// The tunnel encapsulation between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NetworkType {
    /// Geneve, UDP 6081.
    Geneve,
    /// VXLAN, UDP 4789.
    Vxlan,
    /// STT, TCP 7471.
    Stt,
    /// No tunnels: pods are on the physical network. The MTU is computed as for Geneve.
    Vlan,
}

impl NetworkType {
    /// Encapsulation overhead in bytes, with Kube-OVN's values.
    pub(crate) fn overhead(self, encap_is_ipv6: bool) -> u32 {
        let base = match self {
            Self::Geneve | Self::Vlan => 100,
            Self::Vxlan => 50,
            Self::Stt => 72,
        };
        base + if encap_is_ipv6 { 20 } else { 0 }
    }
}

/// Inclusive port ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ports(pub Vec<(u16, u16)>);

impl Ports {
    /// The `fixed` ranges and these, in order and without overlaps, which an nftables set would refuse.
    pub(super) fn with(&self, fixed: &[(u16, u16)]) -> Vec<(u16, u16)> {
        let mut all = [fixed, &self.0].concat();
        all.sort_unstable();
        all.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            if overlaps {
                kept.1 = kept.1.max(next.1);
            }
            overlaps
        });
        all
    }
}

pub(super) fn parse_ports(text: &str) -> Result<Ports, String> {
    let one = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let port = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port > 0);
        match (port(first), port(last)) {
            (Some(first), Some(last)) if first <= last => Ok((first, last)),
            _ => Err(format!("{part:?} is not a port or port range; example: 6641-6649,10665")),
        }
    };
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    parts.map(one).collect::<Result<_, _>>().map(Ports)
}

/// A list of IP addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses(pub Vec<IpAddr>);

pub(super) fn parse_filter(text: &str) -> Result<String, String> {
    runtime::logging::parse_filter(text).map(|_| text.into()).map_err(|error| error.to_string())
}

pub(super) fn parse_addresses(text: &str) -> Result<Addresses, String> {
    let one = |part: &str| part.parse().map_err(|_| format!("{part:?} is not an IP address"));
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    parts.map(one).collect::<Result<_, _>>().map(Addresses)
}
