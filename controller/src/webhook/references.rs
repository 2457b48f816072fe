//! Confirms with the API server that an object or a label is missing, because the controller's watches may lag behind it.

use std::collections::BTreeSet;
use std::time::Duration;

use controller_core::model::compiled::ObjectRef;
use controller_core::model::resource::Resource;
use controller_core::pipeline::{Missing, Review};
use serde_json::Value;

use crate::kube::client::Api;

const TIMEOUT: Duration = Duration::from_millis(400);
/// The most requests for the refusals of a review, and for its warnings.
const MAX_LOOKUPS: usize = 2;

/// Removes the refusals and warnings that call an existing object or label missing.
pub(super) async fn remove_outdated(api: &Api, review: &mut Review) {
    let Review { refusals, warnings, missing, .. } = review;
    for messages in [refusals, warnings] {
        let doubtful: BTreeSet<_> = messages.iter().filter_map(|message| missing.get(message)).collect();
        for doubt in doubtful.into_iter().take(MAX_LOOKUPS) {
            if exists(api, doubt).await {
                messages.retain(|message| missing.get(message) != Some(doubt));
            }
        }
    }
}

async fn exists(api: &Api, missing: &Missing) -> bool {
    let Some(path) = path(&missing.object) else { return false };
    let Ok(body) = api.get(&path, TIMEOUT).await else { return false };
    let Some((key, value)) = missing.label else { return true };
    serde_json::from_slice::<Value>(&body).is_ok_and(|object| object["metadata"]["labels"][key] == value)
}

/// The API path of a cluster-scoped object. A user chooses the name, and it becomes part of a URL.
fn path(object: &ObjectRef) -> Option<String> {
    let is_name = object.name.starts_with(char::is_alphanumeric)
        && object.name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    let resource = Resource::of(object.kind);
    (is_name && !resource.namespaced).then(|| resource.object(object))
}

#[cfg(test)]
mod tests {
    use controller_core::model::compiled::Kind;

    use super::*;

    #[test]
    fn only_a_plain_name_is_looked_up() {
        let path = |kind, name: &str| path(&ObjectRef::cluster(kind, name));
        assert_eq!(path(Kind::OvnEip, "red").unwrap(), "/apis/kubeovn.io/v1/ovn-eips/red");
        assert_eq!(path(Kind::Namespace, "acme").unwrap(), "/api/v1/namespaces/acme");
        for name in ["a/../b", "", "..", "a?watch=true"] {
            assert_eq!(path(Kind::Vpc, name), None, "{name}");
        }
        assert_eq!(path(Kind::Service, "a"), None);
    }
}
