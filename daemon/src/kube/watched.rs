//! The watch item type. Decoding it never fails, so one bad object cannot break a watch.
//!
//! It is the same type for all kinds, so that kube's watcher is compiled once instead of for each projection.

use std::any::Any;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::{ApiResource, DynamicResourceScope};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::projection::Projection;

/// A projection of any kind, or why there is none.
type AnyFact = Result<Arc<dyn Any + Send + Sync>, String>;

tokio::task_local! {
    /// Projects each object while it is read, so that a list never holds whole objects. kube's watcher cannot pass
    /// an argument to `Deserialize`.
    static PROJECT: fn(&Value) -> AnyFact;
}

/// Runs `read`, and projects the objects that it deserializes to `T`.
pub(super) fn projecting<T: Projection, F: Future>(read: F) -> impl Future<Output = F::Output> {
    PROJECT.scope(|value| Ok(Arc::new(T::decode(value)?)), read)
}

/// An object as watched: enough metadata for the watch, and its projection.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    metadata: ObjectMeta,
    fact: AnyFact,
}

impl Watched {
    /// The projection, or why there is none.
    pub(super) fn into_fact<T: Projection>(self) -> Result<T, String> {
        let fact = self.fact?.downcast().map_err(|_| "the object was read as another kind")?;
        Ok(Arc::unwrap_or_clone(fact))
    }

    /// Its key.
    pub(super) fn key<T: Projection>(&self) -> Option<T::Key> {
        let name = self.metadata.name.as_deref()?;
        Some(T::key(self.metadata.namespace.as_deref().unwrap_or_default(), name))
    }
}

impl<'de> Deserialize<'de> for Watched {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut value = Value::deserialize(deserializer)?;
        let kind = value["kind"].as_str().unwrap_or_default().to_owned();
        if let Some(spec) = value.get_mut("spec") {
            crds::spelling::normalize(&kind, spec);
        }
        let text = |pointer: &str| value.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
        let metadata = ObjectMeta {
            name: text("/metadata/name"),
            namespace: text("/metadata/namespace"),
            uid: text("/metadata/uid"),
            resource_version: text("/metadata/resourceVersion"),
            ..ObjectMeta::default()
        };
        let fact = PROJECT.try_with(|project| project(&value)).map_err(serde::de::Error::custom)?;
        Ok(Self { metadata, fact })
    }
}

impl kube::Resource for Watched {
    type DynamicType = ApiResource;
    type Scope = DynamicResourceScope;

    fn kind(resource: &ApiResource) -> std::borrow::Cow<'_, str> {
        resource.kind.as_str().into()
    }
    fn group(resource: &ApiResource) -> std::borrow::Cow<'_, str> {
        resource.group.as_str().into()
    }
    fn version(resource: &ApiResource) -> std::borrow::Cow<'_, str> {
        resource.version.as_str().into()
    }
    fn plural(resource: &ApiResource) -> std::borrow::Cow<'_, str> {
        resource.plural.as_str().into()
    }
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
