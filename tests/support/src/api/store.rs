//! The objects and their history.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::target::Target;

#[derive(Default)]
pub(super) struct Store {
    /// By plural, then (namespace, name).
    pub(super) objects: BTreeMap<String, BTreeMap<(String, String), Value>>,
    /// The changes of each plural in order: version, type, object.
    pub(super) log: BTreeMap<String, Vec<(u64, &'static str, Value)>>,
    pub(super) version: u64,
    /// Watches from before this version get 410.
    pub(super) compacted: u64,
}

/// An object's namespace and name.
pub(super) fn key(object: &Value) -> (String, String) {
    let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default().to_owned();
    (text("namespace"), text("name"))
}

/// RFC 7386; conditions are merged by type, as a strategic merge would.
pub(super) fn strategic_merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    let target = target.as_object_mut().unwrap();
    for (name, value) in patch {
        match value {
            Value::Null => {
                target.remove(name);
            }
            Value::Array(new) if name == "conditions" => {
                let mut all = target.get(name).and_then(Value::as_array).cloned().unwrap_or_default();
                all.retain(|old| !new.iter().any(|condition| condition["type"] == old["type"]));
                all.extend(new.iter().cloned());
                target.insert(name.clone(), Value::Array(all));
            }
            value => strategic_merge(target.entry(name.clone()).or_insert(Value::Null), value),
        }
    }
}

pub(super) fn status(code: u16, reason: &str, message: &str, field: Option<&str>) -> (u16, Value) {
    let causes: Vec<Value> = field.iter().map(|field| json!({ "field": field })).collect();
    let body = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason,
        "message": message, "details": {"causes": causes}});
    (code, body)
}

impl Store {
    pub(super) fn get(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        self.objects.get(plural)?.get(&(namespace.to_owned(), name.to_owned())).cloned()
    }

    pub(super) fn find(&self, target: &Target) -> Option<Value> {
        self.get(&target.plural, &target.namespace, &target.name)
    }

    pub(super) fn all(&self, plural: &str) -> Vec<&Value> {
        self.objects.get(plural).map(|all| all.values().collect()).unwrap_or_default()
    }

    pub(super) fn bump(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    pub(super) fn record(&mut self, plural: &str, kind: &'static str, mut object: Value) -> Value {
        let version = self.bump();
        object["metadata"]["resourceVersion"] = version.to_string().into();
        let key = key(&object);
        let all = self.objects.entry(plural.to_owned()).or_default();
        if kind == "DELETED" {
            all.remove(&key);
        } else {
            all.insert(key, object.clone());
        }
        self.log.entry(plural.to_owned()).or_default().push((version, kind, object.clone()));
        object
    }

    pub(super) fn create(&mut self, target: &Target, mut object: Value) -> (u16, Value) {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let key = (target.namespace.clone(), name.clone());
        if self.objects.get(&target.plural).is_some_and(|all| all.contains_key(&key)) {
            return status(409, "AlreadyExists", &format!("{name} already exists"), None);
        }
        if !target.namespace.is_empty() {
            object["metadata"]["namespace"] = target.namespace.clone().into();
        }
        if object["metadata"]["uid"].is_null() {
            object["metadata"]["uid"] = uuid::Uuid::new_v4().to_string().into();
        }
        (201, self.record(&target.plural, "ADDED", object))
    }

    pub(super) fn patch(
        &mut self,
        target: &Target,
        patch: &Value,
        merge: fn(&mut Value, &Value),
    ) -> (u16, Value) {
        let Some(old) = self.find(target) else {
            return status(404, "NotFound", "not found", None);
        };
        let differs = |field: &str| {
            let wanted = &patch["metadata"][field];
            !wanted.is_null() && *wanted != old["metadata"][field]
        };
        if differs("resourceVersion") {
            return status(409, "Conflict", "the object has been modified", None);
        }
        if differs("uid") {
            return status(422, "Invalid", "metadata.uid: field is immutable", Some("metadata.uid"));
        }
        let mut new = old.clone();
        merge(&mut new, patch);
        if new == old {
            return (200, old);
        }
        let deleting = !new["metadata"]["deletionTimestamp"].is_null();
        let finalizers = new["metadata"]["finalizers"].as_array().is_some_and(|list| !list.is_empty());
        let kind = if deleting && !finalizers { "DELETED" } else { "MODIFIED" };
        (200, self.record(&target.plural, kind, new))
    }

    pub(super) fn delete(&mut self, target: &Target, options: &Value) -> (u16, Value) {
        let Some(mut old) = self.find(target) else {
            return status(404, "NotFound", "not found", None);
        };
        let uid = &options["preconditions"]["uid"];
        if !uid.is_null() && *uid != old["metadata"]["uid"] {
            let message =
                format!("the UID in the precondition ({uid}) does not match the UID in record (another)");
            return status(409, "Conflict", &message, None);
        }
        let finalizers = old["metadata"]["finalizers"].as_array().is_some_and(|list| !list.is_empty());
        if finalizers {
            old["metadata"]["deletionTimestamp"] = jiff::Timestamp::now().to_string().into();
            return (200, self.record(&target.plural, "MODIFIED", old));
        }
        (200, self.record(&target.plural, "DELETED", old))
    }

    pub(super) fn list(&self, target: &Target, limit: usize, from: usize) -> Value {
        let all = self.all(&target.plural);
        let page: Vec<&Value> = all.iter().skip(from).take(limit).copied().collect();
        let next = from + page.len();
        let token = if next < all.len() { next.to_string() } else { String::new() };
        json!({"kind": "List", "metadata": {"resourceVersion": self.version.to_string(), "continue": token}, "items": page})
    }
}
