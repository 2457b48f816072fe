//! The VPC of each of OVN's conntrack zones. VPCs may use the same addresses, so a flow's addresses alone do not say
//! whose it is.
//!
//! VPCs may use the same addresses, and a namespace user chooses a Service's ClusterIP. For example, a SwitchLBRule in
//! the VPC `red` and a Service in another VPC may both have `10.96.0.53`. A change to the rule moves only the flows of
//! `red`'s pods, and a change to the Service leaves those flows alone. A Service also spares a custom VPC's flows to an
//! address in a custom VPC's subnet.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::names;
use ovsdb::Value;

use super::Flows;
use crate::ovs::BR_INT;

/// Zones whose VPC is unknown are left out.
pub(super) type Zones = BTreeMap<u16, Arc<str>>;

/// ovn-controller lists its zones in the bridge's `external_ids`: one per local port, and two per switch and router.
pub(super) fn read(flows: &Flows) -> Zones {
    let cluster = &flows.cluster;
    let view = flows.ovs.view();
    let subnets = cluster.subnets.get();
    let mut owners = BTreeMap::<String, Arc<str>>::new();
    let mut by_subnet = BTreeMap::new();
    for subnet in subnets.objects.values() {
        let vpc: Arc<str> = flows.vpc_of(subnet).into();
        let nat = [&*subnet.name, &*vpc].map(|name| [format!("{name}_dnat"), format!("{name}_snat")]);
        let ports = [names::switch_port(&subnet.name, &vpc), names::localnet_port(&subnet.name)];
        owners.extend(nat.into_iter().flatten().chain(ports).map(|name| (name, vpc.clone())));
        by_subnet.insert(&*subnet.name, vpc);
    }
    let of_port = |name: &str| {
        let ip = cluster.ips.object(&name.into()).or_else(|| cluster.fetched_ips.object(&name.into()))?;
        by_subnet.get(&*ip.subnet)
    };
    let ids = view.bridge(BR_INT).and_then(|bridge| bridge.get("external_ids"));
    let zone = |(key, id): (&str, &str)| {
        let name = key.strip_prefix("ct-zone-")?;
        Some((id.parse().ok()?, of_port(name).or_else(|| owners.get(name))?.clone()))
    };
    ids.into_iter().flat_map(Value::map_strings).filter_map(zone).collect()
}
