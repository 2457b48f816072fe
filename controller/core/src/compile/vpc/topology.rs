//! The ports of a VPC's router, as far as routing needs to know them.

use std::net::IpAddr;

use crds::{VpcSpec, names, net};
use ipnet::IpNet;

use crate::compile::interconnection;
use crate::compile::view::View;
use crate::model::validate;

pub(super) struct Port {
    name: String,
    /// The route table of packets that enter by it.
    pub(super) table: String,
    pub(super) nets: Vec<IpNet>,
    pub(super) kind: Kind,
    /// Policies send its subnet's traffic to a physical gateway.
    pub(super) u2o: bool,
}

#[derive(PartialEq)]
pub(super) enum Kind {
    /// To a subnet of the VPC, with these gateways.
    Subnet(Vec<IpAddr>),
    Peer,
    External,
}

pub(super) struct Topology {
    pub(super) ports: Vec<Port>,
    /// Where next hops in other clusters are. `ovn-central` adds those ports.
    transit: Vec<IpNet>,
}

impl Topology {
    pub(super) fn of(view: &dyn View, router: &str, spec: &VpcSpec) -> Self {
        let port = |to: &str, table: &str, nets, kind| Port {
            name: names::router_port(router, to),
            table: table.into(),
            nets,
            kind,
            u2o: false,
        };
        let cidrs = |text: &str| net::parse_dual_cidrs(text).unwrap_or_default().iter().collect();
        let mut ports = Vec::new();
        for name in view.vpc_subnets(router).iter() {
            let Some(subnet) = view.subnet(name).filter(|subnet| subnet.invalid.is_none()) else { continue };
            if subnet.supported && (subnet.has_logical_gateway() || subnet.is_u2o()) {
                let gateways = net::parse_dual_ips(subnet.gateway()).unwrap_or_default().iter().collect();
                let port = port(
                    name,
                    &subnet.spec.route_table,
                    cidrs(&subnet.spec.cidr_block),
                    Kind::Subnet(gateways),
                );
                ports.push(Port { u2o: subnet.is_u2o(), ..port });
            }
        }
        for (entry, nets) in spec.vpc_peerings.iter().zip(validate::vpc::peerings(router, spec)) {
            let nets = nets.iter().flatten().map(IpNet::trunc).collect();
            ports.push(port(&entry.remote_vpc, "", nets, Kind::Peer));
        }
        let first = spec.enable_external.then_some(&*view.config().external_gateway_switch);
        for name in first.into_iter().chain(spec.extra_external_subnets.iter().map(String::as_str)) {
            ports.extend(
                view.subnet(name)
                    .map(|subnet| port(name, "", cidrs(&subnet.spec.cidr_block), Kind::External)),
            );
        }
        let default = *router == *view.config().cluster_router;
        Self { ports, transit: if default { interconnection::transit_networks(view) } else { Vec::new() } }
    }

    /// The directly connected networks.
    pub(super) fn nets(&self) -> impl Iterator<Item = IpNet> {
        self.ports.iter().flat_map(|port| port.nets.iter().copied())
    }

    /// Why OVN ignores a route with this next hop.
    pub(super) fn unreachable(&self, hop: IpAddr) -> Option<String> {
        (!self.nets().chain(self.transit.iter().copied()).any(|net| net.contains(&hop)))
            .then(|| format!("next hop {hop} is in no subnet, peering or external network of this VPC"))
    }

    /// Limits a policy's match to the packets that use a route table; `None` if none do.
    pub(super) fn in_table(&self, table: &str, matching: &str) -> Option<String> {
        let ports = self.ports.iter().filter(|port| port.table == table);
        let names: Vec<String> = ports.map(|port| format!("{:?}", port.name)).collect();
        match names.len() {
            0 => None,
            all if all == self.ports.len() => Some(matching.into()),
            _ => Some(format!("inport == {{{}}} && {matching}", names.join(", "))),
        }
    }
}
