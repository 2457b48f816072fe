//! Compares the chart's address arithmetic with that of the programs.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::{Release, defaults};

const ADDRESSES: &str = "0.0.0.0 192.0.2.255 192.0.2.256 192.0.2 192.0.2.1.1 192.0.02.1 010.0.0.1 192.0.2. a.b.c.d \
    :: ::1 1:: FD00::a 1:2:3:4:5:6:7:8 1:2:3:4:5:6:7:: ::2:3:4:5:6:7:8 1:2:3:4:5:6:7 1:2:3:4:5:6:7:8:9 \
    1:2:3:4::5:6:7:8 1::2::3 ::: :1::2 1::2: 12345:: 0001::0 g:: fe80::1%eth0 [::1] \
    ::ffff:192.0.2.1 1:2:3:4:5:6:192.0.2.1 ::192.0.2.1:1 192.0.2.1:: ::192.0.2.300 ::192.0.2.01 192.0.2.1:53";

const CIDRS: &str = "10.16.0.0/16 10.16.255.255/32 10.17.0.0/16 10.17.3.4/15 10.15.255.254/31 010.016.0.0/24 \
    10.0.0.0/33 10.0.0.256/24 0.0.0.0/0 0.1.0.0/16 1.0.0.0/8 64.0.0.0/2 126.0.0.0/8 239.0.0.0/8 240.0.0.0/8 \
    fd00:10:16::/112 FD00:10:16::ffff/128 fd00:10:16::1:0/112 fd00::/27 fd00::/28 fd00::/129 a10::/16 \
    ::/0 ::1:0/112 ::ffff:1:0/112 febf::/64 fec0::/64 ff05::/64";

fn is_accepted(overrides: &Value) -> bool {
    let mut values = defaults().unwrap();
    values["ovn"]["members"] = json!(["192.0.2.1"]);
    json_patch::merge(&mut values, overrides);
    Release::new(&values, "net").is_ok()
}

#[test]
fn addresses_are_parsed_alike() {
    for address in ADDRESSES.split_whitespace() {
        let accepted = is_accepted(&json!({"agent": {"clusterDNS": [address]}}));
        assert_eq!(accepted, address.parse::<IpAddr>().is_ok(), "{address}");
    }
}

#[test]
fn a_pod_cidr_is_judged_alike() {
    let services = "10.16.0.0/16,fd00:10:16::/112";
    let taken = crds::net::parse_dual_cidrs(services).unwrap();
    let is_free = |cidr: IpNet| !taken.iter().any(|other| crds::net::overlap(&cidr, &other));

    for cidr in CIDRS.split_whitespace() {
        let family = if cidr.contains(':') { "ipv6" } else { "ipv4" };
        let accepted =
            is_accepted(&json!({"networking": {"family": family, "podCIDR": cidr, "serviceCIDR": services}}));

        let works = cidr.parse().is_ok_and(|cidr| is_free(cidr) && crds::protected::unusable(cidr).is_none());
        assert_eq!(accepted, works, "{cidr}");
    }
}
