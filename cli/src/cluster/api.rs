//! The requests of `migrate` and `migrate-cni`, which write objects with kubectl and wait for their effects.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::wait::{Progress, Wait};
use super::{Cluster, Container};
use crate::util::object::{is_workload, items, kind, list, name};

pub(crate) struct Api<'a> {
    pub(crate) cluster: &'a Cluster,
    /// The limit of each wait.
    pub(crate) timeout: Duration,
}

impl Api<'_> {
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        self.cluster.pipe(arguments, &[])
    }

    /// Whether the cluster has ValidatingAdmissionPolicies, which Kubernetes 1.29 lacks.
    pub(crate) fn serves_admission_policies(&self) -> Result<bool> {
        let group = self.run(&["get", "--raw=/apis/admissionregistration.k8s.io/v1"])?;
        let group: Value = serde_json::from_slice(&group).context("kubectl get printed invalid JSON")?;
        Ok(items(&group["resources"]).iter().any(|resource| kind(resource) == "ValidatingAdmissionPolicy"))
    }

    /// The current version of an object.
    pub(crate) fn live(&self, object: &Value) -> Result<Option<Value>> {
        Ok(self.cluster.export(&[kind(object), name(object)])?.pop())
    }

    /// The pods with that `app` label, except those that were evicted.
    pub(crate) fn pods(&self, app: &str) -> Result<Vec<Value>> {
        self.cluster.export(&[
            "pods",
            &format!("--selector=app={app}"),
            "--field-selector=status.phase!=Failed",
        ])
    }

    pub(crate) fn exec(&self, pod: &str, container: &'static str, program: &[&str]) -> Result<Vec<u8>> {
        let container = Container { pod: pod.to_owned(), container };
        self.cluster.run_in(&container, program, &[]).with_context(|| format!("in pod {pod}"))
    }

    /// Passes objects of one namespace to a command.
    fn write(&self, arguments: &[&str], objects: &[Value]) -> Result<()> {
        if objects.is_empty() {
            return Ok(());
        }
        let mut arguments = [arguments, &["--filename=-"]].concat();
        if let Some(namespace) = objects.iter().find_map(|object| object["metadata"]["namespace"].as_str()) {
            arguments.extend(["--namespace", namespace]);
        }
        self.cluster.pipe(&arguments, list(objects).to_string().as_bytes()).map(drop)
    }

    /// Applies as Helm's field manager. A later `helm upgrade` then meets no conflicts, and applying an
    /// object's earlier version removes the fields that were added since.
    pub(crate) fn apply(&self, objects: &[Value]) -> Result<()> {
        self.write(&APPLY, objects)
    }

    pub(crate) fn delete(&self, objects: &[Value]) -> Result<()> {
        self.write(&["delete", "--ignore-not-found", "--wait=false"], objects)
    }

    /// Deletes a workload, but not its pods.
    pub(crate) fn orphan(&self, workload: &Value) -> Result<()> {
        self.delete_and_wait(&["--cascade=orphan", kind(workload), name(workload)])
    }

    pub(crate) fn delete_and_wait(&self, arguments: &[&str]) -> Result<()> {
        let timeout = format!("--timeout={}s", self.timeout.as_secs());
        self.run(&[&["delete", "--ignore-not-found", &timeout], arguments].concat()).map(drop)
    }

    /// Has the API server check the deletion of `deleted` and the writes of `applied`, without storing them.
    pub(crate) fn dry_run(&self, deleted: &[Value], applied: &[Value]) -> Result<()> {
        self.write(&["delete", "--ignore-not-found", "--dry-run=server"], deleted)?;
        let mut applied = applied.to_vec();
        // Under their own names, these would be checked as updates of the objects that they replace.
        for object in applied.iter_mut().filter(|object| is_recreated(object)) {
            object["metadata"]["name"] = format!("{}-dry-run", name(object)).into();
        }
        self.write(&[&APPLY[..], &["--dry-run=server"]].concat(), &applied)
    }

    /// Polls until done. Errors are retried too, since the API server may be briefly unreachable.
    pub(crate) fn wait<T>(&self, what: &str, check: impl FnMut() -> Result<Progress<T>>) -> Result<T> {
        let missing = match Wait::new(self.timeout).poll(check, |it| matches!(it, Ok(Progress::Done(_)))) {
            Ok(Progress::Done(found)) => return Ok(found),
            Ok(Progress::Pending { reason, .. }) => reason,
            Err(error) => format!("{error:#}"),
        };
        bail!("timed out after {} s waiting for {what}: {missing}", self.timeout.as_secs())
    }
}

const APPLY: [&str; 4] = ["apply", "--server-side", "--force-conflicts", "--field-manager=helm"];

/// Whether an object is deleted and created again rather than updated: selectors and `roleRef`s are
/// immutable, and an update would merge the two pod templates.
pub(crate) fn is_recreated(object: &Value) -> bool {
    is_workload(object) || kind(object).ends_with("RoleBinding")
}
