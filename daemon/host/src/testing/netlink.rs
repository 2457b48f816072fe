//! Kernel messages for addresses and routes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressCacheInfo, AddressFlags, AddressHeaderFlags, AddressMessage,
};
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::{AddressMessageBuilder, RouteMessageBuilder};

use crate::netlink::{Carried, Route};

pub(crate) const NIC: u32 = 7;

/// A kernel address message for link 7.
pub(crate) fn address_message(net: &str) -> AddressMessage {
    let net: IpNet = net.parse().unwrap();
    let mut message = match net.addr() {
        IpAddr::V4(ip) => AddressMessageBuilder::<std::net::Ipv4Addr>::new()
            .ifindex(NIC)
            .address(ip, net.prefix_len())
            .build(),
        IpAddr::V6(ip) => AddressMessageBuilder::<std::net::Ipv6Addr>::new()
            .ifindex(NIC)
            .address(ip, net.prefix_len())
            .build(),
    };
    message.header.flags = AddressHeaderFlags::Permanent;
    message.attributes.push(AddressAttribute::Label("eth1:1".into()));
    message.attributes.push(AddressAttribute::Flags(AddressFlags::Permanent | AddressFlags::NoPrefixRoute));
    let mut fate = AddressCacheInfo::default();
    fate.ifa_valid = 3600;
    message.attributes.push(AddressAttribute::CacheInfo(fate));
    message
}

/// A kernel route message for link 7.
pub(crate) fn route_message(destination: &str, gateway: Option<&str>, protocol: u8) -> RouteMessage {
    let route = Route {
        gateway: gateway.map(|gateway| gateway.parse().unwrap()),
        link: Some(NIC),
        protocol,
        ..Route::new(destination.parse().unwrap())
    };
    let mut builder = RouteMessageBuilder::<IpAddr>::new_static()
        .destination_prefix(route.destination.addr(), route.destination.prefix_len())
        .table_id(route.table)
        .protocol(route.protocol.into())
        .output_interface(NIC);
    if let Some(gateway) = route.gateway {
        builder = builder.gateway(gateway);
    }
    builder.build()
}

/// A snapshot with link 7.
pub fn carried(addresses: &[&str], routes: &[(&str, Option<&str>, u8)]) -> Carried {
    Carried {
        addresses: addresses.iter().map(|net| address_message(net)).collect(),
        routes: routes.iter().map(|(to, via, protocol)| route_message(to, *via, *protocol)).collect(),
        names: BTreeMap::from([(NIC, "eth1".into()), (8, "eth2".into())]),
    }
}
