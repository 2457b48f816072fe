//! Confirms with the API server that an object or a label is missing, because the controller's watches may lag behind it.

use std::time::Duration;

use controller_core::model::facts::ObjectRef;
use controller_core::model::resource::Resource;
use serde_json::Value;

use crate::kube::client::Api;

const TIMEOUT: Duration = Duration::from_millis(400);
/// The most requests for one list of messages.
const MAX_LOOKUPS: usize = 2;

/// What a message says that the cluster lacks.
#[derive(Debug, PartialEq)]
struct Lack {
    /// The API path of an object.
    path: String,
    /// The key and value of a label. Without one, the object itself is missing.
    label: Option<(String, String)>,
}

impl Lack {
    fn of(message: &str) -> Option<Self> {
        missing_label(message).or_else(|| Some(Self { path: missing_path(message)?, label: None }))
    }

    async fn is_outdated(&self, api: &Api) -> bool {
        let Ok(body) = api.get(&self.path, TIMEOUT).await else { return false };
        let Some((key, value)) = &self.label else { return true };
        serde_json::from_slice::<Value>(&body).is_ok_and(|object| object["metadata"]["labels"][key] == *value)
    }
}

/// Removes the messages that call an existing object or label missing.
pub(super) async fn remove_outdated(api: &Api, messages: &mut Vec<String>) {
    let lacks = Vec::from_iter(messages.iter().filter_map(|message| Lack::of(message)).take(MAX_LOOKUPS));
    for lack in lacks {
        if lack.is_outdated(api).await {
            messages.retain(|message| Lack::of(message).as_ref() != Some(&lack));
        }
    }
}

/// A user chooses the name, and it becomes part of a URL.
fn is_name(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric)
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
}

/// Reads a message that ends with `namespace NAME needs the label KEY=VALUE`.
fn missing_label(message: &str) -> Option<Lack> {
    let (subject, label) = message.split_once(" needs the label ")?;
    let (_, name) = subject.rsplit_once("namespace ")?;
    let (key, value) = label.split_once('=')?;
    let label = Some((key.to_owned(), value.to_owned()));
    is_name(name).then(|| Lack { path: format!("/api/v1/namespaces/{name}"), label })
}

/// The API path of the cluster-scoped object in a message with the words `KIND NAME does not exist`.
fn missing_path(message: &str) -> Option<String> {
    let (subject, rest) = message.split_once(" does not exist")?;
    let mut words = subject.rsplit(' ');
    let name = words.next()?;
    let resource = Resource::find(words.next()?)?;
    // Further words, such as "in subnet a", say something else.
    let is_missing = !rest.starts_with(' ');
    (is_name(name) && is_missing && !resource.namespaced && resource.api_version == crds::API_VERSION)
        .then(|| resource.object(&ObjectRef::cluster(resource.kind, name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_label_is_looked_up_in_its_namespace() {
        let lack =
            Lack::of("TenantNetwork main: namespace acme needs the label a.io/isolation=restricted").unwrap();
        assert_eq!(lack.path, "/api/v1/namespaces/acme");
        assert_eq!(lack.label, Some(("a.io/isolation".into(), "restricted".into())));
        assert_eq!(Lack::of("namespace a/../b needs the label a=b"), None);
    }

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
