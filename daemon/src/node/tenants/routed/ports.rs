//! Limits the packets of routed tenants that use something which all of them share.
//!
//! OVN exempts IPv6's link-layer protocols from all ACLs, floods ARP to the whole switch, and has one meter for each
//! switch. So these flows precede OVN's in `br-int`. ovn-controller removes them when it connects, and they are put back.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};
use crds::ovn_release::meters_any_packet;
use tokio::time::{Instant, sleep_until};

use super::rejections::Rejections;
use crate::kube::Subscriptions;
use crate::node::context::NodeContext;
use crate::ovs::meters::Meters;
use crate::ovs::ofctl::ofctl;

const CHECK: Duration = Duration::from_secs(2);
/// A failure is reported when it has lasted this many checks, and so is no restart of OVS.
const PATIENCE: u32 = 10;
/// The upper half of the flows' cookies. OVN uses only the lower one, which here tells versions apart.
const COOKIE: u64 = 0x7765_6972 << 32;
/// Above those of ovn-controller and of `shared_meters`.
const FIRST_METER: u32 = 60_000;

/// The ICMPv6 types of multicast listeners and router discovery. A VM would follow a neighbor's advertisement.
const DROPPED: [u8; 6] = [130, 131, 132, 133, 134, 143];

/// What one namespace may send on one node.
struct Limit {
    packets_per_second: u64,
    matches: &'static [&'static str],
}

const LIMITS: [Limit; 3] = [
    Limit { packets_per_second: 500, matches: &["arp"] },
    Limit { packets_per_second: 250, matches: &["icmp6,icmpv6_type=135", "icmp6,icmpv6_type=136"] },
    Limit { packets_per_second: 2000, matches: &["udp,udp_dst=53", "udp6,udp_dst=53"] },
];

/// The OpenFlow ports of each namespace.
pub(super) type Ports = BTreeMap<String, BTreeSet<i64>>;

pub(super) async fn keep(context: &NodeContext, folder: &Path) {
    let cluster = &context.cluster;
    let mut objects =
        Subscriptions::default().and(cluster.ips.subscribe()).and(cluster.fetched_ips.subscribe());
    let mut database = context.ovs.subscribe();

    let mut written = Ports::new();
    let mut rejections = Rejections::default();
    let mut failures = 0;
    // The first check removes what an earlier daemon has left.
    let mut due = Some(Instant::now());
    loop {
        objects.mark_unchanged();
        let is_known = database.borrow_and_update().is_connected() && cluster.ips.synced();
        let ports = ports(context);

        if is_known && (ports != written || due.is_some_and(|due| due <= Instant::now())) {
            let version = context.ovs.view().version().map(str::to_owned);
            let outcome =
                write(folder, &ports, version.as_deref()).await.and(rejections.check(folder, &ports).await);
            let matters = !ports.is_empty() || !written.is_empty() || failures > 0;
            failures = if outcome.is_err() && matters { failures + 1 } else { 0 };
            if let (Err(error), PATIENCE) = (outcome, failures) {
                context.warn(
                    super::FAILED,
                    format!("failed to limit the ARP, ND, DNS and rejections of routed tenants: {error:#}"),
                );
            }

            due = (!ports.is_empty() || failures > 0).then(|| Instant::now() + CHECK);
            written = ports;
        }

        tokio::select! {
            _ = objects.changed() => {}
            Ok(()) = database.changed() => {}
            () = sleep_until(due.unwrap_or_else(Instant::now)), if is_known && due.is_some() => {}
        }
    }
}

fn ports(context: &NodeContext) -> Ports {
    let cluster = &context.cluster;
    let is_routed = |port: &str| {
        let ip = cluster.ips.object(&port.into()).or_else(|| cluster.fetched_ips.object(&port.into()));
        ip.is_some_and(|ip| crds::routed::is_segment(&ip.subnet))
    };

    let mut ports = Ports::new();
    for interface in
        context.ovs.view().interfaces().filter(|it| it.external_id("iface-id").is_some_and(is_routed))
    {
        if let Some(number) = interface.ofport().filter(|number| *number > 0) {
            let namespace = interface.external_id("pod_namespace").unwrap_or_default();
            ports.entry(namespace.to_owned()).or_default().insert(number);
        }
    }
    ports
}

/// A hash of 32 bits.
pub(super) fn checksum(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish() >> 32
}

async fn write(folder: &Path, ports: &Ports, ovs_version: Option<&str>) -> Result<()> {
    let cookie = format!("cookie={:#x}", COOKIE | checksum(ports));
    let mut flows = flows(ports);

    let dump =
        ofctl(folder, "dump-flows", &format!("table=0,cookie={COOKIE:#x}/0xffffffff00000000"), None).await?;
    let found: Vec<_> = dump.split([' ', ',', '\n']).filter(|word| word.starts_with("cookie=")).collect();
    let former: BTreeSet<_> = found.iter().filter(|other| **other != cookie).collect();
    if former.is_empty() && found.len() == flows.len() {
        return Ok(());
    }

    let outcome = match ovs_version.filter(|version| !ports.is_empty() && !meters_any_packet(version)) {
        Some(version) => {
            Err(anyhow!("Open vSwitch {version} can hang on metered packets; run `weir upgrade`"))
        }
        None => add_meters(folder, ports.len()).await,
    };
    if outcome.is_err() {
        // The drops need no meter. The limits are tried again with the next check.
        flows.retain(|flow| flow.ends_with("actions=drop"));
    }

    let added = flows.iter().map(|flow| format!("add table=0,priority=60000,{cookie},{flow}\n"));
    let deleted = former.iter().map(|cookie| format!("delete table=0,{cookie}/-1\n"));
    ofctl(folder, "add-flows", "-", Some(&added.chain(deleted).collect::<String>())).await?;
    outcome
}

/// A meter's number decides its rate, so one that is no longer used can stay for the next tenant.
async fn add_meters(folder: &Path, namespaces: usize) -> Result<()> {
    let meters = Meters::read(folder).await?;
    for (meter, limit) in (FIRST_METER..).zip(LIMITS.iter().cycle()).take(namespaces * LIMITS.len()) {
        meters.set(folder, meter, limit.packets_per_second).await?;
    }
    Ok(())
}

fn flows(ports: &Ports) -> Vec<String> {
    let mut flows = Vec::new();
    for (first_meter, numbers) in (FIRST_METER..).step_by(LIMITS.len()).zip(ports.values()) {
        for port in numbers {
            flows.extend(DROPPED.map(|kind| format!("in_port={port},icmp6,icmpv6_type={kind},actions=drop")));

            // reg14 marks a packet as counted. OVN's first flow overwrites it with the logical port.
            for (meter, limit) in (first_meter..).zip(&LIMITS) {
                let actions = format!("meter:{meter},set_field:1->reg14,resubmit(,0)");
                flows.extend(
                    limit.matches.iter().map(|it| format!("in_port={port},reg14=0,{it},actions={actions}")),
                );
            }
        }
    }
    flows
}
