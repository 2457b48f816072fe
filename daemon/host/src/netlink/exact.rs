//! Lossless copies of addresses and routes, for moving them to another link and back.
//!
//! [`ExactAddress`] and [`ExactRoute`] are independent of a link, serialize to text for the journal, and are equal
//! when the kernel would treat them as the same. Transient state (lifetimes, duplicate address detection) is
//! omitted.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use netlink_packet_core::{Emitable, Nla, Parseable};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::route::{
    RouteAttribute, RouteFlags, RouteMessage, RouteNextHop, RouteNextHopAttribute, RouteNextHopFlags,
    RouteType,
};
use serde::{Deserialize, Serialize};

use super::{Address, Route};

/// An address, without its link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Written", into = "Written")]
pub struct ExactAddress {
    net: IpNet,
    message: AddressMessage,
}

/// How an address is put on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placed {
    /// On its original link: with its label, and with a kernel-created prefix route if it had one.
    AsItWas,
    /// On another link: without a label and, for IPv6, without a prefix route, which is moved like any other route.
    Elsewhere,
}

/// A route through the link being moved, whose index is stored as 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Written", into = "Written")]
pub struct ExactRoute {
    message: RouteMessage,
    /// Names of other links in it, by index (of multipath routes).
    others: BTreeMap<u32, String>,
}

/// The serialized form: a readable description and the netlink message in hex.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Written {
    is: String,
    raw: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    others: BTreeMap<u32, String>,
}

fn hex(message: &impl Emitable) -> String {
    let mut bytes = Vec::new();
    // The message has come from the kernel or the journal in this encoding, so it fits.
    let _ = message.emit(&mut bytes);
    hex::encode(bytes)
}

fn unhex(text: &str) -> std::result::Result<Vec<u8>, String> {
    hex::decode(text).map_err(|error| error.to_string())
}

impl From<ExactAddress> for Written {
    fn from(address: ExactAddress) -> Self {
        Self { is: address.net.to_string(), raw: hex(&address.message), others: BTreeMap::new() }
    }
}

impl TryFrom<Written> for ExactAddress {
    type Error = String;
    fn try_from(written: Written) -> std::result::Result<Self, String> {
        let message =
            AddressMessage::parse(unhex(&written.raw)?.as_slice()).map_err(|error| error.to_string())?;
        Self::of(&message, None).ok_or_else(|| format!("{:?} is not an address", written.is))
    }
}

impl From<ExactRoute> for Written {
    fn from(route: ExactRoute) -> Self {
        Self { is: route.to_string(), raw: hex(&route.message), others: route.others }
    }
}

impl TryFrom<Written> for ExactRoute {
    type Error = String;
    fn try_from(written: Written) -> std::result::Result<Self, String> {
        let bytes = unhex(&written.raw)?;
        // The parser trusts the length of the header.
        if bytes.len() < 12 {
            return Err(format!("{:?} is not a route", written.is));
        }
        let message = RouteMessage::parse(bytes.as_slice()).map_err(|error| error.to_string())?;
        Ok(Self { message, others: written.others })
    }
}

/// The address flags that are configuration rather than state.
fn chosen() -> AddressFlags {
    AddressFlags::NoPrefixRoute
        | AddressFlags::NoDad
        | AddressFlags::McAutoJoin
        | AddressFlags::HomeAddress
        | AddressFlags::ManageTempAddr
}

impl ExactAddress {
    /// Strips the link and transient state from a kernel message, and a label that equals the link name. Returns
    /// `None` if it holds no address.
    fn of(message: &AddressMessage, name: Option<&String>) -> Option<Self> {
        let net = Address::from_message(message)?.net;
        let mut kept = message.clone();
        kept.header.index = 0;
        kept.header.flags = AddressHeaderFlags::empty();
        kept.attributes.clear();
        for attribute in &message.attributes {
            match attribute {
                AddressAttribute::Label(label) if Some(label) == name => {}
                AddressAttribute::Address(_)
                | AddressAttribute::Local(_)
                | AddressAttribute::Label(_)
                | AddressAttribute::Broadcast(_)
                | AddressAttribute::RoutePriority(_) => kept.attributes.push(attribute.clone()),
                AddressAttribute::Flags(flags) if flags.intersects(chosen()) => {
                    kept.attributes.push(AddressAttribute::Flags(*flags & chosen()));
                }
                _ => {}
            }
        }
        Some(Self { net, message: kept })
    }

    /// Address and prefix length.
    pub fn net(&self) -> IpNet {
        self.net
    }

    /// Its family.
    pub fn is_ipv6(&self) -> bool {
        self.net.addr().is_ipv6()
    }

