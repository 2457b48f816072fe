//! Writes the difference between a plan and the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::core::v1::{ObjectReference, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Api, Client};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, timeout};

use super::local::{Local, PEERS};
use super::model::{self, Key, MANAGER, Problem};
use super::objects::{self, Import, condition};
use super::plan::{Plan, Verdict};

const TIMEOUT: Duration = Duration::from_secs(10);
/// An object that the API server refuses must not slow down every pass.
const RETRY: Duration = Duration::from_secs(5);
const EVENTS_PER_PASS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Service,
    EndpointSlice,
    ServiceImport,
    ServiceExport,
}

type Id = (Kind, Key);

/// The last attempt to apply an object.
struct Applied {
    digest: [u8; 32],
    at: Instant,
    /// The resourceVersion that it led to, or the error.
    outcome: Result<Option<String>, String>,
}

pub(super) struct Writer {
    client: Client,
    recorder: Recorder,
    /// The object that warnings are events of.
    secret: ObjectReference,
    applied: BTreeMap<Id, Applied>,
    warned: BTreeSet<String>,
    has_failures: bool,
}

impl Writer {
    pub(super) fn new(client: Client, namespace: &str) -> Self {
        let secret = ObjectReference {
            api_version: Some("v1".into()),
            kind: Some("Secret".into()),
            namespace: Some(namespace.into()),
            name: Some(PEERS.into()),
            ..ObjectReference::default()
        };
        let recorder = Recorder::new(client.clone(), MANAGER.into());
        Self {
            client,
            recorder,
            secret,
            applied: BTreeMap::new(),
            warned: BTreeSet::new(),
            has_failures: false,
        }
    }

    pub(super) fn has_failures(&self) -> bool {
        self.has_failures
    }

    pub(super) async fn write(&mut self, mut plan: Plan, local: &Local) {
        let mut unwanted = generated(local);
        let mut before = std::mem::take(&mut self.applied);
        let mut failures = BTreeSet::new();

        for import in &plan.imports {
            for (id, body) in bodies(import, local) {
                let applied = self.ensure(&id, body, before.remove(&id), unwanted.remove(&id)).await;
                if let Err(error) = &applied.outcome {
                    let message = format!("failed to write {:?} {}: {error}", id.0, id.1);
                    if let Some(verdict) = plan.verdicts.get_mut(&import.key) {
                        verdict.not_imported = Some(Problem::new("Failed", &message));
                    }
                    failures.insert(message);
                }
                self.applied.insert(id, applied);
            }
        }

        for (kind, key) in unwanted.into_keys() {
            let error = self.delete(kind, &key).await.err();
            failures.extend(error.map(|error| format!("failed to delete {kind:?} {key}: {error}")));
        }
        for (key, verdict) in plan.verdicts {
            let error = self.report(&key, verdict, local).await.err();
            failures.extend(
                error.map(|error| format!("failed to write the status of ServiceExport {key}: {error}")),
            );
        }

        self.has_failures = !failures.is_empty();
        self.warn(&plan.warnings | &failures).await;
    }

    /// Logs the warnings that are new, and records them as events.
    pub(super) async fn warn(&mut self, warnings: BTreeSet<String>) {
        let before = std::mem::replace(&mut self.warned, warnings);
        for (number, message) in self.warned.difference(&before).enumerate() {
            tracing::warn!("{message}");
            if number >= EVENTS_PER_PASS {
                continue;
            }

            let event = Event {
                type_: EventType::Warning,
                reason: "ImportFailed".into(),
                note: Some(format!("{message:.500}")),
                // The recorder would count events with the same action as repetitions of the first.
                action: format!("Import-{}", hex::encode(&Sha256::digest(message)[..4])),
                secondary: None,
            };
            // The log has it in any case.
            let _ = timeout(TIMEOUT, self.recorder.publish(&event, &self.secret)).await;
        }
    }

    fn api(&self, kind: Kind, key: &Key) -> Api<DynamicObject> {
        let resource = match kind {
            Kind::Service => ApiResource::erase::<Service>(&()),
            Kind::EndpointSlice => ApiResource::erase::<EndpointSlice>(&()),
            Kind::ServiceImport => model::resource("ServiceImport"),
            Kind::ServiceExport => model::resource("ServiceExport"),
        };
        Api::namespaced_with(self.client.clone(), &key.namespace, &resource)
    }

