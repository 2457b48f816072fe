//! What the routes to pods leave out, so that the node stays in its cluster. Firewall rules are not affected.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;

use super::inputs::Inputs;
use super::routes::{self, HostRoute};
use crate::host::netlink::{MAIN_TABLE, Route, RouteKind};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Exclusions {
    /// A route that would capture one of these is divided into routes for the rest of its subnet.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// Routes that are withheld, by destination.
    pub(crate) routes: BTreeSet<IpNet>,
    /// Routes that stay for their running pods, because the wider route that replaces them is on trial or withheld.
    pub(crate) replaced: BTreeSet<IpNet>,
}

impl Exclusions {
    /// The excluded addresses that a route through `ovn0` takes from the host's other routes.
    pub(crate) fn captured(&self, destination: IpNet, ovn0: u32, present: &[Route]) -> Vec<IpNet> {
        let wins = |other: &Route, ip: &IpAddr| {
            other.table == MAIN_TABLE
                && other.link != Some(ovn0)
                && other.destination.contains(ip)
                && destination.contains(&other.destination)
        };
        let inside = self.addresses.iter().filter(|ip| destination.contains(*ip));
        inside.filter(|ip| !present.iter().any(|other| wins(other, ip))).map(|ip| IpNet::from(*ip)).collect()
    }

    /// The routes that a pass wants.
    pub(crate) fn wanted_routes(&self, inputs: &Inputs, present: &[Route]) -> Vec<HostRoute> {
        self.apply(routes::wanted(inputs), present)
    }

    pub(super) fn apply(&self, wanted: Vec<HostRoute>, present: &[Route]) -> Vec<HostRoute> {
        let mut routes = Vec::new();
        for route in wanted {
            let mut parts = BTreeSet::new();
            for net in self.earlier(&route, present).into_iter().chain([route.destination]) {
                let holes = if route.join { Vec::new() } else { self.captured(net, route.link, present) };
                parts.extend(crds::net::subtract(net, &holes));
            }

            let allowed = parts.into_iter().filter(|part| !self.routes.contains(part));
            routes.extend(allowed.map(|destination| HostRoute { destination, ..route.clone() }));
        }
        routes
    }

    /// The narrower routes that a widened subnet's pods still depend on.
    fn earlier(&self, route: &HostRoute, present: &[Route]) -> Vec<IpNet> {
        if route.join || route.only_kept {
            return Vec::new();
        }

        let mut earlier: Vec<IpNet> = self.replaced.iter().copied().collect();
        let main =
            present.iter().filter(|other| other.table == MAIN_TABLE && other.kind == RouteKind::Unicast);
        let is_on_ovn0 = |other: &Route| other.link == Some(route.link);
        // Another link keeps its route to the same prefix, so the wider route is never added.
        if main.clone().any(|other| !is_on_ovn0(other) && other.destination == route.destination) {
            let to_pods = main.filter(|other| is_on_ovn0(other) && other.gateway.is_some());
            earlier.extend(to_pods.map(|other| other.destination));
        }

        earlier.retain(|net| route.destination.contains(net));
        earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("192.0.2.0/24", "192.0.2.0/31 192.0.2.3/32 192.0.2.4/30")]
    #[case("192.0.2.2/32", "192.0.2.0/29")]
    fn a_route_is_divided_only_if_it_would_win(#[case] other: IpNet, #[case] expected: &str) {
        let destination = "192.0.2.0/29".parse().unwrap();
        let route =
            HostRoute { destination, gateway: None, source: None, link: 7, join: false, only_kept: false };
        let exclusions = Exclusions { addresses: [[192, 0, 2, 2].into()].into(), ..Exclusions::default() };
        let routes = exclusions.apply(vec![route], &[Route::new(other)]);
        assert_eq!(Vec::from_iter(routes.iter().map(|it| it.destination.to_string())).join(" "), expected);
    }

    const OVN0: u32 = 7;

    fn net(text: &str) -> IpNet {
        text.parse().unwrap()
    }

    fn to_pods(destination: &str) -> HostRoute {
        HostRoute {
            destination: net(destination),
            gateway: Some([100, 64, 0, 1].into()),
            source: None,
            link: OVN0,
            join: false,
            only_kept: false,
        }
    }

    #[test]
    fn a_replaced_route_stays_within_its_subnet_and_spares_protected_addresses() {
        let exclusions = Exclusions {
            addresses: [[192, 0, 2, 2].into()].into(),
            routes: [net("192.0.2.0/24")].into(),
            replaced: [net("192.0.2.0/30"), net("198.51.100.0/30")].into(),
        };
        // This route wins against the wide one, but not against the narrow one.
        let present = [Route::new(net("192.0.2.0/26"))];

        let routes = exclusions.apply(vec![to_pods("192.0.2.0/24")], &present);
        assert_eq!(routes, [to_pods("192.0.2.0/31"), to_pods("192.0.2.3/32")]);
    }

    #[test]
    fn a_route_stays_while_another_link_has_the_wider_one() {
        let wanted = vec![to_pods("192.0.2.0/24")];
        let narrow = to_pods("192.0.2.0/29").to_netlink();
        let rival = Route { link: Some(2), ..Route::new(net("192.0.2.0/24")) };
        let changes = |present: &[Route]| {
            routes::diff(&Exclusions::default().apply(wanted.clone(), present), OVN0, present)
        };

        let blocked = changes(&[narrow.clone(), rival]);
        assert!(blocked.set.is_empty() && blocked.delete.is_empty(), "{blocked:?}");
        assert_eq!(blocked.conflicts, [net("192.0.2.0/24")]);

        let free = changes(std::slice::from_ref(&narrow));
        assert_eq!(free.set, wanted);
        assert_eq!(free.delete, [narrow]);
    }
}
