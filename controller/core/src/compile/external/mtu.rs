//! The MTU of a router's port in a physical network.
//!
//! OVN does not fragment, and a packet that is too large for a pod or for the network would vanish. With the option
//! `gateway_mtu`, the router answers it with an ICMP error, and the sender adapts.
//!
//! Each underlay Subnet with `u2oInterconnection` or `logicalGateway` costs OVN four flows for each port of the router.

use std::sync::Arc;

use crds::net::DualIps;
use crds::{SubnetSpec, keys, names};

use crate::compile::build::acl;
use crate::compile::subnet::localnet;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, RowKey, Table};
use crate::model::links::Link;
use crate::model::projected::Selecting;
use crate::model::watched::Node;

pub(in crate::compile) const MTU: &str = "gateway_mtu";
const BYPASS: &str = "gateway_mtu_bypass";
/// The tier and priority of the ACL for a port's errors, ahead of all policies.
const ERROR_RANK: (i64, i64) = (0, 1002);

/// The options of a port in an external network, or `None` while the pods' MTU is not known.
///
/// Where nodes or subnets differ, the largest MTU counts, so that no packet is refused that could have arrived.
pub(in crate::compile) fn external_options(
    view: &dyn View,
    router: &str,
    external: &SubnetSpec,
) -> Option<Column> {
    let selected = view.selected_nodes(&Selecting::External);
    let gateways: Vec<_> = selected.iter().filter_map(|name| view.stores().named::<Node>(name)).collect();

    let of_pods = pod_mtu(view, router, &gateways)?;
    let of_network = localnet::physical_network(view, external)
        .ok()
        .and_then(|physical| network_mtu(&physical.network, &gateways));

    let mut options = Vec::new();
    // Network cards cannot offload the check, so it is left out where it is not needed.
    if of_network != Some(of_pods) {
        let smaller = of_pods.min(of_network.unwrap_or(of_pods));
        options.push((MTU, smaller.to_string()));
        // TCP's ends agree on a size themselves.
        options.push((BYPASS, "tcp".to_owned()));
    }
    Some(Column::map_without(options, &[MTU, BYPASS]))
}

/// The MTU of the port in an underlay subnet, if the VLAN's differs from the overlay's and the Subnet sets none.
///
/// TCP is checked too: a VM and a host on the nodes' network can both have a larger MTU than `ovn0` between them.
pub(in crate::compile) fn of_underlay(view: &dyn View, spec: &SubnetSpec) -> Option<u32> {
    if spec.vlan.is_empty() || spec.mtu != 0 {
        return None;
    }

    let network = localnet::physical_network(view, spec).ok()?.network;
    // Each new pod recompiles its subnet, so one node stands for all.
    let node = [view.stores().linked::<Node>(Link::KnownMtus(network.clone())).next()?];
    let of_overlay = overlay_mtu(&node)?;
    let of_network = network_mtu(&network, &node)?;

    (of_overlay != of_network).then(|| of_overlay.min(of_network))
}

/// Keeps the errors of a router port out of connection tracking on their way to the physical network. There, the userspace
/// datapath would damage the MTU of an ICMPv6 error about a connection that a pod has opened.
pub(in crate::compile) fn pass_errors(view: &dyn View, switch: &str, addresses: DualIps, facts: &mut Facts) {
    let Some(ip) = addresses.v6.filter(|_| view.config().userspace != Some(false)) else { return };

    let matching =
        format!("outport == {:?} && ip6.src == {ip} && icmp6.type == 2", names::localnet_port(switch));
    let switch = RowKey::new(Table::LogicalSwitch, switch);
    acl::row(&switch, "to-lport", ERROR_RANK, &matching, "allow-stateless").add(facts);
}

/// The largest MTU of the pods behind the router.
fn pod_mtu(view: &dyn View, router: &str, gateways: &[&Arc<Node>]) -> Option<u32> {
    let default = overlay_mtu(gateways)?;

    let own = view.vpc_subnets(router);
    let subnets = own.iter().filter_map(|name| view.subnet(name));
    let routed =
        subnets.filter(|subnet| subnet.is_ovn() && (subnet.has_logical_gateway() || subnet.is_u2o()));
    routed.map(|subnet| if subnet.spec.mtu == 0 { default } else { subnet.spec.mtu }).max()
}

fn overlay_mtu(nodes: &[&Arc<Node>]) -> Option<u32> {
    largest(nodes.iter().filter_map(|node| node.meta.annotations.get(keys::POD_MTU)))
}

fn network_mtu(network: &str, nodes: &[&Arc<Node>]) -> Option<u32> {
    let label = keys::provider_network_key(network, "mtu");
    largest(nodes.iter().filter_map(|node| node.meta.labels.get(label.as_str())))
}

fn largest<'a>(texts: impl Iterator<Item = &'a Arc<str>>) -> Option<u32> {
    texts.filter_map(|text| text.parse::<u16>().ok()).filter(|mtu| *mtu > 0).max().map(u32::from)
}
