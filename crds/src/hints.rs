//! The topology hints of EndpointSlices, in which Kubernetes expresses a Service's `trafficDistribution`.

use serde_json::Value;

/// The label with a node's zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The clients that an endpoint is meant for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hints([Box<[Box<str>]>; 2]);

impl Hints {
    /// Reads an endpoint's `hints`. They are boxed because most endpoints have none.
    pub fn of(hints: &Value) -> Option<Box<Self>> {
        let lists = ["forNodes", "forZones"].map(|field| -> Box<[Box<str>]> {
            let entries = hints[field].as_array().into_iter().flatten();
            entries.filter_map(|entry| entry["name"].as_str().map(Box::from)).collect()
        });
        lists.iter().any(|list| !list.is_empty()).then(|| Box::new(Self(lists)))
    }

    /// Whether they name nodes, and not only zones.
    pub fn names_nodes(&self) -> bool {
        !self.0[0].is_empty()
    }
}

/// Keeps the ready endpoints that are meant for a node, or else for its zone, or else all. As in kube-proxy, a kind of
/// hint counts only if every endpoint has it.
pub fn retain_closest<T>(ready: &mut Vec<T>, hints: impl Fn(&T) -> Option<&Hints>, node: &str, zone: &str) {
    for (level, place) in [node, zone].into_iter().enumerate() {
        let is_meant =
            |it: &T| hints(it).is_some_and(|hints| hints.0[level].iter().any(|name| **name == *place));
        if ready.iter().all(|it| hints(it).is_some_and(|hints| !hints.0[level].is_empty()))
            && ready.iter().any(is_meant)
        {
            return ready.retain(is_meant);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_node_goes_before_the_zone_and_incomplete_hints_do_not_count() {
        let hinted =
            |node, zone| Hints::of(&json!({"forNodes": [{"name": node}], "forZones": [{"name": zone}]}));
        let all = [hinted("n1", "a"), hinted("n2", "a"), hinted("n3", "b"), Hints::of(&Value::Null)];
        for (count, node, zone, expected) in [
            (3, "n2", "a", 1..2),
            (3, "n9", "a", 0..2),
            (3, "n9", "c", 0..3),
            (3, "n9", "", 0..3),
            (4, "n2", "a", 0..4),
        ] {
            let mut ready = all[..count].to_vec();
            retain_closest(&mut ready, Option::as_deref, node, zone);
            assert_eq!(ready, all[expected], "{node} in {zone}");
        }
    }
}
