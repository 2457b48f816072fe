//! Meters on the packets that OVS sends to ovn-controller. Each switch and router has its own, so that a flood in
//! one leaves the others their share.
//!
//! northd's work grows with the square of the number of meters. In a cluster with many subnets, custom VPCs therefore
//! share a fixed number of them, and a node gives each switch and router a copy of one that drops packets.
//!
//! A switch or router has one meter each for requests, next-hop lookups and errors, through its `Copp` row. One that
//! has a user's `Copp` row keeps it. ACL logs have a meter for each private subnet, each restricted namespace, and each
//! direction of any other policy without `acl_log_meter_rate`. BFD is not metered. From 512 Subnets on, custom VPCs
//! share 32 sets of meters.

use crds::scale::{SHARED_METER_MARK, SUBNETS_WITH_SHARED_METERS};
use ovsdb::Value;

use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, RowKey, Table};

/// Name prefix of these meters, and of the `Copp` rows that refer to them.
pub const PREFIX: &str = "weir_limit_";
/// Name prefix of shared meters.
pub const SHARED_PREFIX: &str = "weir_limit_shared_";
/// The number of shared `Copp` rows.
pub const SHARED_SETS: usize = 32;

/// The protocols of a `Copp` row by meter. Errors, which are easy to provoke, do not starve address resolution.
/// BFD has no meter, since a lost packet would move a gateway.
const CLASSES: [(&str, &[&str]); 3] = [
    (
        "requests",
        &["arp", "nd-na", "nd-ns", "nd-ra-opts", "dhcpv4-opts", "dhcpv6-opts", "dns", "igmp", "svc-monitor"],
    ),
    ("lookups", &["arp-resolve", "nd-ns-resolve"]),
    ("errors", &["icmp4-error", "icmp6-error", "tcp-reset", "reject", "event-elb"]),
];

/// The name of the `Copp` row of a switch or router.
pub fn copp_name(table: Table, name: &str) -> String {
    format!("{PREFIX}{}_{name}", if table == Table::LogicalRouter { "router" } else { "switch" })
}

/// The protocols of that row, each with the name of its meter.
pub fn copp_meters(copp: &str) -> impl Iterator<Item = (&'static str, String)> {
    CLASSES.iter().flat_map(move |(class, protocols)| {
        protocols.iter().map(move |protocol| (*protocol, format!("{copp}_{class}")))
    })
}

fn are_shared(view: &dyn View) -> bool {
    let first = || format!("{SHARED_PREFIX}0_{}", CLASSES[0].0);
    view.config().isolation.control_plane_rate > 0
        && view.stores().has_many::<SUBNETS_WITH_SHARED_METERS>(Kind::Subnet, Table::Meter, first)
}

/// Adds the shared meters, if the cluster needs them.
pub(super) fn shared(view: &dyn View, facts: &mut Facts) {
    if !are_shared(view) {
        return;
    }
    let rate = view.config().isolation.control_plane_rate;
    for set in 0..SHARED_SETS {
        for (class, _) in CLASSES {
            add(
                &format!("{SHARED_PREFIX}{set}_{class}"),
                rate,
                rate.saturating_add(SHARED_METER_MARK),
                facts,
            );
        }
    }
}

/// Adds the meters of a switch or router of this VPC.
pub(super) fn of_vpc(view: &dyn View, vpc: &str, table: Table, name: &str, facts: &mut Facts) {
    if *vpc == *view.config().cluster_router || !are_shared(view) {
        control_plane(view, table, name, facts);
    }
}

fn control_plane(view: &dyn View, table: Table, name: &str, facts: &mut Facts) {
    let rate = view.config().isolation.control_plane_rate;
    for (class, _) in CLASSES.iter().filter(|_| rate > 0) {
        add(&format!("{}_{class}", copp_name(table, name)), rate, rate, facts);
    }
}

/// The meter of the ACL log of a `subnet` or `namespace`, if logs are limited.
pub(super) fn log_name(view: &dyn View, kind: &str, name: &str) -> Option<String> {
    (view.config().isolation.control_plane_rate > 0).then(|| format!("{PREFIX}log_{kind}_{name}"))
}

/// Adds that meter and returns its name.
pub(super) fn log(view: &dyn View, kind: &str, name: &str, facts: &mut Facts) -> Option<String> {
    let rate = view.config().isolation.control_plane_rate;
    log_name(view, kind, name).inspect(|meter| add(meter, rate, rate, facts))
}

/// Adds a meter in packets per second.
pub(super) fn add(name: &str, rate: u32, burst: u32, facts: &mut Facts) {
    rows::root(Table::Meter, name).whole("unit", Value::string("pktps")).ids(&[]).add(facts);
    rows::child(Table::MeterBand, name, RowKey::new(Table::Meter, name), "bands")
        .whole("action", Value::string("drop"))
        .whole("rate", Value::integer(rate.into()))
        .whole("burst_size", Value::integer(burst.into()))
        .add(facts);
}
