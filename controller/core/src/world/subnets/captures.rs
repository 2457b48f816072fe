//! Finds the subnets that would cut a node off, because nodes route them to `ovn0`.

use crds::protected::{Protected, Role};
use crds::{SubnetSpec, net};

use crate::model::compiled::Kind;
use crate::model::host_addresses::protected;
use crate::model::watched::{Node, Object};
use crate::stores::StoreReader;

/// Why nodes must not route a subnet of the default VPC.
pub(super) fn objection(stores: StoreReader<'_>, spec: &SubnetSpec) -> Option<String> {
    let is_overlay = spec.vlan.is_empty();
    let is_routed =
        is_overlay || spec.logical_gateway || (spec.u2o_interconnection && spec.enable_lb != Some(true));
    if !is_routed {
        return None;
    }
    let nets = net::parse_dual_cidrs(&spec.cidr_block).ok()?;
    let slices = stores.endpoints(&"default".into(), &"kubernetes".into());
    let api =
        slices.iter().flat_map(|slice| &slice.endpoints).map(|it| (Protected::new(Role::Api, it.ip), ""));
    let of_nodes = stores.list::<Node>().flat_map(|node| protected(node).map(|it| (it, &*node.meta.name)));
    let inside = Vec::from_iter(api.chain(of_nodes).filter(|(address, _)| nets.contains(&address.ip)));
    // Nodes that are on an underlay network keep their own route to it.
    if !is_overlay && inside.iter().any(|(address, _)| matches!(address.role, Role::Own | Role::Tunnel)) {
        return None;
    }
    let (address, node) = inside.into_iter().min()?;
    Some(format!(
        "cidrBlock {} contains {}, which nodes could no longer reach; choose another CIDR",
        spec.cidr_block,
        address.describe(node)
    ))
}

/// Whether a change of an object can change an [`objection`].
pub(in crate::world) fn depends_on(old: Option<&Object>, new: Option<&Object>) -> bool {
    match (old, new) {
        (Some(Object::Node(old)), Some(Object::Node(new))) => protected(old).ne(protected(new)),
        _ => new.or(old).is_some_and(|object| {
            let meta = object.meta();
            object.kind() == Kind::EndpointSlice
                && *meta.namespace == *"default"
                && meta.name.starts_with("kubernetes")
        }),
    }
}
