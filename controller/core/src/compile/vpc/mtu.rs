//! The MTU of a router's port in an external network.
//!
//! OVN does not fragment, and a packet that is too large for a pod or for the network would vanish. With the option
//! `gateway_mtu`, the router answers it with an ICMP error, and the sender adapts.

use std::sync::Arc;

use crds::{SubnetSpec, keys};

use crate::compile::subnet::localnet;
use crate::compile::view::View;
use crate::model::compiled::Column;
use crate::model::projected::Selecting;
use crate::model::watched::Node;

const MTU: &str = "gateway_mtu";
const BYPASS: &str = "gateway_mtu_bypass";

/// The port's options, or `None` while the pods' MTU is not known.
///
/// Where nodes or subnets differ, the largest MTU counts, so that no packet is refused that could have arrived.
pub(super) fn options(view: &dyn View, router: &str, external: &SubnetSpec) -> Option<Column> {
    let names = view.selected_nodes(&Selecting::External);
    let gateways: Vec<_> = names.iter().filter_map(|name| view.stores().named::<Node>(name)).collect();

    let of_pods = pod_mtu(view, router, &gateways)?;
    let of_network = network_mtu(view, external, &gateways);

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

/// The largest MTU of the pods behind the router.
fn pod_mtu(view: &dyn View, router: &str, gateways: &[&Arc<Node>]) -> Option<u32> {
    let announced = gateways.iter().filter_map(|node| node.meta.annotations.get(keys::POD_MTU));
    let default = largest(announced)?;

    let names = view.vpc_subnets(router);
    let subnets = names.iter().filter_map(|name| view.subnet(name));
    let routed =
        subnets.filter(|subnet| subnet.is_ovn() && (subnet.has_logical_gateway() || subnet.is_u2o()));
    routed.map(|subnet| if subnet.spec.mtu == 0 { default } else { subnet.spec.mtu }).max()
}

fn network_mtu(view: &dyn View, external: &SubnetSpec, gateways: &[&Arc<Node>]) -> Option<u32> {
    let segment = localnet::segment(view, external).ok()?;
    let label = keys::provider_network_key(&segment.network, "mtu");
    largest(gateways.iter().filter_map(|node| node.meta.labels.get(label.as_str())))
}

fn largest<'a>(texts: impl Iterator<Item = &'a Arc<str>>) -> Option<u32> {
    texts.filter_map(|text| text.parse::<u16>().ok()).filter(|mtu| *mtu > 0).max().map(u32::from)
}
