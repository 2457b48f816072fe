//! Adds what a pod's networks require to its node affinity.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;
use serde_json::{Value, json};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
/// The terms multiply with each interface. One that would lead to more is left out.
const MAX_TERMS: usize = 256;

/// The JSON patch, given each interface's alternatives. A kubelet would reject a pod whose author chose another node,
/// so such a pod is left to wait with an event.
pub(super) fn patch(pod: &Value, interfaces: &[Vec<Vec<LabelSelectorRequirement>>]) -> Option<Value> {
    if interfaces.is_empty() || pod["spec"]["nodeName"].as_str().is_some_and(|node| !node.is_empty()) {
        return None;
    }
    let mut affinity = pod["spec"]["affinity"].clone();
    let terms = &mut affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"];
    let mut all = terms.as_array().cloned().unwrap_or_else(|| vec![json!({})]);
    for alternatives in interfaces {
        if all.len() * alternatives.len() > MAX_TERMS {
            continue;
        }
        let both = |term: &Value, more: &[LabelSelectorRequirement]| {
            let mut term = term.clone();
            let more = more.iter().map(|it| json!(it));
            let own = term["matchExpressions"].as_array().cloned().unwrap_or_default();
            term["matchExpressions"] =
                own.iter().cloned().chain(more.filter(|it| !own.contains(it))).collect();
            term
        };
        all = all.iter().flat_map(|term| alternatives.iter().map(|more| both(term, more))).collect();
        all.dedup();
    }
    *terms = all.into();
    Some(json!([{ "op": "add", "path": "/spec/affinity", "value": affinity }]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_term_of_the_pod_gets_each_alternative() {
        let exists = |key: &str| json!({ "key": key, "operator": "Exists" });
        let term = |key: &str| vec![serde_json::from_value(exists(key)).unwrap()];
        let own = json!([{ "matchFields": [exists("name")] }, { "matchExpressions": [exists("a")] }]);
        let affinity =
            json!({ "podAffinity": {}, "nodeAffinity": { REQUIRED: { "nodeSelectorTerms": own } } });
        let pod = json!({ "spec": { "affinity": affinity } });
        let patched = &patch(&pod, &[vec![term("a"), term("b")]]).unwrap()[0]["value"];
        let expected = json!([
            { "matchFields": [exists("name")], "matchExpressions": [exists("a")] },
            { "matchFields": [exists("name")], "matchExpressions": [exists("b")] },
            { "matchExpressions": [exists("a")] },
            { "matchExpressions": [exists("a"), exists("b")] },
        ]);
        assert_eq!(patched["nodeAffinity"][REQUIRED]["nodeSelectorTerms"], expected);
        assert_eq!(patched["podAffinity"], json!({}));
        assert_eq!(patch(&pod, &[]), None);
        assert_eq!(patch(&json!({ "spec": { "nodeName": "n" } }), &[vec![term("a")]]), None);
    }
}
