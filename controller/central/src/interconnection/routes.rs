//! Chooses among the other clusters' routes, and writes them with the policies that they need.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crds::interconnection::{Membership, Routing, Zone};
use crds::net::overlap;
use ipnet::IpNet;
use ovsdb::op::InsertBuilder;
use ovsdb::{Filter, Operation, Options, Replica, Row, TransactionBuilder, Value};
use serde_json::json;

use super::OWNER;
use super::ports::Port;

const ROUTE: &str = "Logical_Router_Static_Route";
const POLICY: &str = "Logical_Router_Policy";
/// Above the policies that send a subnet's traffic to its gateway.
const ALLOW: i64 = 29500;
const DROP: i64 = 32700;
const INBOUND: &str = "inport";
/// The most prefixes that are learned.
const MAX_PREFIXES: usize = 2048;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    /// Empty for one that `ovn-ic` has learned.
    pub(super) zone: String,
    pub(super) prefix: IpNet,
    pub(super) next_hop: IpAddr,
}

pub(super) fn tables(options: Options) -> Options {
    (options.table(ROUTE, ["ip_prefix", "nexthop", "policy", "route_table", "external_ids"]))
        .table(POLICY, ["priority", "match", "external_ids"])
        .filter(POLICY, Filter::equals("priority", ALLOW).or_equals("priority", DROP))
}

fn children<'a>(
    nb: &'a Replica,
    router: &'a Row,
    column: &str,
    table: &'a str,
) -> impl Iterator<Item = &'a Row> + use<'a> {
    let uuids = router.get(column).into_iter().flat_map(Value::set_uuids);
    uuids.filter_map(move |uuid| nb.row(table, &uuid)).map(AsRef::as_ref)
}

fn is_learned(row: &Row) -> bool {
    [OWNER, "ic-learned-route"].iter().any(|key| row.map_get("external_ids", key).is_some())
}

/// The router's routes by destination, in its main table.
fn all<'a>(nb: &'a Replica, router: &'a Row) -> impl Iterator<Item = (&'a Row, Route)> {
    let main = children(nb, router, "static_routes", ROUTE).filter(|row| {
        row.str("policy") != Some("src-ip") && row.str("route_table").unwrap_or_default().is_empty()
    });
    main.filter_map(|row| {
        let text = row.str("ip_prefix")?;
        let prefix = text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))?;
        let zone = row.map_get("external_ids", OWNER).unwrap_or_default().to_owned();
        Some((row, Route { zone, prefix, next_hop: row.str("nexthop")?.parse().ok()? }))
    })
}

pub(super) fn current(nb: &Replica, router: &Row) -> BTreeSet<Route> {
    all(nb, router).filter(|(row, _)| is_learned(row)).map(|(_, route)| route).collect()
}

/// The routes to use, and why the others are not. A prefix that is routed stays with its zone.
pub(super) fn select(
    offers: BTreeSet<Route>,
    known: &BTreeSet<Route>,
    membership: &Membership,
) -> (Vec<Route>, Vec<String>) {
    let holders = BTreeSet::from_iter(known.iter().map(|route| (&route.zone, route.prefix)));
    let mut offers = Vec::from_iter(offers.into_iter().filter(|_| membership.auto_route));
    offers.sort_by_key(|route| !holders.contains(&(&route.zone, route.prefix)));
    let (mut granted, mut refused) = (BTreeMap::<IpNet, String>::new(), BTreeSet::new());
    offers.retain(|Route { zone, prefix, .. }| {
        let why = if granted.get(prefix) == Some(zone) {
            return true;
        } else if granted.len() == MAX_PREFIXES {
            format!("{MAX_PREFIXES} prefixes are routed, which is the limit")
        } else if let Some(own) = membership.local.iter().find(|own| overlap(own, prefix)) {
            format!("it overlaps {own} of this cluster")
        } else if let Some((net, holder)) =
            granted.iter().find(|(net, holder)| overlap(net, prefix) && *holder != zone)
        {
            format!("it overlaps {net} of zone {holder}")
        } else {
            granted.insert(*prefix, zone.clone());
            return true;
        };
        refused.insert(format!("{prefix} of zone {zone} is not routed: {why}"));
        false
    });
    (offers, refused.into_iter().collect())
}

/// `learned` has a route for each next hop of a prefix, one after the other.
pub(super) fn by_zone(own: &Zone, learned: &[Route]) -> Routing {
    let mut routing = Routing::default();
    routing.zone.clone_from(&own.name);
    routing.vpc.clone_from(&own.router);

    for route in learned {
        routing.prefixes.entry(route.zone.clone()).or_default().push(route.prefix);
    }
    routing.prefixes.values_mut().for_each(Vec::dedup);
    routing
}

/// Matches for other clusters' packets that have an address of this one, which policies would take for a local pod's.
pub(super) fn inbound_barriers(membership: &Membership, ports: &[Port]) -> Vec<String> {
    let mut matches = Vec::new();
    for (family, ipv4) in [("ip4", true), ("ip6", false)] {
        let local = membership.local.iter().filter(|net| net.addr().is_ipv4() == ipv4);
        let local = Vec::from_iter(local.map(ToString::to_string)).join(", ");
        let names = ports.iter().filter(|_| !local.is_empty()).map(|port| json!(port.name(&membership.zone)));
        matches.extend(names.map(|name| format!("{INBOUND} == {name} && {family}.src == {{{local}}}")));
    }
    matches
}

/// The matches of the other policies that drop packets, as they were last written.
pub(super) fn outbound_barriers(nb: &Replica, router: &Row) -> Vec<String> {
    let own = |row: &&Row| row.i64("priority") == Some(DROP) && row.map_get("external_ids", OWNER).is_some();
    let matches = children(nb, router, "policies", POLICY).filter(own).filter_map(|row| row.str("match"));
    matches.filter(|text| !text.starts_with(INBOUND)).map(str::to_owned).collect()
}

