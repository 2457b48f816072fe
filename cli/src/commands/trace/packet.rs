//! The traced packet, in the syntax of `ovn-trace` and of `ofproto/trace`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, bail, ensure};
use crds::keys;

use super::endpoint::Port;
use crate::cluster::Cluster;
use crate::cluster::database::NORTHBOUND;

const SOURCE_PORT: u16 = 40000;
/// Stands for a neighbour that OVN does not know, such as a physical gateway.
const UNKNOWN_MAC: &str = "02:00:00:00:00:01";
const BROADCAST: &str = "ff:ff:ff:ff:ff:ff";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Icmp,
    /// `tcp`, `udp` or `sctp`, with the destination port.
    Transport(&'static str, u16),
    /// With the operation: 1 is a request and 2 a reply.
    Arp(u8),
}

impl Protocol {
    pub(super) fn transport(name: &str, port: u16) -> Option<Self> {
        ["tcp", "udp", "sctp"]
            .into_iter()
            .find(|known| *known == name)
            .map(|name| Self::Transport(name, port))
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Icmp => write!(f, "ICMP"),
            Self::Transport(name, port) => write!(f, "{} {port}", name.to_uppercase()),
            Self::Arp(_) => write!(f, "ARP"),
        }
    }
}

/// The arguments after the destination.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) mac: Option<String>,
    pub(super) protocol: Option<Protocol>,
}

impl Request {
    pub(super) fn parse(words: &[String]) -> Result<Self> {
        let mac = words.first().filter(|word| is_mac(word)).cloned();
        let rest: Vec<_> =
            words[usize::from(mac.is_some())..].iter().map(|word| word.to_lowercase()).collect();
        let rest: Vec<_> = rest.iter().map(String::as_str).collect();
        let protocol = match rest[..] {
            [] => return Ok(Self { mac, protocol: None }),
            ["icmp"] => Some(Protocol::Icmp),
            ["arp"] | ["arp", "request"] => Some(Protocol::Arp(1)),
            ["arp", "reply"] => Some(Protocol::Arp(2)),
            [name, port] => port.parse().ok().and_then(|port| Protocol::transport(name, port)),
            _ => None,
        };
        ensure!(
            protocol.is_some(),
            "cannot trace `{}`; use icmp, tcp PORT, udp PORT, sctp PORT, arp request or arp reply",
            rest.join(" ")
        );
        Ok(Self { mac, protocol })
    }
}

fn is_mac(text: &str) -> bool {
    text.len() == 17
        && text.split(':').all(|byte| byte.len() == 2 && byte.bytes().all(|c| c.is_ascii_hexdigit()))
}

#[derive(Clone, Debug)]
pub(super) struct Packet<'a> {
    pub(super) source: &'a Port,
    pub(super) from: IpAddr,
    pub(super) to: IpAddr,
    pub(super) protocol: Protocol,
    pub(super) next_mac: String,
    /// The source port if this is a reply.
    pub(super) replying: Option<u16>,
    /// It comes back from the physical gateway.
    returning: bool,
}

impl<'a> Packet<'a> {
    pub(super) fn new(
        cluster: &Cluster,
        source: &'a Port,
        to: IpAddr,
        protocol: Protocol,
        mac: Option<String>,
    ) -> Result<Self> {
        let from = source.address(keys::IP_ADDRESS, to.is_ipv6());
        let from = from.with_context(|| {
            format!("{} {} has no address in the family of {to}", source.kind, source.name)
        })?;
        // Pod authors can write annotations, and this one goes into a match.
        ensure!(is_mac(source.annotation(keys::MAC_ADDRESS)), "{} has no valid MAC annotation", source.name);
        let next_mac = match (mac, protocol) {
            (_, Protocol::Arp(_)) if to.is_ipv6() => bail!("ARP needs an IPv4 address"),
            (Some(mac), _) => mac,
            (None, Protocol::Arp(1)) => BROADCAST.to_owned(),
            _ => next_mac(cluster, source, to)?,
        };
        Ok(Self { source, from, to, protocol, next_mac, replying: None, returning: false })
    }

