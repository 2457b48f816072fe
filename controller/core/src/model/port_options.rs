//! The annotations by which a pod configures its logical switch port. Pod authors are untrusted,
//! so only parsed values reach OVN.

use std::fmt;
use std::net::IpAddr;

use crds::{keys, net};
use ipnet::IpNet;
use ovn_syntax::{DhcpOptions, Family};

use crate::model::validate::{excerpt, summary};
use crate::model::watched::StringMap;

/// A boolean annotation; `Err` with a value that is neither true nor false.
pub(crate) fn flag<'a>(requests: &'a StringMap, key: &str) -> Option<Result<bool, &'a str>> {
    let text = requests.get(key).map(|text| text.trim()).filter(|text| !text.is_empty())?;
    Some(match &*text.to_ascii_lowercase() {
        "true" | "t" | "1" | "yes" | "on" => Ok(true),
        "false" | "f" | "0" | "no" | "off" => Ok(false),
        _ => Err(text),
    })
}

/// An entry of `port_vips`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum PortVip {
    Address(IpAddr),
    Cidr(IpNet),
}

impl PortVip {
    /// Its address, if it has only one.
    pub(crate) fn address(self) -> Option<IpAddr> {
        match self {
            Self::Address(ip) => Some(ip),
            Self::Cidr(net) => (net.prefix_len() == net.max_prefix_len()).then(|| net.addr()),
        }
    }
}

impl fmt::Display for PortVip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(ip) => ip.fmt(f),
            Self::Cidr(net) => net.fmt(f),
        }
    }
}

/// The entries of `port_vips`; `Err` with those that are neither an address nor a CIDR.
pub(crate) fn vips(requests: &StringMap) -> impl Iterator<Item = Result<PortVip, &str>> {
    let words = requests
        .get(keys::PORT_VIPS)
        .into_iter()
        .flat_map(|list| list.split(','))
        .flat_map(str::split_whitespace);
    words.map(|word| {
        word.parse().map(PortVip::Address).or_else(|_| word.parse().map(PortVip::Cidr)).map_err(|_| word)
    })
}

/// Next hops of annotation `north_gateway`, one of a family at most.
///
/// # Errors
/// What is wrong, in words.
pub(crate) fn north_gateway(text: &str) -> Result<net::DualIps, String> {
    let ips = net::parse_dual_ips(text).map_err(|error| error.to_string())?;
    if ips.is_empty() { Err(format!("{text:?} is not an IP address")) } else { Ok(ips) }
}

/// A problem that keeps a new pod from starting. A running pod continues without the option.
pub(crate) fn problem(requests: &StringMap) -> Option<String> {
    let text = |key: &str| requests.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
    let gateway = text(keys::NORTH_GATEWAY).and_then(|text| {
        let error = north_gateway(text).err()?;
        Some((keys::NORTH_GATEWAY, format!("{error}; use one address per family, comma-separated")))
    });
    let dhcp = |key, family| Some((key, summary(&DhcpOptions::parse(family, text(key)?).1)?));
    let first = gateway
        .or_else(|| dhcp(keys::DHCP_V4_OPTIONS, Family::V4))
        .or_else(|| dhcp(keys::DHCP_V6_OPTIONS, Family::V6));
    first.map(|(key, error)| format!("annotation {key}: {}", excerpt(&error, 600)))
}

/// The number in a `conntrack_limit` annotation, or the warning about it.
pub(crate) fn conntrack_limit(text: &str) -> Result<u32, String> {
    text.trim().parse().map_err(|_| {
        format!(
            "annotation {}: {:?} is not a number of connections, and is ignored",
            keys::CONNTRACK_LIMIT,
            excerpt(text, 64)
        )
    })
}

/// Values that are ignored, or replaced by the safe choice.
pub(crate) fn warnings(requests: &StringMap) -> Option<String> {
    let flags = [(keys::PORT_SECURITY, "on"), (keys::LAYER2_FORWARD, "off")].into_iter().filter_map(
        |(key, effect)| {
            let text = excerpt(flag(requests, key)?.err()?, 64);
            Some(format!("annotation {key}: {text:?} is neither true nor false, so it is {effect}"))
        },
    );
    let vips = vips(requests).filter_map(Result::err).map(|word| {
        format!(
            "annotation {}: {:?} is not an IP address or CIDR, and is ignored",
            keys::PORT_VIPS,
            excerpt(word, 64)
        )
    });
    let limit = requests.get(keys::CONNTRACK_LIMIT).and_then(|text| conntrack_limit(text).err());
    summary(&flags.chain(vips).chain(limit).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::sim::Rng;

    fn annotation(key: &str, value: &str) -> StringMap {
        StringMap::from([(key.into(), value.into())])
    }

    #[test]
    fn an_invalid_option_is_named() {
        for (key, good, wrong) in [
            (keys::NORTH_GATEWAY, "192.0.2.1,2001:db8::1", "192.0.2.1,192.0.2.2"),
            (keys::NORTH_GATEWAY, "2001:db8::1", "here"),
            (keys::DHCP_V4_OPTIONS, "dns_server={8.8.8.8,1.1.1.1}, lease_time=60,", "lease_time"),
            (keys::DHCP_V4_OPTIONS, "mtu=1400", "mtu=1400); reg0 = 1; put_dhcp_opts(mtu=1"),
            (keys::DHCP_V6_OPTIONS, "", "a={1"),
        ] {
            assert_eq!(problem(&annotation(key, good)), None);
            assert!(problem(&annotation(key, wrong)).expect("named").contains(key));
        }
    }

    #[test]
    fn every_word_of_port_vips_becomes_an_address_or_a_warning() {
        let pieces = [
            "10.0.0.1",
            "FD00::1",
            "/24",
            "/64",
            ",",
            ",",
            " ",
            "\n",
            "-",
            "\"",
            ")",
            "0a:00:00:00:00:01",
            "é",
        ];
        let mut rng = Rng::new(1);
        for _ in 0..5000 {
            let text: String = (0..rng.below(6)).map(|_| pieces[rng.below(pieces.len())]).collect();
            let requests = annotation(keys::PORT_VIPS, &text);
            assert_eq!(warnings(&requests).is_some(), vips(&requests).any(|vip| vip.is_err()), "{text:?}");
            for vip in vips(&requests).flatten() {
                let rendered = vip.to_string();
                assert!(rendered.chars().all(|c| c.is_ascii_hexdigit() || ".:/".contains(c)), "{text:?}");
                assert_eq!(vips(&annotation(keys::PORT_VIPS, &rendered)).collect::<Vec<_>>(), [Ok(vip)]);
            }
        }
    }
}
