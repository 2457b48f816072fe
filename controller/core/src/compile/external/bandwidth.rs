//! Limits on the traffic with an external network, as QoS rows of its switch.
//!
//! OVN applies one row in each of a switch's two pipelines. A router's limit and an address's limit use opposite
//! pipelines for the same direction, so both apply.

use crds::Bandwidth;
use crds::names;
use ovsdb::{Atom, Value};

use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::projected::Allocation;

const ROUTER_PRIORITY: i64 = 2000;
const ADDRESS_PRIORITY: i64 = 1000;
/// Meters drop instead of queueing, and TCP starves on less than a few large segments.
const LEAST_BURST_KBIT: i64 = 2000;

/// The natural key of a QoS row.
pub(crate) fn key(switch: &str, direction: &str, priority: i64, matching: &str) -> String {
    format!("{switch}|{direction}|{priority}|{matching}")
}

/// Limits all that a VPC's router exchanges with the network.
pub(in crate::compile) fn of_router(
    view: &dyn View,
    router: &str,
    switch: &str,
    limits: &Bandwidth,
    facts: &mut Facts,
) {
    let port = names::switch_port(switch, router);
    // ARP and the network's multicast do not count.
    let egress = format!("inport == {port:?} && ip");
    let ingress = format!("outport == {port:?} && ip && !eth.mcast");
    limit(view, switch, ("from-lport", ROUTER_PRIORITY), &egress, limits.egress, facts);
    limit(view, switch, ("to-lport", ROUTER_PRIORITY), &ingress, limits.ingress, facts);
}

/// Limits the addresses of an OvnEip together.
pub(super) fn of_addresses(view: &dyn View, eip: &Allocation, limits: &Bandwidth, facts: &mut Facts) {
    let any = |side: &str| {
        Vec::from_iter(eip.ips().map(|ip| format!("{}.{side} == {ip}", rows::ip_field(&ip)))).join(" || ")
    };
    limit(view, &eip.subnet, ("to-lport", ADDRESS_PRIORITY), &any("src"), limits.egress, facts);
    limit(view, &eip.subnet, ("from-lport", ADDRESS_PRIORITY), &any("dst"), limits.ingress, facts);
}

fn limit(
    view: &dyn View,
    switch: &str,
    (direction, priority): (&str, i64),
    matching: &str,
    megabits: Option<i32>,
    facts: &mut Facts,
) {
    let Some(rate) = megabits.map(|megabits| i64::from(megabits) * 1000) else { return };
    let burst = (rate / 4).max(LEAST_BURST_KBIT);
    let bandwidth =
        [("rate", rate), ("burst", burst)].map(|(key, value)| (Atom::from(key), Atom::from(value)));
    row(switch, (direction, priority), matching)
        .whole("bandwidth", Value::Map(bandwidth.into_iter().collect()))
        .add(facts);

    // During an upgrade, a ping of the router could hang a node that is still to come. A row without an effect exempts ICMP.
    if view.stores().has_old_switch() {
        row(switch, (direction, priority + 1), &format!("({matching}) && icmp")).add(facts);
    }
}

/// A QoS row of a switch, still without an effect.
pub(in crate::compile) fn row(
    switch: &str,
    (direction, priority): (&str, i64),
    matching: &str,
) -> rows::RowBuilder {
    let key = key(switch, direction, priority, matching);
    rows::child(Table::Qos, &key, RowKey::new(Table::LogicalSwitch, switch), "qos_rules")
        .whole("direction", Value::string(direction))
        .whole("priority", Value::integer(priority))
        .whole("match", Value::string(matching))
        .ids(&[rows::RULE_OWNER])
}
