//! Finds the pods and nodes at the ends of a recorded connection.

use std::net::IpAddr;
use std::sync::Arc;

use super::World;
use super::allocations::Owner;
use crate::model::watched::{Node, Pod};

/// A pod that existed at a Unix time.
pub(crate) fn pod_at<'a>(world: &'a World, namespace: &str, name: &str, time: i64) -> Option<&'a Arc<Pod>> {
    Some(&world.stored_pod(namespace, name)?.object).filter(|pod| pod.meta.created_at <= time)
}

/// The pod that had an address of a VPC at that time, or else the node.
pub(crate) fn owner_at<'a>(
    world: &'a World,
    vpc: &str,
    ip: IpAddr,
    time: i64,
) -> (Option<&'a Arc<Pod>>, Option<&'a Arc<Node>>) {
    let port = world.vpc_subnets(vpc).iter().find_map(|subnet| world.holder(subnet, ip));
    match port.and_then(|port| world.allocations.wanted.get(&port)) {
        Some(Owner::Pod(namespace, name) | Owner::Attachment(namespace, name, _)) => {
            (pod_at(world, namespace, name, time), None)
        }
        Some(Owner::Node(name)) => (None, world.nodes.get(name).map(|node| &node.object)),
        Some(_) => (None, None),
        None => {
            let text = ip.to_string();
            let has = |node: &&Arc<Node>| {
                node.internal_ips.iter().chain(&node.external_ips).any(|own| **own == *text)
            };
            (None, world.nodes.values().map(|node| &node.object).find(has))
        }
    }
}

/// Each node's name and first address.
pub(crate) fn node_addresses(world: &World) -> Vec<(Arc<str>, IpAddr)> {
    let first = |node: &Node| Some((node.meta.name.clone(), node.internal_ips.first()?.parse().ok()?));
    world.nodes.values().filter_map(|node| first(&node.object)).collect()
}