    /// Applies an object if it should change, or if anybody else has changed it.
    async fn ensure(&self, id: &Id, body: Value, last: Option<Applied>, version: Option<String>) -> Applied {
        let digest: [u8; 32] = Sha256::digest(body.to_string()).into();
        let still_holds = |last: &Applied| match &last.outcome {
            Ok(written) => *written == version,
            Err(_) => last.at.elapsed() < RETRY,
        };
        if let Some(last) = last.filter(|last| last.digest == digest && still_holds(last)) {
            return last;
        }

        let outcome = self.apply(id, &body).await.map_err(|error| error.to_string());
        Applied { digest, at: Instant::now(), outcome }
    }

    async fn apply(&self, (kind, key): &Id, body: &Value) -> Result<Option<String>> {
        let api = self.api(*kind, key);
        let parameters = PatchParams::apply(MANAGER).force();
        let mut written = timeout(TIMEOUT, api.patch(&key.name, &parameters, &Patch::Apply(body))).await??;

        if let Some(status) = body.get("status").filter(|status| **status != written.data["status"]) {
            written = self.patch_status(*kind, key, status).await?;
        }
        Ok(written.metadata.resource_version)
    }

    async fn patch_status(&self, kind: Kind, key: &Key, status: &Value) -> Result<DynamicObject> {
        let patch = Patch::Merge(json!({ "status": status }));
        Ok(timeout(TIMEOUT, self.api(kind, key).patch_status(&key.name, &PatchParams::default(), &patch))
            .await??)
    }

    async fn delete(&self, kind: Kind, key: &Key) -> Result<()> {
        match timeout(TIMEOUT, self.api(kind, key).delete(&key.name, &DeleteParams::default())).await? {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            outcome => Ok(outcome.map(drop)?),
        }
    }

    /// Writes the conditions of a ServiceExport.
    async fn report(&self, key: &Key, verdict: Verdict, local: &Local) -> Result<()> {
        let Some(export) = local.source.exports.get(key) else { return Ok(()) };
        let Verdict { invalid, not_imported, conflict } = verdict;
        let unready =
            invalid.as_ref().map(|problem| Problem::new("Failed", &problem.message)).or(not_imported);

        let before = &export.conditions;
        let mut conditions = [
            condition(before, "Valid", invalid.is_none(), invalid.unwrap_or(Problem::new("Valid", ""))),
            condition(before, "Ready", unready.is_none(), unready.unwrap_or(Problem::new("Exported", ""))),
            condition(
                before,
                "Conflict",
                conflict.is_some(),
                conflict.unwrap_or(Problem::new("NoConflicts", "")),
            ),
        ];
        conditions.iter_mut().for_each(|condition| condition.observed_generation = export.generation);

        if *before != conditions {
            self.patch_status(Kind::ServiceExport, key, &json!({ "conditions": conditions })).await?;
        }
        Ok(())
    }
}

/// The generated objects that exist, each with its resourceVersion.
fn generated(local: &Local) -> BTreeMap<Id, String> {
    let mut all = BTreeMap::new();
    let mut add = |kind, key: &Key, version: &Option<String>| {
        all.extend(version.clone().map(|version| ((kind, key.clone()), version)));
    };

    local.source.services.objects().iter().for_each(|(key, it)| add(Kind::Service, key, &it.own_version));
    local.source.slices.objects().iter().for_each(|(key, it)| add(Kind::EndpointSlice, key, &it.own_version));
    local.imports.objects().iter().for_each(|(key, it)| add(Kind::ServiceImport, key, &it.own_version));
    all
}

fn bodies(import: &Import, local: &Local) -> Vec<(Id, Value)> {
    let service = objects::service_key(&import.key);
    // A Service cannot become headless, or cease to be. It is deleted, and the next pass creates it.
    let existing = local.source.services.get(&service);
    let must_go =
        existing.as_ref().is_some_and(|it| it.definition.is_headless != import.merged.definition.is_headless);
    let cluster_ips = existing.filter(|_| !must_go).map(|it| it.cluster_ips.clone()).unwrap_or_default();
    let conditions = local.imports.get(&import.key).map(|it| it.conditions.clone()).unwrap_or_default();

    // New endpoints go first, so that a change of clusters leaves no moment without any.
    let mut slices: Vec<_> = import.slices().collect();
    slices.sort_by_key(|slice| {
        !slice.endpoints.iter().flat_map(|it| &it.conditions).any(|it| it.ready == Some(true))
    });

    let mut all = Vec::new();
    all.extend((!must_go).then(|| ((Kind::Service, service), json!(import.service()))));
    all.extend(slices.iter().map(|slice| ((Kind::EndpointSlice, Key::of(&slice.metadata)), json!(slice))));
    all.push(((Kind::ServiceImport, import.key.clone()), json!(import.object(&cluster_ips, &conditions))));
    all
}