    /// On a link, with flags changed.
    fn with(&self, link: u32, placed: Placed, change: impl FnOnce(&mut AddressFlags)) -> AddressMessage {
        let mut message = self.message.clone();
        message.header.index = link;
        let mut flags = AddressFlags::empty();
        message.attributes.retain(|attribute| match attribute {
            AddressAttribute::Flags(kept) => {
                flags |= *kept;
                false
            }
            AddressAttribute::Label(_) => placed == Placed::AsItWas,
            _ => true,
        });
        change(&mut flags);
        if !flags.is_empty() {
            message.attributes.push(AddressAttribute::Flags(flags));
        }
        message
    }

    pub(super) fn on(&self, link: u32, placed: Placed) -> AddressMessage {
        self.with(link, placed, |flags| {
            if self.is_ipv6() {
                // The node already owns the address, so skip duplicate address detection.
                *flags |= AddressFlags::NoDad;
                if placed == Placed::Elsewhere {
                    *flags |= AddressFlags::NoPrefixRoute;
                }
            }
        })
    }

    /// The message that clears the `nodad` flag again, if the original address lacked it.
    pub(super) fn unmarked(&self, link: u32) -> Option<AddressMessage> {
        let message = self.with(link, Placed::AsItWas, |_| {});
        (self.is_ipv6() && message != self.on(link, Placed::AsItWas)).then_some(message)
    }
}

impl std::fmt::Display for ExactAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.net.fmt(f)
    }
}

impl std::fmt::Display for ExactRoute {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some(route) = self.summary() else { return f.write_str("a route") };
        write!(f, "{}", route.destination)?;
        if let Some(gateway) = route.gateway {
            write!(f, " via {gateway}")?;
        }
        if let Some(source) = route.source {
            write!(f, " src {source}")?;
        }
        if let Some(metric) = route.metric {
            write!(f, " metric {metric}")?;
        }
        if !route.multipath.is_empty() {
            write!(f, " over {} hops", route.multipath.len())?;
        }
        write!(f, " table {} proto {}", route.table, route.protocol)
    }
}

/// What an attribute of a next hop is called in a plain route.
fn route_attribute(attribute: RouteNextHopAttribute) -> Option<RouteAttribute> {
    Some(match attribute {
        RouteNextHopAttribute::Gateway(address) => RouteAttribute::Gateway(address),
        RouteNextHopAttribute::Via(address) => RouteAttribute::Via(address),
        RouteNextHopAttribute::EncapType(kind) => RouteAttribute::EncapType(kind),
        RouteNextHopAttribute::Encap(tunnel) => RouteAttribute::Encap(tunnel),
        RouteNextHopAttribute::Other(other) => RouteAttribute::Other(other),
        // The others belong to IPv4 and MPLS.
        _ => return None,
    })
}

/// Turns a multipath route with a single remaining hop into a plain route.
fn flatten(message: &mut RouteMessage) {
    let hop = message.attributes.iter_mut().find_map(|attribute| match attribute {
        RouteAttribute::MultiPath(hops) if hops.len() == 1 => hops.pop(),
        _ => None,
    });
    let Some(hop) = hop else { return };
    message.attributes.retain(|attribute| !matches!(attribute, RouteAttribute::MultiPath(_)));
    message.attributes.extend(hop.attributes.into_iter().filter_map(route_attribute));
    message.attributes.push(RouteAttribute::Oif(hop.interface_index));
    if hop.flags.contains(RouteNextHopFlags::OnLink) {
        message.header.flags |= RouteFlags::OnLink;
    }
}

impl ExactRoute {
    /// Converts a unicast route through `link`, excluding local, cloned and link-local routes. `names` maps the
    /// indexes of other links.
    fn of(message: &RouteMessage, link: u32, names: &BTreeMap<u32, String>) -> Option<Self> {
        if message.header.kind != RouteType::Unicast {
            return None;
        }
        let route = Route::from_message(message)?;
        if matches!(route.destination, IpNet::V6(net) if net.addr().is_unicast_link_local() || net.addr().is_multicast())
        {
            return None;
        }
        let mut message = message.clone();
        message.header.flags &= RouteFlags::OnLink;
        let ipv6 = message.header.address_family == AddressFamily::Inet6;
        let (mut leaves, mut others) = (false, BTreeMap::new());
        message.attributes.retain_mut(|attribute| match attribute {
            RouteAttribute::CacheInfo(_) | RouteAttribute::Expires(_) | RouteAttribute::Uid(_) => false,
            RouteAttribute::Oif(index) => {
                leaves |= *index == link;
                *index = if *index == link { 0 } else { *index };
                true
            }
            RouteAttribute::MultiPath(hops) => {
                leaves |= hops.iter().any(|hop| hop.interface_index == link);
                // In IPv6 each hop is a separate route.
                hops.retain(|hop| !ipv6 || hop.interface_index == link);
                for hop in hops {
                    hop.flags &= RouteNextHopFlags::OnLink;
                    if hop.interface_index == link {
                        hop.interface_index = 0;
                    } else if let Some(name) = names.get(&hop.interface_index) {
                        others.insert(hop.interface_index, name.clone());
                    }
                }
                true
            }
            _ => true,
        });
        if ipv6 {
            flatten(&mut message);
        }
        // The kernel's order depends on how the route came to be.
        message.attributes.sort_by_key(Nla::kind_bare);
        leaves.then_some(Self { message, others })
    }

