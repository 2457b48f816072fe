//! The DHCP options of OVN 25.03.

use super::Options;
use super::dhcp_value::Type::{self, *};
use crate::error::Error;
use crate::number::Format::{Ipv4, Ipv6, Mac};

/// A DHCPv4 option has one byte for its length; OVN does not check for overflow.
const V4_TEXT: Type = Text(255);
/// A DHCPv6 option may be longer, but the answer must fit in a packet.
const V6_TEXT: Type = Text(1024);

/// `offerip` is left out: northd sets it to the port's address.
const V4: &[(&str, Type)] = &[
    ("server_id", Address(Ipv4)),
    ("server_mac", Address(Mac)),
    ("lease_time", Integer(u32::MAX)),
    ("router", Addresses(Ipv4)),
    ("netmask", Address(Ipv4)),
    ("mtu", Integer(65_535)),
    ("dns_server", Addresses(Ipv4)),
    ("domain_name", V4_TEXT),
    ("domain_search_list", Domains),
    ("hostname", V4_TEXT),
    ("classless_static_route", Routes),
    ("ms_classless_static_route", Routes),
    ("ntp_server", Addresses(Ipv4)),
    ("log_server", Addresses(Ipv4)),
    ("lpr_server", Addresses(Ipv4)),
    ("nis_server", Addresses(Ipv4)),
    ("netbios_name_server", Addresses(Ipv4)),
    ("netbios_node_type", Integer(255)),
    ("swap_server", Address(Ipv4)),
    ("policy_filter", Addresses(Ipv4)),
    ("router_solicitation", Address(Ipv4)),
    ("broadcast_address", Address(Ipv4)),
    ("next_server", Address(Ipv4)),
    ("tftp_server", Host),
    ("tftp_server_address", Addresses(Ipv4)),
    ("bootfile_name", V4_TEXT),
    ("bootfile_name_alt", V4_TEXT),
    ("path_prefix", V4_TEXT),
    ("wpad", V4_TEXT),
    ("ip_forward_enable", Integer(1)),
    ("router_discovery", Integer(1)),
    ("ethernet_encap", Integer(1)),
    ("default_ttl", Integer(255)),
    ("tcp_ttl", Integer(255)),
    ("T1", Integer(u32::MAX)),
    ("T2", Integer(u32::MAX)),
    ("arp_cache_timeout", Integer(u32::MAX)),
    ("tcp_keepalive_interval", Integer(u32::MAX)),
];

const V6: &[(&str, Type)] = &[
    ("server_id", Address(Mac)),
    ("dhcpv6_stateless", Switch),
    ("dns_server", Addresses(Ipv6)),
    ("domain_search", V6_TEXT),
    ("fqdn", Domain),
    ("ia_addr", Address(Ipv6)),
    ("bootfile_name", V6_TEXT),
    ("bootfile_name_alt", V6_TEXT),
];

/// DHCPv4 or DHCPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Family {
    /// DHCPv4
    V4,
    /// DHCPv6
    V6,
}

impl Family {
    fn options(self) -> &'static [(&'static str, Type)] {
        match self {
            Self::V4 => V4,
            Self::V6 => V6,
        }
    }
}

/// Valid entries for the `options` column of a northbound `DHCP_Options` row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DhcpOptions(Options);

impl DhcpOptions {
    /// Parses `name=value,name=value`. Returns the valid options and one error for each
    /// invalid one. A text that exceeds a limit has no valid options.
    pub fn parse(family: Family, text: &str) -> (Self, Vec<Error>) {
        let (options, errors) = super::parse(text, family.options(), Type::render);
        (Self(options), errors)
    }

    /// Every option name of a family.
    pub fn names(family: Family) -> impl Iterator<Item = &'static str> {
        family.options().iter().map(|(name, _)| *name)
    }

    /// Names and rendered values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// Whether there is no valid option.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
