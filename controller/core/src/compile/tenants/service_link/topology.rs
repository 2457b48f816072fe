//! The router, switch, ports and routes of a link.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::names;
use crds::net::{self, DualIps};
use crds::service_link::{INNER_ADDRESSES, SUBNET};
use ipnet::IpNet;
use ovsdb::Value;

use super::placement::Host;
use super::{Link, OWNER, outside, ports, subnet};
use crate::compile::build::rows;
use crate::compile::external::nat;
use crate::compile::{meters, routes};
use crate::model::compiled::{Facts, RowKey, Table};

/// The link router's route tables. Whatever enters by one port leaves by the other.
const FROM_VPC: &str = "from-vpc";
const TO_VPC: &str = "to-vpc";
/// The protocols of Services.
const BALANCED: &str = "(tcp || udp || sctp)";
/// The MACs on the inner switch.
const VPC_MAC: &str = "02:77:00:00:00:01";
const LINK_MAC: &str = "02:77:00:00:00:02";

/// The link router's address on the inner switch, in the family of `ip`, with its prefix.
pub(super) fn inner_network(ip: IpAddr) -> IpNet {
    let [v4, v6] = INNER_ADDRESSES;
    if ip.is_ipv4() { IpNet::new_assert(v4, 30) } else { IpNet::new_assert(v6, 126) }
}

/// The same for the VPC's router.
fn vpc_network(ip: IpAddr) -> IpNet {
    let link = inner_network(ip);
    let previous = match link.addr() {
        IpAddr::V4(ip) => IpAddr::V4((ip.to_bits() - 1).into()),
        IpAddr::V6(ip) => IpAddr::V6((ip.to_bits() - 1).into()),
    };
    IpNet::new_assert(previous, link.prefix_len())
}

/// The MAC follows from the address, so the default router's binding stays right when another link gets the address.
fn outer_mac(ips: DualIps) -> String {
    let bits = ips.v4.map(|ip| ip.to_bits().into()).or(ips.v6.map(|ip| ip.to_bits()));
    let [.., a, b, c, d] = bits.unwrap_or_default().to_be_bytes();
    format!("02:78:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// A router's port on a switch.
struct Port<'a> {
    router: &'a RowKey,
    switch: &'a RowKey,
    mac: &'a str,
    networks: Vec<IpNet>,
    table: Option<&'a str>,
}

impl Port<'_> {
    fn add(self, facts: &mut Facts) {
        let name = names::router_port(&self.router.key, &self.switch.key);
        rows::named(Table::LogicalRouterPort, &name, self.router.clone(), "ports")
            .whole("mac", Value::string(self.mac))
            .whole("networks", Value::strings(self.networks.iter().map(ToString::to_string)))
            .keys("options", self.table.map(|table| ("route_table", table)))
            .ids(&[("lr", &self.router.key)])
            .add(facts);
        // A port group's address sets get only addresses that are spelled out.
        let ips = Vec::from_iter(self.networks.iter().map(|net| net.addr().to_string()));
        let peer = names::switch_port(&self.switch.key, &self.router.key);
        rows::named(Table::LogicalSwitchPort, &peer, self.switch.clone(), "ports")
            .whole("type", Value::string("router"))
            .whole("addresses", Value::strings([format!("{} {}", self.mac, ips.join(" "))]))
            .keys("options", [("router-port", &name)])
            .ids(&[("ls", &self.switch.key)])
            .add(facts);
    }
}

/// `vips` are the addresses that the VPC's pods reach through the link.
pub(super) fn add(link: &Link<'_>, host: &Host, vips: &BTreeSet<IpAddr>, facts: &mut Facts) {
    let router = link.router();
    // Static neighbors would give each link a flow for every other.
    let options = [
        ("chassis", &*host.chassis),
        ("lb_force_snat_ip", "router_ip"),
        ("dynamic_neigh_routers", "true"),
        ("always_learn_from_arp_request", "false"),
    ];
    rows::root(Table::LogicalRouter, &router.key).keys("options", options).ids(&[OWNER]).add(facts);
    meters::of_vpc(link.view, link.name(), Table::LogicalRouter, &router.key, facts);
    inner_side(link, vips, facts);
    outer_side(link, host, facts);
    let inner = link.switch().key;
    for ip in link.address.ips() {
        let outbound = if link.settings.nat_outgoing { outside::protocols(ip) } else { BALANCED };
        masquerade(&router, [&inner, SUBNET], outbound, ip, ports::OF_CLIENTS, facts);
        masquerade(&router, [SUBNET, &inner], BALANCED, inner_network(ip).addr(), "", facts);
    }
}

