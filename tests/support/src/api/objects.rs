//! A test's access to the objects.

use serde_json::Value;

use super::FakeApi;
use super::store::{key, strategic_merge};
use super::target::target;

/// Access by path, with the checks that a client's request gets.
impl FakeApi {
    /// Creates an object below a collection path (with `/namespaces/<ns>/` for namespaced kinds).
    pub fn create(&self, path: &str, object: Value) -> Value {
        let (code, object) = self.with(|state| state.store.create(&target(path), object));
        assert_eq!(code, 201, "{object}");
        object
    }

    /// Applies a merge patch.
    pub fn patch(&self, path: &str, patch: Value) -> Value {
        let (code, object) = self.with(|state| state.store.patch(&target(path), &patch, json_patch::merge));
        assert_eq!(code, 200, "{object}");
        object
    }

    /// Deletes an object, or marks it as deleted if it has finalizers.
    pub fn delete(&self, path: &str) {
        let (code, object) = self.with(|state| state.store.delete(&target(path), &Value::Null));
        assert_eq!(code, 200, "{object}");
    }

    /// The object at a path.
    pub fn get(&self, path: &str) -> Option<Value> {
        self.state().store.find(&target(path))
    }

    /// The objects of a collection, in all namespaces.
    pub fn all(&self, collection: &str) -> Vec<Value> {
        self.state().store.all(&target(collection).plural).into_iter().cloned().collect()
    }
}

/// Access by plural, which ignores preconditions and finalizers and assigns no UID.
impl FakeApi {
    /// An object. The namespace is empty for cluster-scoped kinds.
    pub fn object(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        self.state().store.get(plural, namespace, name)
    }

    /// Creates or replaces an object.
    pub fn put(&self, plural: &str, object: Value) {
        let (namespace, name) = key(&object);
        self.with(|state| {
            let exists = state.store.get(plural, &namespace, &name).is_some();
            state.store.record(plural, if exists { "MODIFIED" } else { "ADDED" }, object);
        });
    }

    /// Stores an object without a watch event.
    pub fn put_silently(&self, plural: &str, object: Value) {
        self.state().store.objects.entry(plural.to_owned()).or_default().insert(key(&object), object);
    }

    /// Atomically merges a patch into an object, conditions by type, and returns the result.
    pub fn edit(&self, plural: &str, namespace: &str, name: &str, patch: &Value) -> Option<Value> {
        self.with(|state| {
            let mut object = state.store.get(plural, namespace, name)?;
            strategic_merge(&mut object, patch);
            Some(state.store.record(plural, "MODIFIED", object))
        })
    }

    /// Removes an object if it exists.
    pub fn remove(&self, plural: &str, namespace: &str, name: &str) {
        self.with(|state| {
            if let Some(object) = state.store.get(plural, namespace, name) {
                state.store.record(plural, "DELETED", object);
            }
        });
    }

    /// The Events created since the last compaction, oldest first.
    pub fn events(&self) -> Vec<Value> {
        let store = &self.state().store;
        let added = store.log.get("events").into_iter().flatten().filter(|(_, kind, _)| *kind == "ADDED");
        added.filter_map(|(_, _, event)| store.objects["events"].get(&key(event)).cloned()).collect()
    }
}
