//! Objects of any kind, and their conversion to types.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::util::json;

/// A kind of `k8s_openapi` or `crds`.
pub(crate) trait Typed: kube::Resource<DynamicType = ()> + DeserializeOwned + Default {}

impl<K: kube::Resource<DynamicType = ()> + DeserializeOwned + Default> Typed for K {}

/// An object as kubectl printed it.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Object(pub(crate) Value);

impl Object {
    pub(crate) fn kind(&self) -> &str {
        json::field(&self.0, "/kind")
    }

    /// The object as a `K`, if that is its kind.
    pub(crate) fn downcast<K: Typed>(&self) -> Option<K> {
        (self.kind() == K::kind(&())).then(|| self.decode())
    }

    /// The fields that `T` declares. It cannot fail, since the commands must also show invalid objects.
    pub(crate) fn decode<T: DeserializeOwned + Default>(&self) -> T {
        json::decode(&self.0)
    }
}

/// The objects of one kind in a mixed list.
pub(crate) fn of_kind<K: Typed>(objects: &[Object]) -> Vec<K> {
    objects.iter().filter_map(Object::downcast).collect()
}
