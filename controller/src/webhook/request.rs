//! Turns an admission request into objects of the pipeline.

use controller_core::model::compiled::Kind;
use controller_core::model::decode::Decoder;
use controller_core::model::resource::Resource;
use controller_core::model::watched::Object;
use kube::ResourceExt;
use kube::core::DynamicObject;
use kube::core::admission::{AdmissionRequest, Operation};
use serde_json::{Value, json};

/// The old and the new object.
pub(super) type Subject = (Option<Object>, Option<Object>);

/// Where workloads have their pod template.
const TEMPLATES: [&str; 2] = ["/spec/template", "/spec/jobTemplate/spec/template"];

/// The field manager of `weir plan -f` for an object whose namespace does not exist yet, and which it therefore sends in another.
const PLAN_ELSEWHERE: &str = "weir-plan-elsewhere";

pub(super) struct Request(pub(super) AdmissionRequest<DynamicObject>);

impl Request {
    pub(super) fn new_pod(&self) -> Option<&Value> {
        let object = self.0.object.as_ref()?;
        (self.0.kind.kind == "Pod" && self.0.operation == Operation::Create).then_some(&object.data)
    }

    fn is_dry_run_by(&self, manager: &str) -> bool {
        self.0.dry_run && self.0.options.as_ref().is_some_and(|options| options.0["fieldManager"] == manager)
    }

    /// An object that a controller creates was reviewed as its template. A refusal would only make that back off.
    pub(super) fn may_be_refused(&self) -> bool {
        let mut owners = self.0.object.iter().flat_map(ResourceExt::owner_references);
        !matches!(&*self.0.kind.kind, "Pod" | "Job") || !owners.any(|owner| owner.controller == Some(true))
    }

    /// `None` if there is nothing to review, and an error if the controller could not read the new object.
    pub(super) fn subject(&self) -> Result<Option<Subject>, String> {
        let old = self.0.old_object.as_ref();
        let new = self.0.object.as_ref();
        let unchanged = old.zip(new).is_some_and(|(old, new)| {
            old.data["spec"] == new.data["spec"] && old.annotations() == new.annotations()
        });
        if unchanged || self.is_dry_run_by(PLAN_ELSEWHERE) {
            return Ok(None);
        }
        match (old.and_then(|it| self.decode(it)).transpose(), new.and_then(|it| self.decode(it)).transpose())
        {
            (Err(old), Err(new)) if old == new => Ok(None),
            (old, new) => Ok(Some((old.ok().flatten(), new?))),
        }
    }

    fn decode(&self, object: &DynamicObject) -> Option<Result<Object, String>> {
        let metadata = &object.metadata;
        let template = TEMPLATES.iter().find_map(|at| object.data.pointer(at));
        let (kind, name, mut object) = match template {
            Some(template) if self.0.kind.group != crds::GROUP => (Kind::Pod, None, template.clone()),
            _ => (Resource::find(&self.0.kind.kind)?.kind, metadata.name.as_deref(), json!(object)),
        };
        if !object["metadata"].is_object() {
            object["metadata"] = json!({});
        }
        // A mutating webhook comes before these are filled in.
        let own = &mut object["metadata"];
        own["namespace"] = json!(self.0.namespace);
        own["name"] = name.unwrap_or("new").into();
        own["uid"] = metadata.uid.as_deref().unwrap_or("new").into();
        if self.0.operation == Operation::Create {
            // Younger than any object of the same second.
            own["creationTimestamp"] = "9999-01-01T00:00:00Z".into();
        }
        Some(Decoder::new(kind).decode(&object.to_string()).map_err(|bad| bad.problem))
    }
}