    pub(super) fn reply<'b>(&self, cluster: &Cluster, from: &'b Port) -> Result<Option<Packet<'b>>> {
        let (protocol, port) = match self.protocol {
            _ if from.logical == self.source.logical => return Ok(None),
            Protocol::Arp(_) => return Ok(None),
            Protocol::Icmp => (Protocol::Icmp, 0),
            Protocol::Transport(name, port) => (Protocol::Transport(name, SOURCE_PORT), port),
        };
        let mac = neighbor_mac(from, self.source, self.from);
        Ok(Some(Packet { replying: Some(port), ..Packet::new(cluster, from, self.from, protocol, mac)? }))
    }

    /// The packet as the physical gateway sends it back, if it went there and a load balancer has addressed it to a pod
    /// of the source's own subnet.
    pub(super) fn returned(&self, cluster: &Cluster) -> Result<Option<Self>> {
        if self.next_mac != UNKNOWN_MAC {
            return Ok(None);
        }
        let next_mac = next_mac(cluster, self.source, self.to)?;
        Ok((next_mac != UNKNOWN_MAC).then(|| Self { next_mac, returning: true, ..self.clone() }))
    }

    pub(super) fn subnet(&self) -> &str {
        self.source.annotation(keys::LOGICAL_SWITCH)
    }

    pub(super) fn destination(&self) -> String {
        match self.protocol {
            Protocol::Transport(_, port) => SocketAddr::new(self.to, port).to_string(),
            _ => self.to.to_string(),
        }
    }

    fn icmp_type(&self) -> u8 {
        [[8, 0], [128, 129]][usize::from(self.to.is_ipv6())][usize::from(self.replying.is_some())]
    }

    /// For `ovn-trace`.
    pub(super) fn microflow(&self) -> String {
        let (Self { from, to, next_mac, .. }, mac) = (self, self.source.annotation(keys::MAC_ADDRESS));
        let version = if to.is_ipv6() { 6 } else { 4 };
        let ip = format!("ip.ttl == 64 && ip{version}.src == {from} && ip{version}.dst == {to}");
        let rest = match self.protocol {
            Protocol::Icmp => {
                format!("{ip} && icmp{version}.type == {} && icmp{version}.code == 0", self.icmp_type())
            }
            Protocol::Transport(name, port) => {
                format!(
                    "{ip} && {name}.src == {} && {name}.dst == {port}",
                    self.replying.unwrap_or(SOURCE_PORT)
                )
            }
            Protocol::Arp(op) => {
                format!("arp.op == {op} && arp.sha == {mac} && arp.spa == {from} && arp.tpa == {to}")
            }
        };
        let (port, mac) = match self.returning {
            true => (crds::names::localnet_port(self.subnet()), UNKNOWN_MAC),
            false => (self.source.logical.clone(), mac),
        };
        let port = serde_json::Value::from(port);
        format!("inport == {port} && eth.src == {mac} && eth.dst == {next_mac} && {rest}")
    }

    /// For `ofproto/trace`.
    pub(super) fn openflow(&self, in_port: u32) -> String {
        let (Self { from, to, next_mac, .. }, mac) = (self, self.source.annotation(keys::MAC_ADDRESS));
        let (six, prefix, icmp) = if to.is_ipv6() { ("6", "ipv6", "icmpv6") } else { ("", "nw", "icmp") };
        let ip = format!("{prefix}_src={from},{prefix}_dst={to},nw_ttl=64");
        let rest = match self.protocol {
            Protocol::Icmp => format!("icmp{six},{ip},{icmp}_type={}", self.icmp_type()),
            Protocol::Transport(name, port) => {
                format!("{name}{six},{ip},{name}_src={SOURCE_PORT},{name}_dst={port}")
            }
            Protocol::Arp(op) => format!("arp,arp_op={op},arp_sha={mac},arp_spa={from},arp_tpa={to}"),
        };
        format!("in_port={in_port},dl_src={mac},dl_dst={next_mac},{rest}")
    }
}

