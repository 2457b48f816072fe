//! The state of tunnel encryption.

use crds::ipsec::{ClusterState, NodeState};
use crds::keys;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use kube::ResourceExt;

/// Whether the cluster encrypts its tunnels, and a description.
pub(crate) fn of_cluster(published: &ConfigMap) -> (bool, String) {
    let state: ClusterState = serde_json::from_value(serde_json::json!(published.data)).unwrap_or_default();
    let text = match (state.is_on(), &*state.waiting) {
        (true, "") => "on".to_owned(),
        (true, waiting) => format!("on; rotating the CA, {waiting}"),
        (false, "") => "off; see the log of ovn-central".to_owned(),
        (false, waiting) => format!("off; {waiting}"),
    };
    (state.is_on(), text)
}

/// Whether a node's tunnels work, and a description. `None` for a node without Open vSwitch.
pub(crate) fn of_node(node: &Node) -> Option<(bool, String)> {
    node.annotations().get(keys::CHASSIS)?;
    Some(match node.annotations().get(keys::IPSEC).and_then(|text| NodeState::parse(text)) {
        None => (false, "its agent has not reported".to_owned()),
        Some(state) if !state.problem.is_empty() => (false, state.problem),
        Some(NodeState { established, tunnels, issuer, .. }) => {
            (established == tunnels, format!("{established}/{tunnels} tunnels established, CA {issuer}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_healthy_with_all_its_tunnels() {
        let healthy = |state: &str| {
            let mut node = Node::default();
            node.annotations_mut()
                .extend([(keys::CHASSIS.into(), "a".into()), (keys::IPSEC.into(), state.into())]);
            of_node(&node).unwrap().0
        };
        assert!(healthy(r#"{"tunnels": 2, "established": 2}"#));
        assert!(!["", r#"{"tunnels": 2, "established": 1}"#, r#"{"problem": "x"}"#].into_iter().any(healthy));
        assert_eq!(of_node(&Node::default()), None);
    }
}
