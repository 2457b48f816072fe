//! Lets the controller's Pod outlast a short time in which its node counts as unreachable.
//!
//! In the Pod template, this toleration would also let the scheduler place the Pod on a dead node. So the chart sets
//! a placeholder that matches no taint, and the Pod gets the toleration once it runs.

use std::time::Duration;

use serde_json::{Value, json};
use tracing::warn;

use super::client::{Api, ApiError};

const TAINT: &str = "node.kubernetes.io/unreachable";
const PLACEHOLDER: &str = "never";
const SECONDS: u32 = 60;
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn add(api: Api, namespace: String, pod: String) {
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}");
    while let Err(error) = try_add(&api, &path).await {
        match error.code() {
            // The process does not run in a Pod.
            Some(404) => return,
            None | Some(429 | 500..) => tokio::time::sleep(TIMEOUT).await,
            Some(_) => return warn!(%error, "failed to add a toleration of {TAINT} to the controller's Pod"),
        }
    }
}

async fn try_add(api: &Api, path: &str) -> Result<(), ApiError> {
    let pod = serde_json::from_slice(&api.get(path, TIMEOUT).await?).unwrap_or_default();
    match patch(&pod) {
        Some(patch) => api.merge_patch(path, &patch, TIMEOUT).await.map(drop),
        None => Ok(()),
    }
}

fn patch(pod: &Value) -> Option<Value> {
    let mut tolerations = pod["spec"]["tolerations"].as_array()?.clone();
    let values = tolerations.iter().filter(|it| it["key"] == TAINT).map(|it| it["value"].as_str());
    if values.ne([Some(PLACEHOLDER)]) {
        return None;
    }
    tolerations.push(
        json!({"key": TAINT, "effect": "NoExecute", "operator": "Exists", "tolerationSeconds": SECONDS}),
    );
    Some(json!({"spec": {"tolerations": tolerations}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_placeholder_is_completed_and_only_once() {
        let pod = |toleration| json!({"spec": {"tolerations": [{"key": "other"}, toleration]}});
        let patched = patch(&pod(json!({"key": TAINT, "value": "never"}))).unwrap();
        assert_eq!(patched["spec"]["tolerations"][2]["tolerationSeconds"], 60);
        assert_eq!(patch(&patched), None);
        assert_eq!(patch(&pod(json!({"key": TAINT, "tolerationSeconds": 5}))), None);
        assert_eq!(patch(&pod(json!({"operator": "Exists"}))), None);
    }
}
