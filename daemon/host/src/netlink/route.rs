//! Routes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteMetric, RouteNextHopAttribute,
    RouteNextHopFlags, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::{RouteMessageBuilder, RouteNextHopBuilder};

use super::{Error, Netlink, Result};
use crate::failpoint;

/// The main routing table.
pub const MAIN_TABLE: u32 = 254;

/// Who made a route (`rtm_protocol`).
pub mod protocol {
    /// By the kernel.
    pub const KERNEL: u8 = 2;
    /// By hand or at boot.
    pub const BOOT: u8 = 3;
    /// By an administrator or a daemon.
    pub const STATIC: u8 = 4;
}

/// How far a route's destination is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// Beyond a gateway.
    Universe,
    /// On the link.
    Link,
    /// On this host.
    Host,
}

/// What a route does with packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RouteKind {
    /// Forwards.
    Unicast,
    /// Delivers locally.
    Local,
    /// Discards silently.
    Blackhole,
    /// Discards with an ICMP error.
    Unreachable,
    /// Anything else.
    Other,
}

/// A route. `Default` values: main table, protocol static, scope universe.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Route {
    /// Destination; `0.0.0.0/0` or `::/0` is the default route.
    pub destination: IpNet,
    /// Next hop.
    pub gateway: Option<IpAddr>,
    /// Outgoing link.
    pub link: Option<u32>,
    /// Preferred source address.
    pub source: Option<IpAddr>,
    /// Table number.
    pub table: u32,
    /// Who made it, see [`protocol`].
    pub protocol: u8,
    /// Scope.
    pub scope: Scope,
    /// Priority; lower wins. IPv6 reports the kernel's default 1024.
    pub metric: Option<u32>,
    /// The gateway is reachable without a connected prefix.
    pub onlink: bool,
    /// What it does.
    pub kind: RouteKind,
    /// Further next hops `(gateway, link, weight)` of a multipath route.
    pub multipath: Vec<(Option<IpAddr>, u32, u8)>,
}

impl Route {
    /// A static route of the main table.
    pub fn new(destination: IpNet) -> Self {
        Self {
            destination: destination.trunc(),
            gateway: None,
            link: None,
            source: None,
            table: MAIN_TABLE,
            protocol: protocol::STATIC,
            scope: Scope::Universe,
            metric: None,
            onlink: false,
            kind: RouteKind::Unicast,
            multipath: Vec::new(),
        }
    }

    /// The default route of the gateway's family.
    pub fn default_via(gateway: IpAddr) -> Self {
        Self { gateway: Some(gateway), ..Self::new(unspecified(gateway.is_ipv6())) }
    }

    /// Whether it is a default route.
    pub fn is_default(&self) -> bool {
        self.destination.prefix_len() == 0
    }

    pub(super) fn from_message(message: &RouteMessage) -> Option<Self> {
        // A dump also has the kernel's cached exceptions, such as a path MTU. They look like routes to single hosts.
        if message.header.flags.contains(RouteFlags::Cloned) {
            return None;
        }

        let ipv6 = message.header.address_family == AddressFamily::Inet6;
        let mut route = Self::new(unspecified(ipv6));
        route.table = u32::from(message.header.table);
        route.protocol = message.header.protocol.into();
        route.scope = match message.header.scope {
            RouteScope::Universe => Scope::Universe,
            RouteScope::Link => Scope::Link,
            _ => Scope::Host,
        };
        route.kind = match message.header.kind {
            RouteType::Unicast => RouteKind::Unicast,
            RouteType::Local => RouteKind::Local,
            RouteType::BlackHole => RouteKind::Blackhole,
            RouteType::Unreachable => RouteKind::Unreachable,
            _ => RouteKind::Other,
        };
        route.onlink = message.header.flags.contains(RouteFlags::OnLink);
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(address) => {
                    let ip = address_of(address)?;
                    route.destination = IpNet::new(ip, message.header.destination_prefix_length).ok()?;
                }
                RouteAttribute::Gateway(address) => route.gateway = address_of(address),
                RouteAttribute::PrefSource(address) => route.source = address_of(address),
                RouteAttribute::Oif(index) => route.link = Some(*index),
                RouteAttribute::Priority(metric) => route.metric = Some(*metric),
                RouteAttribute::Table(table) => route.table = *table,
                RouteAttribute::MultiPath(hops) => {
                    route.multipath = hops
                        .iter()
                        .map(|hop| {
                            let gateway = hop.attributes.iter().find_map(|attribute| match attribute {
                                RouteNextHopAttribute::Gateway(address) => address_of(address),
                                _ => None,
                            });
                            (gateway, hop.interface_index, hop.hops)
                        })
                        .collect();
                }
                _ => {}
            }
        }
        Some(route)
    }

    fn message(&self) -> Result<RouteMessage> {
        let family = AddressFamily::from(self.destination.addr());
        // The kernel would read the first four bytes of an IPv6 address as an IPv4 address.
        if let Some(source) = self.source.filter(|source| AddressFamily::from(*source) != family) {
            let error = std::io::Error::other(format!("the source {source} is of the other family"));
            return Err(Error::io(format!("route to {}", self.destination), error));
        }

        let mut builder = RouteMessageBuilder::<IpAddr>::new()
            .destination_prefix(self.destination.addr(), self.destination.prefix_len())
            .table_id(self.table)
            .protocol(RouteProtocol::from(self.protocol))
            .scope(match self.scope {
                Scope::Universe => RouteScope::Universe,
                Scope::Link => RouteScope::Link,
                Scope::Host => RouteScope::Host,
            })
            .kind(match self.kind {
                RouteKind::Unicast | RouteKind::Other => RouteType::Unicast,
                RouteKind::Local => RouteType::Local,
                RouteKind::Blackhole => RouteType::BlackHole,
                RouteKind::Unreachable => RouteType::Unreachable,
            });
        if let Some(gateway) = self.gateway {
            builder = builder.gateway(gateway);
        }
        if let Some(source) = self.source {
            builder = builder.pref_source(source);
        }
        if let Some(link) = self.link {
            builder = builder.output_interface(link);
        }
        if let Some(metric) = self.metric {
            builder = builder.priority(metric);
        }
        if self.onlink {
            builder = builder.onlink();
        }
        if !self.multipath.is_empty() {
            let hops = self.multipath.iter().map(|(gateway, link, weight)| {
                let mut hop = RouteNextHopBuilder::new(family).interface(*link);
                if let Some(gateway) = gateway {
                    hop = hop.via(*gateway);
                }

                let mut hop = hop.build();
                hop.hops = *weight;
                hop.flags.set(RouteNextHopFlags::OnLink, self.onlink);
                hop
            });
            builder = builder.multipath(hops.collect());
        }
        Ok(builder.build())
    }
}

