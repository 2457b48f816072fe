//! What the interconnection databases say about the transit switches and the other clusters.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::interconnection::Zone;
use ipnet::IpNet;
use ovsdb::{Operation, Options, Replica, Row, Value};

use super::ports::{Port, pick};
use super::routes::Route;
use crate::settings::Database;

const ZONE: &str = "availability_zone";

pub(super) fn tables(options: Options, database: Database) -> Options {
    match database {
        Database::Nb => options.table("Transit_Switch", ["name", "external_ids"]),
        Database::Sb => (options.table("Availability_Zone", ["name"]))
            .table("Gateway", [ZONE, "encaps"])
            .table("Encap", ["ip"])
            .table("Port_Binding", [ZONE, "transit_switch", "address"])
            .table("Route", [ZONE, "transit_switch", "route_table", "ip_prefix", "nexthop"]),
    }
}

pub(super) struct Zones<'a> {
    pub(super) own: &'a Zone,
    pub(super) nb: &'a Replica,
    pub(super) sb: &'a Replica,
}

/// The tunnel addresses of a Chassis or a Gateway.
fn tunnels<'a>(replica: &'a Replica, row: &'a Row) -> impl Iterator<Item = IpAddr> + 'a {
    let encaps = row.get("encaps").into_iter().flat_map(Value::set_uuids);
    encaps.filter_map(|uuid| replica.row("Encap", &uuid)?.str("ip")?.parse().ok())
}

fn is_remote(chassis: &Row) -> bool {
    chassis.map_get("other_config", "is-remote") == Some("true")
}

pub(super) fn forget_remote_chassis(sb: &Replica) -> Vec<Operation> {
    let remote = sb.rows("Chassis").filter(|row| is_remote(row));
    remote.map(|row| Operation::delete("Chassis").by_uuid(row.uuid).build()).collect()
}

impl<'a> Zones<'a> {
    /// A table's rows of this zone or of the others, each with its zone's name.
    fn of(&self, table: &'static str, own: bool) -> impl Iterator<Item = (&'a str, &'a Row)> {
        let (sb, name) = (self.sb, &self.own.name);
        let zone = move |row: &Row| sb.row("Availability_Zone", &row.reference(ZONE)?)?.str("name");
        sb.rows(table)
            .filter_map(move |row| Some((zone(row)?, row)))
            .filter(move |(zone, _)| (zone == name) == own)
    }

    /// The other zones that have a gateway.
    pub(super) fn others(&self) -> Vec<String> {
        BTreeSet::from_iter(self.of("Gateway", false).map(|(zone, _)| zone.to_owned())).into_iter().collect()
    }

    /// Whether the zone of this name has gateways, and none is a node of the cluster with this southbound database.
    pub(super) fn is_foreign(&self, sb: &Replica) -> bool {
        let nodes = BTreeSet::from_iter(
            sb.rows("Chassis").filter(|row| !is_remote(row)).flat_map(|row| tunnels(sb, row)),
        );
        let gateways =
            BTreeSet::from_iter(self.of("Gateway", true).flat_map(|(_, row)| tunnels(self.sb, row)));
        !gateways.is_empty() && gateways.is_disjoint(&nodes)
    }

    /// Deletes the zone's rows, unless they are another cluster's.
    pub(super) fn withdraw(&self, sb: &Replica) -> Vec<Operation> {
        let zone = self.sb.rows("Availability_Zone").find(|row| row.str("name") == Some(&self.own.name));
        let Some(zone) = zone.filter(|_| !self.is_foreign(sb)) else { return Vec::new() };
        let parts = ["Route", "Port_Binding", "Gateway"]
            .map(|table| Operation::delete(table).by(ZONE, Value::uuid(zone.uuid)));
        parts
            .into_iter()
            .chain([Operation::delete("Availability_Zone").by_uuid(zone.uuid)])
            .map(Into::into)
            .collect()
    }

    /// The ports that the router should have. Of two zones with one address, the first by name keeps it.
    pub(super) fn ports(&self, current: &[Port], problems: &mut Vec<String>) -> Vec<Port> {
        let mut ports = Vec::new();
        for row in self.nb.rows("Transit_Switch") {
            let (switch, list) = (row.str("name").unwrap_or_default(), row.map_get("external_ids", "subnet"));
            let bindings =
                || self.of("Port_Binding", false).filter(|(_, it)| it.str("transit_switch") == Some(switch));
            let addresses = |(_, row): (_, &'a Row)| {
                let words = row.str("address").unwrap_or_default().split(' ');
                words.filter_map(|word| word.split('/').next()?.parse::<IpAddr>().ok())
            };
            let taken = BTreeSet::from_iter(bindings().flat_map(addresses));
            let lost = BTreeSet::from_iter(
                bindings().filter(|(zone, _)| **zone < *self.own.name).flat_map(addresses),
            );
            let held = || current.iter().filter(|port| port.switch == switch).flat_map(|port| &port.networks);
            let mut networks = BTreeSet::new();
            for subnet in list.unwrap_or_default().split(',').flat_map(|text| text.trim().parse::<IpNet>()) {
                let kept = held().find(|net| net.trunc() == subnet.trunc() && !lost.contains(&net.addr()));
                let address = kept.copied().or_else(|| pick(subnet, &self.own.name, &taken));
                problems.extend(
                    address
                        .is_none()
                        .then(|| format!("subnet {subnet} of transit switch {switch} is exhausted")),
                );
                networks.extend(address);
            }
            ports.extend((!networks.is_empty()).then(|| Port { switch: switch.to_owned(), networks }));
        }
        if ports.is_empty() {
            problems.push("no transit switch has a CIDR in external_ids:subnet".into());
        }
        ports.sort_by(|a, b| a.switch.cmp(&b.switch));
        ports
    }

    /// The other zones' routes whose next hops these ports reach.
    pub(super) fn offers(&self, ports: &[Port]) -> BTreeSet<Route> {
        let main =
            self.of("Route", false).filter(|(_, row)| row.str("route_table").unwrap_or_default().is_empty());
        let offers = main.filter_map(|(zone, row)| {
            let (prefix, next_hop) =
                (row.str("ip_prefix")?.parse::<IpNet>().ok()?, row.str("nexthop")?.parse().ok()?);
            let port = ports.iter().find(|port| row.str("transit_switch") == Some(&port.switch))?;
            port.reaches(&next_hop).then(|| Route { zone: zone.to_owned(), prefix: prefix.trunc(), next_hop })
        });
        offers.collect()
    }

    /// Matches for what pods must not reach with their node's address: the other zones' tunnels, and the databases.
    pub(super) fn barriers(&self) -> Vec<String> {
        let tunnels = self.of("Gateway", false).flat_map(|(_, row)| tunnels(self.sb, row));
        let databases = self.own.hosts.iter().flat_map(|host| host.parse::<IpAddr>());
        let [nb, sb] = self.own.ports;
        let targets = tunnels.map(|ip| (ip, "udp.dst == {4789, 6081}".to_owned()));
        let targets = targets.chain(databases.map(|ip| (ip, format!("tcp.dst == {{{nb}, {sb}}}"))));
        targets
            .map(|(ip, ports)| format!("ip{}.dst == {ip} && {ports}", if ip.is_ipv4() { 4 } else { 6 }))
            .collect()
    }
}