/// Returns the prefixes that lead to other clusters, with those of an administrator's routes.
pub(super) fn write(
    nb: &Replica,
    router: &Row,
    ports: &[Port],
    learned: &[Route],
    barriers: Vec<String>,
    to: &mut TransactionBuilder,
) -> BTreeSet<IpNet> {
    let mark = |zone: &str| Value::string_map([(OWNER, zone)]);
    let (old, manual): (Vec<_>, Vec<_>) = all(nb, router).partition(|(row, _)| is_learned(row));
    // A route without a zone waits for the databases. Once marked, `ovn-ic` no longer deletes it.
    let old = old.into_iter().map(|(row, route)| (row, row.map_get("external_ids", OWNER).map(|_| route)));
    replace(router, "static_routes", old, learned.iter().cloned().collect(), to, |route| {
        (Operation::insert(ROUTE).column("ip_prefix", route.prefix.to_string()))
            .column("nexthop", route.next_hop.to_string())
            .column("external_ids", mark(&route.zone))
    });

    let manual = manual
        .iter()
        .map(|(_, route)| route)
        .filter(|route| ports.iter().any(|port| port.reaches(&route.next_hop)));
    let remote = BTreeSet::from_iter(learned.iter().chain(manual).map(|route| route.prefix));
    let allowed = remote
        .iter()
        .map(|net| (ALLOW, format!("ip{}.dst == {net}", if net.addr().is_ipv4() { 4 } else { 6 })));
    // Kube-OVN's have the key `origin`.
    let old = children(nb, router, "policies", POLICY).filter_map(|row| {
        let (priority, has) = (row.i64("priority")?, |key| row.map_get("external_ids", key).is_some());
        (has(OWNER) || (priority == ALLOW && has("origin")))
            .then(|| (row, has(OWNER).then(|| (priority, row.str("match").unwrap_or_default().to_owned()))))
    });
    let wanted = allowed.chain(barriers.into_iter().map(|text| (DROP, text))).collect();
    replace(router, "policies", old, wanted, to, |(priority, text)| {
        (Operation::insert(POLICY).column("priority", priority).column("match", text))
            .column("action", if priority == DROP { "drop" } else { "allow" })
            .column("external_ids", mark(""))
    });
    remote
}

/// Keeps the old rows whose keys are wanted, removes the others, and adds what is missing.
fn replace<'a, K: Ord>(
    router: &Row,
    column: &str,
    old: impl Iterator<Item = (&'a Row, Option<K>)>,
    mut wanted: BTreeSet<K>,
    to: &mut TransactionBuilder,
    row: impl Fn(K) -> InsertBuilder,
) {
    let stale = old.filter(|(_, key)| !key.as_ref().is_some_and(|key| wanted.remove(key)));
    let stale = Value::uuids(stale.map(|(row, _)| row.uuid));
    let added = Value::uuids(wanted.into_iter().map(|key| to.insert(row(key))));
    if !(stale.is_empty() && added.is_empty()) {
        to.push(
            Operation::mutate("Logical_Router")
                .by_uuid(router.uuid)
                .delete_set(column, stale)
                .insert_set(column, added),
        );
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    /// From words such as `west=10.1.0.0/16`.
    fn routes(text: &str) -> BTreeSet<Route> {
        let parts = text.split_whitespace().map(|word| word.split_once('=').unwrap());
        let next_hop = [169, 254, 100, 1].into();
        parts
            .map(|(zone, prefix)| Route { zone: zone.into(), prefix: prefix.parse().unwrap(), next_hop })
            .collect()
    }

    fn membership() -> Membership {
        serde_json::from_str(r#"{"autoRoute": true, "local": ["10.16.0.0/16"]}"#).unwrap()
    }

    #[rstest]
    #[case("a=10.16.5.0/24 a=fd00::/64", "", "a=fd00::/64", "overlaps 10.16.0.0/16 of this cluster")]
    #[case("a=0.0.0.0/0", "", "", "of this cluster")]
    #[case("a=10.16.0.0/16", "a=10.16.0.0/16", "", "of this cluster")]
    #[case("a=10.1.0.0/24 b=10.1.0.0/16", "b=10.1.0.0/16", "b=10.1.0.0/16", "overlaps 10.1.0.0/16 of zone b")]
    #[case("a=10.1.0.0/16 b=10.1.0.0/16", "", "a=10.1.0.0/16", "of zone a")]
    #[case("a=10.1.0.0/16 a=10.1.1.0/24", "b=10.1.0.0/16", "a=10.1.0.0/16 a=10.1.1.0/24", "")]
    fn overlaps_are_refused(
        #[case] offers: &str,
        #[case] known: &str,
        #[case] kept: &str,
        #[case] why: &str,
    ) {
        let (accepted, refused) = select(routes(offers), &routes(known), &membership());
        assert_eq!(BTreeSet::from_iter(accepted), routes(kept));
        assert!(refused.concat().ends_with(why) && refused.is_empty() == why.is_empty(), "{refused:?}");
    }

    #[test]
    fn a_flood_of_routes_displaces_none() {
        let known = routes("z=10.1.0.0/16");
        let flood: String = (0..MAX_PREFIXES).map(|index| format!("a=fd00:{index:x}::/64 ")).collect();
        let (accepted, refused) = select(&routes(&flood) | &known, &known, &membership());
        assert_eq!((accepted.len(), refused.len(), &*accepted[0].zone), (MAX_PREFIXES, 1, "z"));
    }
}