/// Gives the connections from the first switch to the second the router's address there. `lb_force_snat_ip` covers their
/// ICMP errors, but on the userspace datapath it misses the packets between a connection's first one and its first reply.
fn masquerade(
    router: &RowKey,
    switches: [&str; 2],
    protocols: &str,
    address: IpAddr,
    ports: &str,
    facts: &mut Facts,
) {
    let [from, to] = switches.map(|switch| names::router_port(&router.key, switch));
    // The router's own reset, for a Service without endpoints, has no inport and must keep its source.
    let matching = format!("inport == {from:?} && outport == {to:?} && {protocols}");
    nat::nat_row(&router.key, "snat", address, &IpNet::new_assert(address, 0).trunc().to_string())
        .whole("match", Value::string(matching))
        .whole("external_port_range", Value::string(ports))
        .add(facts);
}

fn inner_side(link: &Link<'_>, vips: &BTreeSet<IpAddr>, facts: &mut Facts) {
    let router = &link.router();
    let switch = &link.switch();
    let vpc = &RowKey::new(Table::LogicalRouter, link.name().clone());
    let networks = |of: fn(IpAddr) -> IpNet| link.address.ips().map(of).collect();
    rows::root(Table::LogicalSwitch, &switch.key).ids(&[OWNER]).add(facts);
    Port { router: vpc, switch, mac: VPC_MAC, networks: networks(vpc_network), table: None }.add(facts);
    Port { router, switch, mac: LINK_MAC, networks: networks(inner_network), table: Some(FROM_VPC) }
        .add(facts);
    for ip in link.address.ips() {
        route(router, TO_VPC, IpNet::new_assert(ip, 0), vpc_network(ip).addr(), facts);
    }
    for vip in vips {
        route_to_link(link, IpNet::from(*vip), facts);
    }
}

/// Leads the VPC's subnets to the link for these destinations.
pub(super) fn route_to_link(link: &Link<'_>, prefix: IpNet, facts: &mut Facts) {
    let vpc = RowKey::new(Table::LogicalRouter, link.name().clone());
    let tables: BTreeSet<_> = link.subnets.iter().map(|(_, subnet)| &subnet.spec.route_table).collect();
    for table in tables {
        route(&vpc, table, prefix, inner_network(prefix.addr()).addr(), facts);
    }
}

fn outer_side(link: &Link<'_>, host: &Host, facts: &mut Facts) {
    let Some(subnet) = link.view.subnet(SUBNET) else { return };
    let router = &link.router();
    let switch = &RowKey::new(Table::LogicalSwitch, SUBNET);
    let ips = DualIps { v4: link.address.v4, v6: link.address.v6 };
    let cidrs = net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default();
    let networks = ips.with_prefix(&cidrs).iter().filter_map(|text| text.parse().ok()).collect();
    Port { router, switch, mac: &outer_mac(ips), networks, table: Some(TO_VPC) }.add(facts);
    for gateway in net::parse_dual_ips(subnet.gateway()).unwrap_or_default().iter() {
        route(router, FROM_VPC, IpNet::new_assert(gateway, 0), gateway, facts);
    }
    facts.entries.extend(ips.iter().map(|ip| rows::address(subnet::ALL_LINKS, ip)));
    // Endpoints outside the cluster are reached through the link's node, as from one of its pods.
    if subnet.spec.gateway_type != "centralized" {
        facts
            .members
            .push(rows::member(&rows::egress_group(&host.node), &names::switch_port(SUBNET, &router.key)));
    }
}

fn route(router: &RowKey, table: &str, prefix: IpNet, hop: IpAddr, facts: &mut Facts) {
    routes::base(&router.key, table, "dst-ip", &prefix.trunc().to_string(), &hop.to_string())
        .ids(&[])
        .add(facts);
}
