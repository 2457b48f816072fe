//! Reads objects with `kubectl get`.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::{Cluster, MetaExt, Object, Typed};

/// A kind as kubectl's argument.
pub(crate) fn resource<K: Typed>() -> String {
    match K::group(&()) == crds::GROUP {
        true => format!("{}.{}", K::plural(&()), crds::GROUP),
        false => K::plural(&()).into_owned(),
    }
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

    /// Like [`Self::list`], for several kinds in one call. The objects are in the order of their kinds.
    pub(crate) fn list_any(&self, kinds: &[String], flags: &[&str]) -> Result<Vec<Object>> {
        let list = self.pipe(&[&["get", "--output=json", &kinds.join(",")], flags].concat(), b"")?;
        Ok(serde_json::from_value(serde_json::from_slice::<Value>(&list)?["items"].take())?)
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
