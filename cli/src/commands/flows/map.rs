//! The map of workloads in `weir ui`.

use std::collections::{BTreeMap, BTreeSet};

use crds::flows::{End, Flow, Verdict};
use serde_json::{Value, json};

/// A larger map is unreadable. Denials go first.
const MAX_EDGES: usize = 300;

/// The kind and name of an end's vertex. All unknown addresses of a VPC are one.
fn vertex(end: &End, vpc: &str) -> (String, String) {
    match end.workload.split_once('/') {
        Some((kind, name)) => (kind.into(), format!("{}/{name}", end.namespace)),
        None if !end.namespace.is_empty() => ("Namespace".into(), end.namespace.clone()),
        None if !end.node.is_empty() => ("Node".into(), end.node.clone()),
        None if !end.link_to.is_empty() => ("Vpc".into(), end.link_to.clone()),
        None => ("Outside".into(), vpc.into()),
    }
}

/// One edge for each pair of workloads and verdict.
pub(in crate::commands) fn of(flows: &[Flow], warnings: &[String]) -> Value {
    let mut edges = BTreeMap::<_, [BTreeSet<String>; 2]>::new();
    // What the destination decides replaces what the source has allowed.
    let key = |flow: &Flow| {
        ([&flow.source, &flow.destination].map(|end| vertex(end, &flow.vpc)), super::target(flow))
    };
    let arrived = BTreeSet::from_iter(flows.iter().filter(|flow| flow.direction == "ingress").map(key));
    let repeats = |flow: &Flow| {
        flow.direction == "egress" && flow.verdict == Verdict::Allowed && arrived.contains(&key(flow))
    };
    // The kubelet's probes would connect each node to everything on it.
    let is_probe = |flow: &Flow| flow.source.node == flow.node && flow.verdict == Verdict::Allowed;
    for flow in flows.iter().filter(|flow| !repeats(flow) && !is_probe(flow)) {
        let (ends, target) = key(flow);
        let [ports, rules] = edges.entry((std::cmp::Reverse(flow.verdict), ends)).or_default();
        ports.insert(target);
        rules.insert(format!("{}: {}", flow.direction, flow.rule));
    }
    let omitted = edges
        .len()
        .checked_sub(MAX_EDGES + 1)
        .map(|more| format!("{} connections are not shown; choose a namespace", more + 1));
    let shown = || edges.iter().take(MAX_EDGES);
    let vertices = BTreeSet::from_iter(shown().flat_map(|((_, ends), _)| ends));
    let id = |(kind, name): &(String, String)| format!("{kind}/{name}");
    json!({
        "vertices": Vec::from_iter(vertices.iter().map(|(kind, name)| json!({ "kind": kind, "name": name, "detail": "" }))),
        "edges": Vec::from_iter(shown().map(|((verdict, [from, to]), [ports, rules])| {
            json!({ "source": id(from), "target": id(to), "verdict": verdict.0, "ports": ports, "rules": rules })
        })),
        "warnings": Vec::from_iter(warnings.iter().cloned().chain(omitted)),
    })
}
