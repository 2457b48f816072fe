//! Finds the pods and nodes at the two ends of a logged packet.

use std::collections::HashMap;
use std::net::IpAddr;

use crds::{Ip, Subnet};
use jiff::Timestamp;

use super::entry::{End, Entry};
use crate::cluster::MetaExt;

/// The interfaces that have each address. VPCs may overlap, so there can be several.
pub(super) struct Owners(HashMap<IpAddr, Vec<Owner>>);

/// An interface of a pod or node.
#[derive(Clone)]
pub(super) struct Owner {
    /// Empty for a node.
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) vpc: String,
    mac: String,
    created: Option<Timestamp>,
}

impl Owners {
    /// From the IP and Subnet objects.
    pub(super) fn new(ips: &[Ip], subnets: &[Subnet]) -> Self {
        let vpcs: HashMap<_, _> =
            subnets.iter().map(|it| (it.metadata.name(), it.spec.vpc.as_str())).collect();
        let mut owners = HashMap::<_, Vec<_>>::new();
        for ip in ips {
            let owner = Owner {
                namespace: ip.spec.namespace.clone(),
                name: ip.spec.pod_name.clone(),
                vpc: vpcs.get(ip.spec.subnet.as_str()).copied().unwrap_or_default().into(),
                mac: ip.spec.mac_address.clone(),
                created: ip.metadata.creation_timestamp.as_ref().map(|time| time.0),
            };
            for address in ip.spec.ip_address.split(',').filter_map(|it| it.parse().ok()) {
                owners.entry(address).or_default().push(owner.clone());
            }
        }
        Self(owners)
    }

    /// The source and the destination, unless unknown or ambiguous.
    ///
    /// An end on the switch that dropped the packet has its own MAC, which also identifies the VPC. A routed end
    /// has the router's, so it is looked up in that VPC, among the interfaces that existed at the time.
    pub(super) fn of(&self, entry: &Entry<'_>) -> [Option<&Owner>; 2] {
        let having = |end: &End<'_>| self.0.get(&end.address).into_iter().flatten();
        let by_mac = |end: &End<'_>| only(having(end).filter(|it| it.mac.eq_ignore_ascii_case(end.mac)));
        let local = by_mac(&entry.source).or_else(|| by_mac(&entry.destination));
        let possible =
            |it: &&Owner| it.created <= Some(entry.time) && local.is_none_or(|local| local.vpc == it.vpc);
        [&entry.source, &entry.destination]
            .map(|end| by_mac(end).or_else(|| only(having(end).filter(possible))))
    }
}

/// The item, if there is exactly one.
pub(super) fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}
