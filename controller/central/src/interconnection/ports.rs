//! The ports that connect the router to the transit switches. They have the names that Kube-OVN gives them.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crds::interconnection::{Membership, Zone};
use ipnet::IpNet;
use ovsdb::{Filter, Operation, Options, Replica, Row, TransactionBuilder, Value};

use super::OWNER;

const SWITCH: &str = "Logical_Switch";
const SWITCH_PORT: &str = "Logical_Switch_Port";
const ROUTER_PORT: &str = "Logical_Router_Port";
const CHASSIS: &str = "Gateway_Chassis";

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Port {
    pub(super) switch: String,
    /// Its addresses, with the prefix lengths of the switch's subnets.
    pub(super) networks: BTreeSet<IpNet>,
}

impl Port {
    /// That of the router port.
    pub(super) fn name(&self, zone: &Zone) -> String {
        format!("{}-{}", zone.name, self.switch)
    }

    pub(super) fn reaches(&self, next_hop: &IpAddr) -> bool {
        self.networks.iter().any(|net| net.contains(next_hop))
    }
}

pub(super) fn tables(options: Options) -> Options {
    (options.table(SWITCH, ["name", "other_config"]))
        .table(SWITCH_PORT, ["name", "external_ids"])
        .filter(SWITCH_PORT, Filter::equals("type", "router"))
        .table(ROUTER_PORT, ["name", "mac", "networks", "gateway_chassis", "external_ids"])
        .table(CHASSIS, ["chassis_name", "priority"])
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// An address of the subnet that is not taken. The search starts at another one for each zone.
pub(super) fn pick(subnet: IpNet, zone: &str, taken: &BTreeSet<IpAddr>) -> Option<IpNet> {
    let hosts = (1u32 << (subnet.max_prefix_len() - subnet.prefix_len()).min(16)).saturating_sub(2);
    let start = u32::try_from(hash(zone).checked_rem(hosts.into())?).ok()?;
    let mut addresses =
        (0..hosts).map(|step| 1 + (start + step) % hosts).map(|offset| match subnet.network() {
            IpAddr::V4(first) => IpAddr::from(Ipv4Addr::from_bits(first.to_bits() + offset)),
            IpAddr::V6(first) => IpAddr::from(Ipv6Addr::from_bits(first.to_bits() + u128::from(offset))),
        });
    IpNet::new(addresses.find(|ip| !taken.contains(ip))?, subnet.prefix_len()).ok()
}

/// The copies of transit switches that `ovn-ic` has made.
fn switches(nb: &Replica) -> impl Iterator<Item = &Row> {
    nb.rows(SWITCH).filter(|row| row.map_get("other_config", "interconn-ts").is_some())
}

fn named<'a>(nb: &'a Replica, table: &str, name: &str) -> Option<&'a Row> {
    nb.rows(table).find(|row| row.str("name") == Some(name))
}

fn is_marked(row: &Row) -> bool {
    row.map_get("external_ids", OWNER).is_some()
}

/// The router ports that were made here or by Kube-OVN.
fn own<'a>(nb: &'a Replica, zone: &Zone) -> impl Iterator<Item = (&'a Row, Port)> {
    nb.rows(ROUTER_PORT).filter_map(move |row| {
        let switch = row.str("name")?.strip_prefix(&zone.name)?.strip_prefix('-')?;
        let networks = row.get("networks")?.set_strings().flat_map(str::parse).collect();
        let is_own = is_marked(row) || switches(nb).any(|it| it.str("name") == Some(switch));
        is_own.then(|| (row, Port { switch: switch.to_owned(), networks }))
    })
}

pub(super) fn current(nb: &Replica, zone: &Zone) -> Vec<Port> {
    let mut ports = Vec::from_iter(own(nb, zone).map(|(_, port)| port));
    ports.sort_by(|a, b| a.switch.cmp(&b.switch));
    ports
}

fn gateways<'a>(nb: &'a Replica, port: &Row) -> Vec<&'a str> {
    let uuids = port.get("gateway_chassis").into_iter().flat_map(Value::set_uuids);
    let mut chassis = Vec::from_iter(uuids.filter_map(|uuid| nb.row(CHASSIS, &uuid)));
    chassis.sort_by_key(|row| std::cmp::Reverse(row.i64("priority")));
    chassis.iter().filter_map(|row| row.str("chassis_name")).collect()
}

