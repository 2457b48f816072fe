//! What the routes to pods leave out, so that the node stays in its cluster. Firewall rules are not affected.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;

use super::inputs::Inputs;
use super::routes::{self, HostRoute};
use crate::host::netlink::{MAIN_TABLE, Route};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Exclusions {
    /// A route that would capture one of these is divided into routes for the rest of its subnet.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// Routes that are withheld, by destination.
    pub(crate) routes: BTreeSet<IpNet>,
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
            let holes =
                if route.join { Vec::new() } else { self.captured(route.destination, route.link, present) };
            let parts = crds::net::subtract(route.destination, &holes)
                .into_iter()
                .filter(|part| !self.routes.contains(part));
            routes.extend(parts.map(|destination| HostRoute { destination, ..route.clone() }));
        }
        routes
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
}
