//! Executes the pipeline's [`KubeWrite`]s with bounded concurrency and returns one result for each. Writes
//! still queued when leadership ends are dropped.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;
use crate::telemetry::metrics::Metrics;
use controller_core::model::compiled::ObjectRef;
use controller_core::model::io::{KubeError, KubeWrite};
use controller_core::model::resource::Resource;

/// Maximum concurrent writes. More would only queue in the API server and delay other clients.
const IN_FLIGHT: usize = 64;

/// How long one write may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Executes each write in its own task.
#[derive(Clone)]
pub(crate) struct Writer {
    api: Api,
    guard: LeaderGuard,
    metrics: Arc<Metrics>,
    replies: mpsc::UnboundedSender<(u64, Result<(), KubeError>)>,
    permits: Arc<Semaphore>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Writer {
    /// Creates a writer that sends results to `replies`. The channel is unbounded because the core limits its
    /// outstanding writes.
    pub(crate) fn new(
        api: Api,
        guard: LeaderGuard,
        metrics: Arc<Metrics>,
        replies: mpsc::UnboundedSender<(u64, Result<(), KubeError>)>,
    ) -> Self {
        let permits = Arc::new(Semaphore::new(IN_FLIGHT));
        Self {
            api,
            guard,
            metrics,
            replies,
            permits,
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }
    }

    /// Starts a write. Its result carries `id`.
    pub(crate) fn submit(&self, id: u64, write: KubeWrite) {
        let this = self.clone();
        self.tasks.spawn(async move {
            let result = tokio::select! {
                biased;
                () = this.stop.cancelled() => Err(KubeError::Retry("shutting down".to_owned())),
                result = this.perform(&write) => result,
            };
            this.metrics.kube_write(&write, &result);
            let _ = this.replies.send((id, result));
        });
    }

    async fn perform(&self, write: &KubeWrite) -> Result<(), KubeError> {
        let _permit = self.permits.acquire().await.map_err(|error| KubeError::Retry(error.to_string()))?;
        self.api.back_off().await;
        // Check last: the process may have been paused while waiting.
        if !self.guard.valid() {
            return Err(KubeError::Retry("not the leader".to_owned()));
        }
        send(&self.api, write).await
    }

    /// Waits up to `grace` for pending writes, then drops the rest.
    pub(crate) async fn finish(&self, grace: Duration) {
        self.tasks.close();
        if tokio::time::timeout(grace, self.tasks.wait()).await.is_err() {
            self.abort();
        }
    }

    /// Drops all pending writes, and accepts new ones.
    pub(crate) fn clear(&mut self) {
        std::mem::take(&mut self.stop).cancel();
    }

    /// Drops all pending writes.
    pub(crate) fn abort(&self) {
        self.tasks.close();
        self.stop.cancel();
    }
}

/// Sends one write.
///
/// # Errors
/// Mapped by [`map_error`].
pub(crate) async fn send(api: &Api, write: &KubeWrite) -> Result<(), KubeError> {
    let result = match write {
        KubeWrite::Patch { object, uid, status, patch } => {
            let resource = Resource::of(object.kind);
            let subresource = if *status && resource.status_subresource { "/status" } else { "" };
            let path = |resource: Resource| resource.object(object) + subresource;
            let patch = guarded(patch, uid);
            match (api.merge_patch(&path(resource), &patch, TIMEOUT).await, resource.other_version()) {
                (Err(error), Some(other)) if error.is_not_found() => {
                    api.merge_patch(&path(other), &patch, TIMEOUT).await
                }
                (result, _) => result,
            }
        }
        KubeWrite::Create { object, body } => {
            let resource = Resource::of(object.kind);
            api.create(&resource.parent(&object.namespace), &complete(&resource, object, body), TIMEOUT).await
        }
        KubeWrite::Apply { object, uid, body } => {
            let resource = Resource::of(object.kind);
            let body = uid.as_ref().map_or_else(|| body.clone(), |uid| guarded(body, uid));
            api.apply(&resource.object(object), &complete(&resource, object, &body), TIMEOUT).await
        }
        KubeWrite::Delete { object, uid } => {
            let resource = Resource::of(object.kind);
            let options = json!({
                "apiVersion": "v1", "kind": "DeleteOptions",
                "preconditions": { "uid": &**uid },
                "propagationPolicy": "Background",
            });
            api.delete(&resource.object(object), &options, TIMEOUT).await
        }
    };
    result.map(drop).map_err(|error| map_error(write, error))
}

/// Adds the UID to a patch as a precondition.
fn guarded(patch: &Value, uid: &str) -> Value {
    let mut patch = patch.clone();
    if let Value::Object(fields) = &mut patch {
        let metadata = fields.entry("metadata").or_insert_with(|| json!({}));
        if let Value::Object(metadata) = metadata {
            metadata.insert("uid".to_owned(), uid.into());
        }
    }
    patch
}

/// Fills in the apiVersion, kind, name and namespace of an object to create.
fn complete(resource: &Resource, object: &ObjectRef, body: &Value) -> Value {
    let mut body = body.clone();
    if let Value::Object(fields) = &mut body {
        fields.entry("apiVersion").or_insert_with(|| resource.api_version.into());
        fields.entry("kind").or_insert_with(|| resource.name.into());
        let metadata = fields.entry("metadata").or_insert_with(|| json!({}));
        if let Value::Object(metadata) = metadata {
            metadata.entry("name").or_insert_with(|| (&*object.name).into());
            if resource.namespaced {
                metadata.entry("namespace").or_insert_with(|| (&*object.namespace).into());
            }
        }
    }
    body
}

/// Classifies a failed write.
///
/// A UID mismatch is *Invalid* for a patch, since the field is immutable, and a *Conflict* for a delete. Both
/// mean that the original object is gone.
pub(crate) fn map_error(write: &KubeWrite, error: ApiError) -> KubeError {
    let ApiError::Status { code, reason, message, fields } = &error else {
        return KubeError::Retry(error.to_string());
    };
    // The message for a failed precondition varies, but always contains that word.
    let about_uid = || {
        fields.iter().any(|field| field == "metadata.uid") || message.to_lowercase().contains("precondition")
    };
    match (code, write) {
        (404, _) => KubeError::Gone,
        (409, KubeWrite::Create { .. }) if reason == "AlreadyExists" => KubeError::Exists,
        (409, _) if about_uid() => KubeError::Gone,
        (422, KubeWrite::Patch { .. }) if about_uid() => KubeError::Gone,
        (403, _) => KubeError::Retry(format!(
            "{error}; grant this permission to the controller's ClusterRole (see deploy/)"
        )),
        (400 | 405 | 413 | 415 | 422, _) => KubeError::Invalid(error.to_string()),
        _ => KubeError::Retry(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller_core::model::compiled::Kind;
    use rstest::rstest;

    fn pod() -> ObjectRef {
        ObjectRef::namespaced(Kind::Pod, "a", "b")
    }

    fn patch() -> KubeWrite {
        KubeWrite::Patch {
            object: pod(),
            uid: "u1".into(),
            status: false,
            patch: json!({"metadata": {"labels": {}}}),
        }
    }

    fn create() -> KubeWrite {
        KubeWrite::Create { object: ObjectRef::cluster(Kind::Ip, "b.a"), body: json!({"spec": {}}) }
    }

    fn delete() -> KubeWrite {
        KubeWrite::Delete { object: pod(), uid: "u1".into() }
    }

    fn status(code: u16, reason: &str, message: &str, field: Option<&str>) -> ApiError {
        let fields = field.map(str::to_owned).into_iter().collect();
        ApiError::Status { code, reason: reason.into(), message: message.into(), fields }
    }

    #[rstest]
    #[case(patch(), status(404, "NotFound", "", None), "Gone")]
    #[case(patch(), status(422, "Invalid", "metadata.uid: field is immutable", Some("metadata.uid")), "Gone")]
    #[case(patch(), status(422, "Invalid", "spec.x: bad", Some("spec.x")), "Invalid")]
    #[case(patch(), status(409, "Conflict", "the object has been modified", None), "Retry")]
    #[case(
        patch(),
        status(
            409,
            "Conflict",
            "Precondition failed: UID in precondition: u1, UID in object meta: u2",
            None
        ),
        "Gone"
    )]
    #[case(
        delete(),
        status(
            409,
            "Conflict",
            "Precondition failed: UID in precondition: u1, UID in object meta: u2",
            None
        ),
        "Gone"
    )]
    #[case(
        delete(),
        status(
            409,
            "Conflict",
            "Operation cannot be fulfilled on Pod \"b\": the UID in the precondition (u1) does not match the UID in record (u2). The object might have been deleted and then recreated",
            None
        ),
        "Gone"
    )]
    #[case(delete(), status(409, "Conflict", "the object has been modified", None), "Retry")]
    #[case(delete(), status(404, "NotFound", "", None), "Gone")]
    #[case(create(), status(409, "AlreadyExists", "", None), "Exists")]
    #[case(create(), status(422, "Invalid", "metadata.uid", None), "Invalid")]
    #[case(create(), status(400, "BadRequest", "", None), "Invalid")]
    #[case(create(), status(403, "Forbidden", "", None), "Retry")]
    #[case(create(), status(429, "TooManyRequests", "", None), "Retry")]
    #[case(create(), status(500, "InternalError", "", None), "Retry")]
    #[case(create(), ApiError::Timeout(TIMEOUT), "Retry")]
    #[case(create(), ApiError::Transport("reset".into()), "Retry")]
    fn errors(#[case] write: KubeWrite, #[case] error: ApiError, #[case] expected: &str) {
        let mapped = map_error(&write, error);
        assert!(format!("{mapped:?}").starts_with(expected), "{mapped:?}");
    }

    #[test]
    fn patches_carry_the_uid_and_nothing_else_new() {
        let patched = guarded(&json!({"metadata": {"annotations": {"a": null}}, "spec": {"x": 1}}), "u1");
        assert_eq!(patched, json!({"metadata": {"uid": "u1", "annotations": {"a": null}}, "spec": {"x": 1}}));
        assert_eq!(guarded(&json!({"status": {}}), "u1"), json!({"status": {}, "metadata": {"uid": "u1"}}));
    }

    #[test]
    fn created_objects_are_complete() {
        let resource = Resource::of(Kind::Ip);
        let body =
            complete(&resource, &ObjectRef::cluster(Kind::Ip, "b.a"), &json!({"spec": {"ipAddress": "x"}}));
        assert_eq!(
            body,
            json!({"apiVersion": "kubeovn.io/v1", "kind": "IP", "metadata": {"name": "b.a"}, "spec": {"ipAddress": "x"}})
        );
    }
}
