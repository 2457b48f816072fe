//! The lines about an EgressIP, for the object itself and for its pods.

use std::collections::BTreeSet;

use anyhow::Result;
use crds::{EgressIp, EgressIpSpec};
use serde_json::Value;

use super::Lines;
use crate::cluster::{Cluster, Object};
use crate::util::json::{decode, field, items};

pub(super) fn describe(object: &Object, lines: &mut Lines) {
    if let Some(egress) = object.downcast::<EgressIp>() {
        lines.extend([("Egress", summary(&egress)), ("Pool", egress.spec.pool)]);
    }
}

/// The EgressIPs whose address sets have the pod, by the controller's answer.
pub(super) fn of_pod(cluster: &Cluster, answer: &Value, lines: &mut Lines) -> Result<()> {
    let entries = items(&answer["units"]).flat_map(|unit| items(&unit["entries"]));
    let names: BTreeSet<_> =
        entries.filter_map(|entry| crds::egress::owner_of_set(field(entry, "/row/key"))).collect();

    for name in names {
        let egress = cluster.find::<EgressIp>("", &name)?;
        lines.extend(egress.map(|egress| ("EgressIP", format!("{name}: {}", summary(&egress)))));
    }
    Ok(())
}

fn summary(egress: &EgressIp) -> String {
    let status = &egress.status;
    let Some(accepted) = &status.accepted_spec else { return "not in effect".to_owned() };

    let cidrs = decode::<EgressIpSpec>(accepted).destination_cidrs;
    let destinations = if cidrs.is_empty() { "the outside".to_owned() } else { cidrs.join(", ") };
    if status.node.is_empty() {
        return format!("traffic to {destinations} is dropped");
    }
    format!("to {destinations} as {} through node {}", status.egress_ips.join(" "), status.node)
}
