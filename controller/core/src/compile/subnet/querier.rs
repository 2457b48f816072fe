//! Multicast on a subnet: IGMP and MLD snooping, and a querier whose address is held by a switch port.
//!
//! Kube-OVN writes both addresses of a dual-stack subnet into `mcast_ip4_src`. Weir writes only the IPv4
//! address, and sends IPv6 queries from the link-local address of the MAC.

use std::net::Ipv6Addr;
use std::sync::Arc;

use crds::names;
use ovsdb::Value;
use serde_json::json;

use crate::compile::build::rows;
use crate::compile::view::View;
use crate::ipam::mac;
use crate::model::compiled::{Column, Facts, Fields, Gate, Keep, Kind, KubeFact, ObjectRef, RowKey, Table};
use crate::model::projected::{Allocation, AllocationStatus, SubnetView};
use crate::model::watched::StringMap;

/// The `other_config` keys that are set while snooping is enabled.
pub(super) const KEYS: [&str; 5] =
    ["mcast_snoop", "mcast_querier", "mcast_eth_src", "mcast_ip4_src", "mcast_ip6_src"];

/// What became of it.
#[derive(Default)]
pub(super) struct Querier {
    /// The switch's `other_config`, or `None` if it is not managed.
    pub config: Option<Column>,
    /// Address and MAC for the status; `None` while it waits for an address.
    pub status: Option<(String, String)>,
    /// Why there is none.
    pub problem: Option<String>,
}

/// Adds the querier's port and IP object.
pub(super) fn rows(view: &dyn View, name: &Arc<str>, subnet: &SubnetView, facts: &mut Facts) -> Querier {
    if !subnet.spec.enable_multicast_snoop || subnet.deleting {
        let had = view.had_querier(name);
        return Querier {
            config: had.then(|| Column::map_without([] as [(&str, &str); 0], &KEYS)),
            status: Some(Default::default()),
            problem: None,
        };
    }
    let port: Arc<str> = names::mcast_querier(name).into();
    let allocation = match view.lease(&port) {
        AllocationStatus::Held(allocation) if allocation.subnet == *name => allocation,
        AllocationStatus::Moving => return Querier::default(),
        other => {
            facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, port)));
            let problem = match other {
                AllocationStatus::Refused(_, message) => Some(format!("enableMulticastSnoop: {message}")),
                _ => None,
            };
            return Querier { problem, ..Querier::default() };
        }
    };
    rows::named(Table::LogicalSwitchPort, &port, RowKey::new(Table::LogicalSwitch, name.clone()), "ports")
        .whole("type", Value::string(""))
        .whole("addresses", Value::strings([rows::port_address(&allocation)]))
        .whole("port_security", Value::empty_set())
        .ids(&[("ls", name), ("pod", &format!("{NAMESPACE}/{port}"))])
        .add(facts);
    ip_object(name, subnet, &allocation, facts);
    let status = Some((allocation.joined(","), allocation.mac.to_string()));
    Querier { config: Some(config(&allocation)), status, problem: None }
}

/// The namespace in its port and IP object. No such pod exists.
const NAMESPACE: &str = "default";

/// Whether a port's name and external_ids identify it as the querier's.
pub(crate) fn is_port(switch: &str, port: &str, pod: &str) -> bool {
    port == names::mcast_querier(switch)
        && pod.strip_prefix(NAMESPACE).and_then(|pod| pod.strip_prefix('/')) == Some(port)
}

fn config(allocation: &Allocation) -> Column {
    let v4 = allocation.v4.map(|ip| ip.to_string());
    let v6 = allocation.v6.and_then(|_| link_local(&allocation.mac)).map(|ip| ip.to_string());
    let [snoop, querier, eth, ip4, ip6] = KEYS;
    let mut set = vec![(snoop, "true"), (querier, "true"), (eth, &*allocation.mac)];
    set.extend([(ip4, &v4), (ip6, &v6)].into_iter().filter_map(|(key, ip)| Some((key, ip.as_deref()?))));
    Column::map_without(set, &KEYS)
}

/// The link-local address that belongs to a MAC (RFC 4291, appendix A).
pub(in crate::compile) fn link_local(text: &str) -> Option<Ipv6Addr> {
    let [a, b, c, d, e, f] = mac::parse(text)?;
    Some(Ipv6Addr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xfe, d, e, f]))
}

/// The IP object of an address that the subnet holds itself.
pub(super) fn ip_object(name: &Arc<str>, subnet: &SubnetView, allocation: &Allocation, facts: &mut Facts) {
    let owner = json!({
        "apiVersion": crds::API_VERSION, "kind": "Subnet", "name": &**name, "uid": &*subnet.uid,
    });
    let none = StringMap::new();
    let whose = rows::IpOwner {
        namespace: NAMESPACE,
        pod: &allocation.port,
        pod_type: "",
        node: "",
        annotations: &none,
    };
    facts.kube.push(KubeFact {
        object: ObjectRef::cluster(Kind::Ip, allocation.port.clone()),
        uid: None,
        gate: Gate::Now,
        fields: Fields::Object(rows::ip_object(allocation, &whose, Some(owner))),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_in_ipv6_come_from_the_macs_link_local_address() {
        assert_eq!(link_local("02:00:00:12:34:56").unwrap().to_string(), "fe80::ff:fe12:3456");
        assert_eq!(link_local("0a:58:00:00:00:01").unwrap().to_string(), "fe80::858:ff:fe00:1");
        assert_eq!(link_local("x"), None);
    }
}