fn unspecified(ipv6: bool) -> IpNet {
    if ipv6 {
        IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::UNSPECIFIED, 0))
    } else {
        IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::UNSPECIFIED, 0))
    }
}

fn address_of(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(ip) => Some(IpAddr::V4(*ip)),
        RouteAddress::Inet6(ip) => Some(IpAddr::V6(*ip)),
        _ => None,
    }
}

impl Netlink {
    /// Routes of all tables and both families, without the kernel's cached exceptions.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn routes(&self) -> Result<Vec<Route>> {
        Ok(self.route_messages().await?.iter().filter_map(Route::from_message).collect())
    }

    /// The raw route messages of both families and all tables.
    pub(super) async fn route_messages(&self) -> Result<Vec<RouteMessage>> {
        let mut routes = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let request =
                move |handle: rtnetlink::Handle| handle.route().dump().match_family(family).execute();
            routes.extend(self.list("list routes", request, Some).await?);
        }
        Ok(routes)
    }

    /// Adds a route, or replaces the one of the same destination, metric and
    /// table (`ip route replace`).
    ///
    /// # Errors
    /// If the kernel refuses (no such link, gateway not reachable).
    pub async fn replace_route(&self, route: &Route) -> Result<()> {
        self.replace_route_with_mtu(route, None).await
    }

    /// The same for a route whose MTU may be lower than that of its link.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub async fn replace_route_with_mtu(&self, route: &Route, mtu: Option<u32>) -> Result<()> {
        let mut message = route.message()?;
        message.attributes.extend(mtu.map(|mtu| RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)])));

        self.handle
            .route()
            .replace(message)
            .execute()
            .await
            .map_err(|error| Error::netlink(format!("set the route to {}", route.destination), error))?;
        failpoint::done("set route").await;
        Ok(())
    }

    /// Deletes exactly this route; a missing one is a success.
    ///
    /// # Errors
    /// Any other netlink error.
    pub async fn delete_route(&self, route: &Route) -> Result<()> {
        let message = route.message()?;
        match self.handle.route().del(message).execute().await {
            Ok(()) => {
                failpoint::done("delete route").await;
                Ok(())
            }
            Err(error) => {
                let error = Error::netlink(format!("delete the route to {}", route.destination), error);
                if error.is_missing() { Ok(()) } else { Err(error) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip() {
        let mut route = Route::new("10.16.0.0/16".parse().unwrap());
        route.gateway = Some("100.64.0.1".parse().unwrap());
        route.source = Some("172.30.0.11".parse().unwrap());
        route.link = Some(7);
        route.table = 1000;
        route.metric = Some(5);
        assert_eq!(Route::from_message(&route.message().unwrap()).unwrap(), route);
        let default = Route { link: Some(3), ..Route::default_via("fd00::1".parse().unwrap()) };
        let back = Route::from_message(&default.message().unwrap()).unwrap();
        assert_eq!(back, default);
        assert!(back.is_default());
    }
}
