//! Merges the clusters' exports of one Service. Ports add up, and in any conflict the oldest export wins.

use std::collections::BTreeSet;

use k8s_openapi::api::discovery::v1::EndpointPort;

use super::exports::Export;
use super::model::{Definition, Port, Problem, Slice};

pub(super) struct Merged {
    pub(super) definition: Definition,
    /// The oldest first.
    pub(super) exports: Vec<Export>,
    pub(super) conflict: Option<Problem>,
}

impl Merged {
    /// `None` if there is no export.
    pub(super) fn new(mut exports: Vec<Export>) -> Option<Self> {
        exports.sort_by_key(|export| (export.definition.created, export.cluster.clone()));
        let (oldest, others) = exports.split_first()?;

        let mut definition = oldest.definition.clone();
        for export in others {
            for port in &export.definition.ports {
                if definition.ports.iter().all(|known| can_coexist(known, port)) {
                    definition.ports.push(port.clone());
                }
            }
            definition.families.extend(export.definition.families.iter().cloned());
        }
        definition.families.sort();
        definition.families.dedup();

        let conflict = others.iter().find_map(|export| conflict(oldest, export));
        Some(Self { definition, exports, conflict })
    }

    /// A slice's ports under their merged names, without those that lost a conflict.
    pub(super) fn ports_of(&self, export: &Export, slice: &Slice) -> Vec<EndpointPort> {
        if slice.imported_from.is_some() {
            return slice.ports.clone();
        }

        let renamed = slice.ports.iter().filter_map(|target| {
            let name = target.name.as_deref().unwrap_or_default();
            let exported = export.definition.ports.iter().find(|port| port.name == name)?;
            let merged = self.definition.ports.iter().find(|port| has_same_number(port, exported))?;
            Some(EndpointPort { name: Some(merged.name.clone()), ..target.clone() })
        });
        renamed.collect()
    }

    /// Whether a cluster has ready endpoints for all of these ports.
    pub(super) fn is_served_by(&self, cluster: &str, family: &str, ports: &[EndpointPort]) -> bool {
        let Some(export) = self.exports.iter().find(|export| export.cluster == cluster) else { return false };
        let is_usable =
            |slice: &Slice| slice.family == family && slice.endpoints.iter().any(|it| it.is_ready);
        let usable = export.slices.iter().filter(|slice| is_usable(slice));

        let served: Vec<_> =
            usable.flat_map(|slice| self.ports_of(export, slice)).map(|port| port.name).collect();
        ports.iter().all(|port| served.contains(&port.name))
    }
}

fn has_same_number(one: &Port, other: &Port) -> bool {
    one.port == other.port && one.protocol == other.protocol
}

/// Only a Service's sole port may be unnamed.
fn can_coexist(one: &Port, other: &Port) -> bool {
    !has_same_number(one, other) && one.name != other.name && !one.name.is_empty() && !other.name.is_empty()
}

fn conflict(oldest: &Export, export: &Export) -> Option<Problem> {
    let first = &oldest.definition;
    let other = &export.definition;
    let (reason, difference) = if first.is_headless != other.is_headless {
        ("TypeConflict", "whether the Service is headless")
    } else if first.ports != other.ports {
        ("PortConflict", "their ports")
    } else if first.affinity_seconds != other.affinity_seconds {
        ("SessionAffinityConflict", "session affinity")
    } else if first.is_node_local != other.is_node_local {
        ("InternalTrafficPolicyConflict", "internalTrafficPolicy")
    } else if first.traffic_distribution != other.traffic_distribution {
        ("TrafficDistributionConflict", "trafficDistribution")
    } else if first.metadata.exported_labels != other.metadata.exported_labels {
        ("LabelsConflict", "exportedLabels")
    } else if first.metadata.exported_annotations != other.metadata.exported_annotations {
        ("AnnotationsConflict", "exportedAnnotations")
    } else if BTreeSet::from_iter(&first.families) != BTreeSet::from_iter(&other.families) {
        let message = format!(
            "the exports of {} and {} differ in their IP families, so a client may reach only one of them",
            oldest.cluster, export.cluster
        );
        return Some(Problem::new("IPFamilyConflict", message));
    } else {
        return None;
    };

    let message = format!(
        "the exports of {0} and {1} differ in {difference}; that of {0} is older and takes precedence",
        oldest.cluster, export.cluster
    );
    Some(Problem::new(reason, message))
}
