//! The content of the two tables.
//!
//! Each address tracks its pods' packets in a conntrack zone of its own, while replies stay in the default zone. A flow
//! that gains, loses or changes its EgressIP therefore counts as new, and no entry has to be deleted. It also needs no
//! packet mark, which other programs could use too.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crds::egress::HOP_MAC_PREFIX;

use crate::host::netlink::Mac;
use crate::host::nft::Table;
use crate::ovs::OVN0;

pub(crate) const TABLE: Table = Table::inet("weir-egress");
pub(crate) const HOP_TABLE: Table = Table { family: "netdev", name: "weir-egress-hops" };

/// OVN allocates its zones from 1 upward.
pub(in crate::node) const FIRST_ZONE: u16 = 0xc000;

/// The MAC of each address's next hop.
pub(super) type Addresses = BTreeMap<IpAddr, Mac>;

fn to_any_hop() -> String {
    format!("ether daddr & ff:ff:ff:00:00:00 == {HOP_MAC_PREFIX}:00:00:00")
}

/// Makes the kernel accept the packets for next hops. Without this table, it drops them as another host's.
pub(super) fn hop_script() -> String {
    HOP_TABLE.script(&format!(
        "chain ingress {{\ntype filter hook ingress device {OVN0} priority filter\n\
         {} meta pkttype set host\n}}\n",
        to_any_hop()
    ))
}

/// Translates those packets, ahead of any masquerading, and drops the ones that would leave with another source.
/// What a Service leads back into the cluster is left to the node's other rules.
pub(super) fn script(addresses: &Addresses) -> String {
    let mut classify = String::new();
    let mut translate = String::new();
    let mut verify = String::new();
    for (family, ip, is_ipv4) in [("ipv4", "ip", true), ("ipv6", "ip6", false)] {
        for (zone, address) in zones(addresses.keys().copied().filter(|it| it.is_ipv4() == is_ipv4)) {
            let mac = addresses[&address];
            classify +=
                &format!("meta nfproto {family} ether daddr {mac} ct original zone set {zone} accept\n");
            translate += &format!("meta nfproto {family} ct original zone {zone} snat {ip} to {address}\n");
            verify += &format!("ct original zone {zone} {ip} saddr {address} accept\n");
        }
    }

    let entering = format!("iifname {OVN0} {}", to_any_hop());
    let leaving = format!("ct original zone >= {FIRST_ZONE} ct direction original oifname != {OVN0}");
    TABLE.script(&format!(
        "chain classify {{\n{classify}drop\n}}\n\
         chain translate {{\n{translate}}}\n\
         chain verify {{\n{verify}drop\n}}\n\
         chain prerouting {{\ntype filter hook prerouting priority -310\n{entering} goto classify\n}}\n\
         chain forward {{\ntype filter hook forward priority filter\n{entering} ct state invalid,untracked drop\n}}\n\
         chain nat-postrouting {{\ntype nat hook postrouting priority 90\n{leaving} goto translate\n}}\n\
         chain postrouting {{\ntype filter hook postrouting priority 110\n{leaving} goto verify\n}}\n"
    ))
}

/// A zone for each address of one family. It follows from the address's last bits, so it survives a restart.
fn zones(addresses: impl Iterator<Item = IpAddr>) -> BTreeMap<u16, IpAddr> {
    let mut zones = BTreeMap::new();
    let mut displaced = Vec::new();
    for address in addresses {
        let [.., last] = match address {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().segments(),
            IpAddr::V6(ip) => ip.segments(),
        };
        displaced.extend(zones.insert(FIRST_ZONE | last, address));
    }

    for address in displaced {
        let free = (FIRST_ZONE..=u16::MAX).rfind(|zone| !zones.contains_key(zone));
        zones.extend(free.map(|zone| (zone, address)));
    }
    zones
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_end_alike_get_different_zones_and_move_no_other() {
        let ips = [[10, 0, 0, 5], [10, 1, 0, 5], [10, 1, 0, 6]].map(IpAddr::from);
        let expected = [(0xffff, ips[0]), (0xc005, ips[1]), (0xc006, ips[2])];
        assert_eq!(zones(ips.into_iter()), expected.into());
    }
}