fn detach(router: &Row, port: &Row) -> Operation {
    Operation::mutate("Logical_Router")
        .by_uuid(router.uuid)
        .delete_set("ports", Value::uuids([port.uuid]))
        .build()
}

/// Each switch prefers another gateway. A port that differs is replaced, which `ovn-northd` sees as an update.
pub(super) fn write(
    nb: &Replica,
    router: &Row,
    membership: &Membership,
    ports: &[Port],
    to: &mut TransactionBuilder,
) {
    let (zone, mut stale) = (&membership.zone.name, Vec::from_iter(own(nb, &membership.zone)));
    let mark = || Value::string_map([(OWNER, &**zone)]);
    for (index, port) in ports.iter().enumerate() {
        let mut chassis = Vec::from_iter(membership.gateways.iter().map(String::as_str));
        let Some(first) = index.checked_rem(chassis.len()) else { continue };
        chassis.rotate_left(first);
        let (name, peer) = (port.name(&membership.zone), format!("{}-{zone}", port.switch));
        let is_right =
            |(row, it): &mut (&Row, Port)| it == port && is_marked(row) && gateways(nb, row) == chassis;
        if stale.extract_if(.., is_right).count() == 0 {
            let [a, b, c, d, e, ..] = hash(&name).to_be_bytes();
            let mac = format!("0a:{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}");
            let chassis = chassis.iter().zip((0..=100_i64).rev()).map(|(chassis, priority)| {
                let row = Operation::insert(CHASSIS).column("name", format!("{name}-{chassis}"));
                to.insert(row.column("chassis_name", *chassis).column("priority", priority))
            });
            let row = (Operation::insert(ROUTER_PORT).column("name", &*name))
                .column("mac", named(nb, ROUTER_PORT, &name).and_then(|old| old.str("mac")).unwrap_or(&mac))
                .column("networks", Value::strings(port.networks.iter().map(ToString::to_string)))
                .column("gateway_chassis", Value::uuids(chassis))
                .column("external_ids", mark());
            let added = Value::uuids([to.insert(row)]);
            to.push(Operation::mutate("Logical_Router").by_uuid(router.uuid).insert_set("ports", added));
        }
        let Some(switch) = switches(nb).find(|row| row.str("name") == Some(&port.switch)) else { continue };
        match named(nb, SWITCH_PORT, &peer) {
            Some(row) if is_marked(row) => continue,
            Some(row) => {
                to.push(Operation::update(SWITCH_PORT).by_uuid(row.uuid).column("external_ids", mark()))
            }
            None => {
                let row = (Operation::insert(SWITCH_PORT).column("name", peer).column("type", "router"))
                    .column("addresses", Value::strings(["router"]))
                    .column("options", Value::string_map([("router-port", name)]))
                    .column("external_ids", mark());
                let added = Value::uuids([to.insert(row)]);
                to.push(Operation::mutate(SWITCH).by_uuid(switch.uuid).insert_set("ports", added))
            }
        };
    }
    for (row, _) in stale {
        to.push(detach(router, row));
    }
}

/// Removes the ports and the copies of the transit switches.
pub(super) fn remove(nb: &Replica, router: &Row, zone: &Zone, to: &mut TransactionBuilder) {
    let deletions = switches(nb).map(|row| Operation::delete(SWITCH).by_uuid(row.uuid).build());
    for operation in own(nb, zone).map(|(row, _)| detach(router, row)).chain(deletions) {
        to.push(operation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_get_distinct_host_addresses_until_none_is_left() {
        let (subnet, mut taken) = ("169.254.100.0/29".parse::<IpNet>().unwrap(), BTreeSet::new());
        while let Some(address) = pick(subnet, &taken.len().to_string(), &taken) {
            assert!(address.trunc() == subnet && taken.insert(address.addr()));
        }
        assert_eq!(taken, subnet.hosts().collect());
        assert_eq!(pick("169.254.100.1/32".parse().unwrap(), "a", &BTreeSet::new()), None);
    }
}