/// The MAC of `peer`, if it has the address `to` in the subnet of `source`. That saves a search among the subnet's IPs.
pub(super) fn neighbor_mac(source: &Port, peer: &Port, to: IpAddr) -> Option<String> {
    let mac = peer.annotation(keys::MAC_ADDRESS);
    let is_neighbor = source.annotation(keys::LOGICAL_SWITCH) == peer.annotation(keys::LOGICAL_SWITCH)
        && is_on_link(source, to)
        && peer.address(keys::IP_ADDRESS, to.is_ipv6()) == Some(to);
    (is_neighbor && is_mac(mac)).then(|| mac.to_owned())
}

fn is_on_link(source: &Port, to: IpAddr) -> bool {
    crds::net::parse_dual_cidrs(source.annotation(keys::CIDR)).is_ok_and(|nets| nets.contains(&to))
}

/// The MAC that the source would resolve: the destination's within its subnet, otherwise its gateway's.
fn next_mac(cluster: &Cluster, source: &Port, to: IpAddr) -> Result<String> {
    let subnet = source.annotation(keys::LOGICAL_SWITCH);
    let on_link = is_on_link(source, to);
    // With u2oInterconnection, the annotation names the physical gateway, but the default route the router.
    if !on_link
        && [keys::PROVIDER_NETWORK, keys::LOGICAL_ROUTER].iter().all(|key| !source.annotation(key).is_empty())
        && let Some(object) = cluster.find::<crds::Subnet>("", subnet)?
        && is_mac(&object.status.u2o_interconnection_mac)
    {
        return Ok(object.status.u2o_interconnection_mac);
    }
    let next = source.address(keys::GATEWAY, to.is_ipv6()).filter(|_| !on_link).unwrap_or(to);
    let is_next = |text: &str| text.split('/').next().and_then(|text| text.parse().ok()) == Some(next);

    let routers = ["--format=csv", "--data=bare", "--no-headings", "--columns=name,mac,networks"];
    let routers = NORTHBOUND.query(cluster, &[&routers[..], &["list", "Logical_Router_Port"]].concat())?;
    for line in routers.lines() {
        if let [name, mac, networks] = line.splitn(3, ',').collect::<Vec<_>>()[..]
            && name.strip_suffix(subnet).is_some_and(|router| router.ends_with('-'))
            && networks.split(' ').any(is_next)
        {
            return Ok(mac.to_owned());
        }
    }
    let ips =
        cluster.select_all::<crds::Ip>("labelSelector", &format!("ovn.kubernetes.io/subnet={subnet}"))?;
    let owner = ips.iter().find(|ip| ip.spec.ip_address.split(',').any(is_next));
    Ok(owner
        .map(|ip| ip.spec.mac_address.as_str())
        .filter(|mac| is_mac(mac))
        .unwrap_or(UNKNOWN_MAC)
        .to_owned())
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case("icmp", Some((false, "ICMP")))]
    #[case("TCP 80", Some((false, "TCP 80")))]
    #[case("0a:58:0a:10:00:02 udp 53", Some((true, "UDP 53")))]
    #[case("arp reply", Some((false, "ARP")))]
    #[case("tcp", None)]
    #[case("tcp 70000", None)]
    #[case("gre 1", None)]
    fn arguments(#[case] line: &str, #[case] expected: Option<(bool, &str)>) {
        let request = Request::parse(&line.split(' ').map(String::from).collect::<Vec<_>>()).ok();
        let parsed = request.map(|request| (request.mac.is_some(), request.protocol.unwrap().to_string()));
        assert_eq!(parsed, expected.map(|(mac, text)| (mac, text.to_owned())));
    }
}
