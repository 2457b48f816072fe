//! Confirms with the API server that an object is missing, because the controller's watches may lag behind it.

use std::time::Duration;

use controller_core::model::facts::ObjectRef;
use controller_core::model::resource::Resource;

use crate::kube::client::Api;

const TIMEOUT: Duration = Duration::from_millis(400);
/// The most requests for one list of messages.
const MAX_LOOKUPS: usize = 2;

/// Removes the messages that call an existing object missing.
pub(super) async fn remove_outdated(api: &Api, messages: &mut Vec<String>) {
    let paths = Vec::from_iter(messages.iter().filter_map(|message| missing_path(message)).take(MAX_LOOKUPS));
    for path in paths {
        if api.get(&path, TIMEOUT).await.is_ok() {
            messages.retain(|message| missing_path(message).as_ref() != Some(&path));
        }
    }
}

/// The API path of the cluster-scoped object in a message with the words `KIND NAME does not exist`.
fn missing_path(message: &str) -> Option<String> {
    let (subject, rest) = message.split_once(" does not exist")?;
    let mut words = subject.rsplit(' ');
    let name = words.next()?;
    let resource = Resource::find(words.next()?)?;
    // A user chooses the name, and it becomes part of a URL.
    let is_name = name.starts_with(char::is_alphanumeric)
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    // Further words, such as "in subnet a", say something else.
    let is_missing = !rest.starts_with(' ');
    (is_name && is_missing && !resource.namespaced && resource.api_version == crds::API_VERSION)
        .then(|| resource.object(&ObjectRef::cluster(resource.kind, name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_name_is_looked_up() {
        assert_eq!(missing_path("OvnEip red does not exist").unwrap(), "/apis/kubeovn.io/v1/ovn-eips/red");
        assert!(
            missing_path("IPPool a: subnet b does not exist; create it").unwrap().ends_with("/subnets/b")
        );
        for message in [
            "Vpc a/../b does not exist",
            "Vpc  does not exist",
            "Namespace a does not exist",
            "IPPool a does not exist in subnet b",
        ] {
            assert_eq!(missing_path(message), None, "{message}");
        }
    }
}