    /// The route's main fields.
    pub fn summary(&self) -> Option<Route> {
        Route::from_message(&self.message)
    }

    /// Its family.
    pub fn is_ipv6(&self) -> bool {
        self.message.header.address_family == AddressFamily::Inet6
    }

    /// The route's next hops.
    pub fn gateways(&self) -> Vec<IpAddr> {
        let Some(route) = self.summary() else { return Vec::new() };
        route.gateway.into_iter().chain(route.multipath.iter().filter_map(|hop| hop.0)).collect()
    }

    /// Drops the preferred source unless it is one of `addresses`; the kernel rejects and deletes such routes.
    #[must_use]
    pub fn from_one_of(mut self, addresses: &[ExactAddress]) -> Self {
        let source = self.summary().and_then(|route| route.source);
        if source.is_some_and(|source| addresses.iter().all(|address| address.net().addr() != source)) {
            self.message.attributes.retain(|attribute| !matches!(attribute, RouteAttribute::PrefSource(_)));
        }
        self
    }

    /// Sort key for creation: the route to a gateway must exist before routes through it.
    pub fn order(&self) -> (u8, bool) {
        (u8::MAX - u8::from(self.message.header.scope), !self.gateways().is_empty())
    }

    /// The message for this route on `link`, or `None` if another of its links is gone. `by_id` keeps the nexthop
    /// object ID, which deletion requires; otherwise the object stays with the old link.
    pub(super) fn on(&self, link: u32, links: &BTreeMap<String, u32>, by_id: bool) -> Option<RouteMessage> {
        let mut message = self.message.clone();
        for attribute in &mut message.attributes {
            match attribute {
                RouteAttribute::Oif(index) if *index == 0 => *index = link,
                RouteAttribute::MultiPath(hops) => {
                    for hop in hops.iter_mut() {
                        self.turn(hop, link, links)?;
                    }
                }
                _ => {}
            }
        }
        if !by_id {
            message.attributes.retain(|attribute| !matches!(attribute, RouteAttribute::NhId(_)));
        }
        Some(message)
    }

    fn turn(&self, hop: &mut RouteNextHop, link: u32, links: &BTreeMap<String, u32>) -> Option<()> {
        hop.interface_index = match hop.interface_index {
            0 => link,
            other => match self.others.get(&other) {
                Some(name) => *links.get(name)?,
                None => other,
            },
        };
        Some(())
    }
}

/// A snapshot of all addresses and routes in a namespace.
#[derive(Clone, Debug, Default)]
pub struct Carried {
    pub(crate) addresses: Vec<AddressMessage>,
    pub(crate) routes: Vec<RouteMessage>,
    pub(crate) names: BTreeMap<u32, String>,
}

impl Carried {
    /// A link's addresses but the link-local ones, primaries first.
    pub fn addresses(&self, link: u32) -> Vec<ExactAddress> {
        let is_local = |ip: IpAddr| match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        self.addresses
            .iter()
            .filter(|message| message.header.index == link)
            .filter_map(|message| ExactAddress::of(message, self.names.get(&link)))
            .filter(|address| !is_local(address.net.addr()))
            .collect()
    }

    /// The routes through a link in all tables, in creation order.
    pub fn routes(&self, link: u32) -> Vec<ExactRoute> {
        let mut routes: Vec<ExactRoute> =
            self.routes.iter().filter_map(|message| ExactRoute::of(message, link, &self.names)).collect();
        routes.sort_by_key(ExactRoute::order);
        routes
    }

    pub(super) fn links(&self) -> BTreeMap<String, u32> {
        self.names.iter().map(|(index, name)| (name.clone(), *index)).collect()
    }
}

#[cfg(test)]
#[path = "exact_tests.rs"]
mod tests;
