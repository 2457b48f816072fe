//! The lines about a routed class, for the class itself and for its namespaces and their pods.

use anyhow::Result;
use crds::Routed;
use crds::routed::{Record, SegmentName};
use crds::{IpPool, Subnet, keys};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::Lines;
use crate::cluster::{Cluster, MetaExt, Object};

pub(super) fn describe(
    cluster: &Cluster,
    object: &Object,
    metadata: &ObjectMeta,
    lines: &mut Lines,
) -> Result<()> {
    let first_subnet = metadata.annotation(keys::LOGICAL_SWITCH).and_then(|names| names.split(',').next());
    let (class, namespace) = match (object.kind(), first_subnet.and_then(SegmentName::parse)) {
        ("TenantNetworkClass", _) if object.0["spec"]["routed"].is_object() => (metadata.name(), None),
        ("Namespace", Some(segment)) => (segment.class, Some(metadata.name())),
        ("Pod", Some(segment)) => (segment.class, Some(metadata.namespace())),
        _ => return Ok(()),
    };
    let selector = format!("--selector={}={class}", keys::ROUTED_CLASS_LABEL);
    let segments = cluster.list::<Subnet>(&[&selector])?;
    let blocks = cluster.list::<IpPool>(&[&selector])?;

    if let Some(namespace) = namespace {
        lines.push(("Class", class.into()));
        for IpPool { metadata, spec, status } in
            blocks.iter().filter(|pool| pool.spec.namespaces == [namespace])
        {
            let used = status.v4_using_ips.get().max(status.v6_using_ips.get());
            lines.push(("Block", format!("{}, {used} used, IPPool {}", spec.ips.join(" "), metadata.name())));
        }
    } else {
        for Subnet { metadata, spec, .. } in &segments {
            let used = blocks.iter().filter(|pool| pool.spec.subnet == metadata.name()).count();
            lines.push(("Subnet", format!("{}, {}, {used} blocks used", metadata.name(), spec.cidr_block)));
        }
    }

    // These are in force, also if the class has since become invalid or was deleted.
    if let Some(segment) = segments.first() {
        access(Record::parse(segment.metadata.annotation(keys::ROUTED_SETTINGS)).settings, lines);
    }
    Ok(())
}

fn access(settings: Routed, lines: &mut Lines) {
    let mut clients = [settings.clients.namespaces, settings.clients.cidrs].concat();
    clients
        .push(if settings.clients.host_network { "the host network" } else { "each pod's own node" }.into());
    let outside = if settings.nat_outgoing { "through each pod's node" } else { "closed" };

    lines.extend([
        ("Clients", clients.join(", ")),
        ("External", settings.external_clients.join(", ")),
        ("Shared", settings.shared_services.join(", ")),
        ("Outside", outside.into()),
        ("Private", settings.private_cidrs.join(", ")),
        ("Blocked", settings.blocked_cidrs.join(", ")),
    ]);
}
