//! Reads objects with `kubectl get`.

use anyhow::{Context, Result};
use crds::KindInfo;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use super::{Cluster, MetaExt, Object, Typed};

/// A kind as kubectl's argument.
pub(crate) fn resource<K: Typed>() -> String {
    match K::group(&()) == crds::GROUP {
        true => format!("{}.{}", K::plural(&()), crds::GROUP),
        false => K::plural(&()).into_owned(),
    }
}

/// The kinds of which each tenant has one or more.
const NUMEROUS: [&str; 6] = ["Vpc", "Subnet", "Vip", "OvnEip", "OvnSnatRule", "TenantNetwork"];

fn items(list: &[u8]) -> Result<Vec<Object>> {
    #[derive(Deserialize)]
    struct List {
        items: Vec<Object>,
    }

    Ok(serde_json::from_slice::<List>(list)?.items)
}

impl Cluster {
    /// An object, if it exists. The namespace is ignored for cluster-scoped kinds.
    pub(crate) fn find<K: Typed>(&self, namespace: &str, name: &str) -> Result<Option<K>> {
        Ok(self.find_any(&resource::<K>(), namespace, name)?.as_ref().map(Object::decode))
    }

    /// Like [`Self::find`], for a kind that is only known at run time.
    pub(crate) fn find_any(&self, kind: &str, namespace: &str, name: &str) -> Result<Option<Object>> {
        let namespace = format!("--namespace={namespace}");
        let text =
            self.pipe(&["get", kind, &namespace, "--ignore-not-found", "--output=json", "--", name], b"")?;
        Ok(if text.is_empty() { None } else { Some(serde_json::from_slice(&text)?) })
    }

    /// The objects that kubectl lists with these flags; by default those of Weir's namespace.
    pub(crate) fn list<K: Typed>(&self, flags: &[&str]) -> Result<Vec<K>> {
        Ok(self.list_any(&[resource::<K>()], flags)?.into_iter().map(|object| object.decode()).collect())
    }

    /// All objects of a kind, in the whole cluster.
    pub(crate) fn list_all<K: Typed>(&self) -> Result<Vec<K>> {
        Ok(self.list_path(&K::url_path(&(), None))?.iter().map(Object::decode).collect())
    }

    /// Those of them that a `labelSelector` or `fieldSelector` matches.
    pub(crate) fn select_all<K: Typed>(&self, parameter: &str, selector: &str) -> Result<Vec<K>> {
        let query =
            url::form_urlencoded::Serializer::new(String::new()).append_pair(parameter, selector).finish();
        let objects = self.list_path(&format!("{}?{query}", K::url_path(&(), None)))?;
        Ok(objects.iter().map(Object::decode).collect())
    }

    /// kubectl passes the answer on as it is. That takes a tenth of the time in which it would print the objects itself.
    fn list_path(&self, path: &str) -> Result<Vec<Object>> {
        items(&self.pipe(&["get", "--raw", path], b"")?)
    }

    /// All objects of those of Weir's kinds that the cluster has, in the order of the kinds.
    pub(crate) fn list_custom(&self, kinds: &[&KindInfo]) -> Result<Vec<Object>> {
        let (many, few): (Vec<&KindInfo>, Vec<_>) =
            kinds.iter().partition(|kind| NUMEROUS.contains(&kind.kind));
        let few = Vec::from_iter(few.iter().map(|kind| format!("{}.{}", kind.plural, crds::GROUP)));
        let list =
            |kind: &KindInfo| match self.list_path(&format!("/apis/{}/{}", crds::API_VERSION, kind.plural)) {
                Err(error) if error.to_string().contains("(NotFound)") => Ok(Vec::new()),
                objects => objects,
            };

        let mut objects = std::thread::scope(|scope| {
            let threads = Vec::from_iter(many.iter().map(|kind| scope.spawn(|| list(kind))));
            let mut objects = self.list_served(&few, &["--all-namespaces"])?;
            for thread in threads {
                objects.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
            }
            anyhow::Ok(objects)
        })?;
        objects.sort_by_cached_key(|object| kinds.iter().position(|kind| kind.kind == object.kind()));
        Ok(objects)
    }

    /// Like [`Self::list`], for several kinds in one call. The objects are in the order of their kinds.
    pub(crate) fn list_any(&self, kinds: &[String], flags: &[&str]) -> Result<Vec<Object>> {
        items(&self.pipe(&[&["get", "--output=json", &kinds.join(",")], flags].concat(), b"")?)
    }

    /// Like [`Self::list_any`], without the kinds that a cluster of an earlier release lacks.
    pub(crate) fn list_served(&self, kinds: &[String], flags: &[&str]) -> Result<Vec<Object>> {
        self.list_any(kinds, flags).or_else(|error| {
            let message = format!("{error:#}");
            let lacks = |kind: &String| {
                let plural = kind.split('.').next().unwrap_or_default();
                message.contains(&format!("doesn't have a resource type {plural:?}"))
            };
            match kinds.iter().position(lacks) {
                // The first kinds are in every release.
                Some(at @ 1..) => self.list_served(&[&kinds[..at], &kinds[at + 1..]].concat(), flags),
                _ => Err(error),
            }
        })
    }

    /// The objects that these arguments name or select, as they are stored. One that does not exist is left out.
    pub(crate) fn export(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let output =
            self.pipe(&[&["get", "--output=json", "--ignore-not-found"], arguments].concat(), b"")?;
        if output.trim_ascii().is_empty() {
            return Ok(Vec::new());
        }
        let mut answer: Value =
            serde_json::from_slice(&output).context("kubectl get printed invalid JSON")?;
        Ok(match answer.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => vec![answer],
        })
    }

    /// The warning events of an object. `scope` is `--all-namespaces` or a `--namespace` flag.
    pub(crate) fn warnings(&self, object: &ObjectMeta, scope: &str) -> Result<Vec<Event>> {
        self.list(&[scope, &format!("--field-selector=type=Warning,involvedObject.uid={}", object.uid())])
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::networking::v1::NetworkPolicy;

    use super::*;

    #[test]
    fn only_custom_resources_are_qualified() {
        assert_eq!(resource::<crds::OvnFip>(), "ovn-fips.kubeovn.io");
        assert_eq!(resource::<NetworkPolicy>(), "networkpolicies");
    }
}
