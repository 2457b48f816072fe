//! The graph of VPCs, subnets, gateways and underlays.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::health::Snapshot;
use crate::kubectl::{field, items};

/// What the page shows; see `ui/src/api.ts`.
pub(super) fn state(snapshot: &Snapshot) -> Value {
    let (mut vertices, mut gateways, mut edges) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for kind in ["Vpc", "Subnet", "Vlan", "ProviderNetwork"] {
        for object in snapshot.of_kind(kind) {
            let (name, spec) = (field(object, "/metadata/name"), &object["spec"]);
            let id = format!("{kind}/{name}");
            let detail = match kind {
                "Vpc" => {
                    for peer in items(&spec["vpcPeerings"]) {
                        edges.insert((id.clone(), format!("Vpc/{}", field(peer, "/remoteVpc"))));
                    }
                    String::new()
                }
                "Subnet" => {
                    let vpc = format!("Vpc/{}", field(spec, "/vpc"));
                    let by_nodes = snapshot
                        .of_kind("Vpc")
                        .any(|it| it["metadata"]["name"] == spec["vpc"] && it["status"]["default"] == true);
                    for gateway in node_gateways(spec).into_iter().filter(|_| by_nodes) {
                        edges.insert((id.clone(), format!("Gateway/{gateway}")));
                        gateways.insert(gateway);
                    }
                    edges.extend([(vpc, id.clone()), (id, format!("Vlan/{}", field(spec, "/vlan")))]);
                    field(spec, "/cidrBlock").to_owned()
                }
                "Vlan" => {
                    edges.insert((id, format!("ProviderNetwork/{}", field(spec, "/provider"))));
                    format!("ID {}", spec["id"].as_u64().unwrap_or_default())
                }
                _ => field(spec, "/defaultInterface").to_owned(),
            };
            vertices.push((kind, name, detail));
        }
    }
    vertices.extend(gateways.into_iter().map(|name| ("Gateway", name, String::new())));
    let ids: BTreeSet<_> = vertices.iter().map(|(kind, name, _)| format!("{kind}/{name}")).collect();
    edges.retain(|(from, to)| ids.contains(from) && ids.contains(to));
    let vertices = vertices
        .into_iter()
        .map(|(kind, name, detail)| json!({"kind": kind, "name": name, "detail": detail}));
    json!({
        "vertices": vertices.collect::<Vec<_>>(),
        "edges": edges,
        "usage": snapshot.usage(),
        "failing": snapshot.failing(),
    })
}

/// The nodes through which a subnet of the default VPC reaches the outside.
fn node_gateways(spec: &Value) -> Vec<&str> {
    if !field(spec, "/vlan").is_empty() && spec["logicalGateway"] != true {
        return Vec::new();
    }
    match (field(spec, "/gatewayType"), field(spec, "/gatewayNode")) {
        ("centralized", "") => vec!["on selected nodes"],
        // An entry is `NODE` or `NODE:ADDRESS`.
        ("centralized", nodes) => nodes.split(',').filter_map(|node| node.trim().split(':').next()).collect(),
        _ => vec!["on every node"],
    }
}
