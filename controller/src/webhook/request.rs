//! Turns an admission request into objects of the pipeline.

use controller_core::model::decode::Decoder;
use controller_core::model::facts::Kind;
use controller_core::model::objects::Object;
use controller_core::model::resource::Resource;
use serde_json::{Value, json};

/// The old and the new object.
pub(super) type Subject = (Option<Object>, Option<Object>);

/// Where workloads have their pod template.
const TEMPLATES: [&str; 2] = ["/spec/template", "/spec/jobTemplate/spec/template"];

pub(super) struct Request<'a> {
    json: &'a Value,
    kind: &'a str,
}

impl<'a> Request<'a> {
    pub(super) fn new(json: &'a Value) -> Self {
        Self { json, kind: json["kind"]["kind"].as_str().unwrap_or_default() }
    }

    pub(super) fn new_pod(&self) -> Option<&'a Value> {
        (self.kind == "Pod" && self.json["operation"] == "CREATE").then(|| &self.json["object"])
    }

    /// An object that a controller creates was reviewed as its template. A refusal would only make that back off.
    pub(super) fn may_be_refused(&self) -> bool {
        let owners = self.json["object"]["metadata"]["ownerReferences"].as_array();
        !matches!(self.kind, "Pod" | "Job")
            || !owners.into_iter().flatten().any(|owner| owner["controller"] == true)
    }

    /// `None` if there is nothing to review, and an error if the controller could not read the new object.
    pub(super) fn subject(&self) -> Result<Option<Subject>, String> {
        let [old, new] =
            ["oldObject", "object"].map(|field| Some(&self.json[field]).filter(|it| it.is_object()));
        let same = |(old, new): (&Value, &Value)| {
            old["spec"] == new["spec"] && old["metadata"]["annotations"] == new["metadata"]["annotations"]
        };
        if old.zip(new).is_some_and(same) {
            return Ok(None);
        }
        match (old.and_then(|it| self.decode(it)).transpose(), new.and_then(|it| self.decode(it)).transpose())
        {
            (Err(old), Err(new)) if old == new => Ok(None),
            (old, new) => Ok(Some((old.ok().flatten(), new?))),
        }
    }

    fn decode(&self, object: &Value) -> Option<Result<Object, String>> {
        let (metadata, template) = (&object["metadata"], TEMPLATES.iter().find_map(|at| object.pointer(at)));
        let (kind, mut object) = match template.filter(|_| self.json["kind"]["group"] != crds::GROUP) {
            Some(template) => (Kind::Pod, template.clone()),
            None => (Resource::find(self.kind)?.kind, object.clone()),
        };
        if !object["metadata"].is_object() {
            object["metadata"] = json!({});
        }
        // A mutating webhook comes before these are filled in.
        let own = &mut object["metadata"];
        own["namespace"] = self.json["namespace"].clone();
        own["name"] = metadata["name"].as_str().filter(|_| template.is_none()).unwrap_or("new").into();
        own["uid"] = metadata["uid"].as_str().unwrap_or("new").into();
        if self.json["operation"] == "CREATE" {
            // Younger than any object of the same second.
            own["creationTimestamp"] = "9999-01-01T00:00:00Z".into();
        }
        Some(Decoder::new(kind).object(&object.to_string()).map_err(|bad| bad.problem))
    }
}
