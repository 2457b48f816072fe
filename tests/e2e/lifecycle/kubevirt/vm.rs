//! A VirtualMachine and its migrations.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use lab::api;
use lab::checks::probe::{self, PodView};
use lab::progress::{Look, wait_for};
use lab::run::{capture, command};
use serde_json::{Value, json};

/// Retries a check for as long as an emulated guest may need.
pub(super) fn patiently<T>(what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for(what, Duration::from_secs(240), || check().map(Look::Ready))
}

pub(super) struct Vm<'a> {
    cluster: &'a Cluster,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Vm<'a> {
    pub(super) fn new(cluster: &'a Cluster, namespace: &'a str, name: &'a str) -> Self {
        Self { cluster, namespace, name }
    }

    pub(super) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.cluster.kubectl(&[&["-n", self.namespace], arguments].concat())
    }

    fn path(&self, plural: &str) -> String {
        format!("/apis/kubevirt.io/v1/namespaces/{}/{plural}", self.namespace)
    }

    pub(super) fn instance(&self) -> Result<Value> {
        api::get(&self.cluster.lab, &format!("{}/{}", self.path("virtualmachineinstances"), self.name))
    }

    /// The pod in which the guest runs.
    pub(super) fn pod(&self) -> Result<PodView> {
        let instance = self.instance()?;
        let selector = format!("kubevirt.io/created-by={}", api::text(&instance, "/metadata/uid"));
        let pods = api::list(&self.cluster.lab, &format!("/api/v1/pods?labelSelector={selector}"))?;
        let here = pods.iter().filter(|pod| pod["spec"]["nodeName"] == instance["status"]["nodeName"]);
        here.max_by_key(|pod| api::text(pod, "/metadata/creationTimestamp"))
            .map(probe::pod_view)
            .context("it has no pod")
    }

    pub(super) fn patch(&self, patch: &Value) -> Result<()> {
        self.kubectl(&["patch", "vm", self.name, "--type=json", "--patch", &patch.to_string()]).map(drop)
    }

    pub(super) fn start(&self) -> Result<()> {
        self.patch(&json!([{"op": "add", "path": "/spec/runStrategy", "value": "Always"}]))
    }

    pub(super) fn stop(&self) -> Result<()> {
        self.patch(&json!([{"op": "add", "path": "/spec/runStrategy", "value": "Halted"}]))?;
        self.kubectl(&["wait", "--for=delete", "--timeout=3m", "vmi", self.name]).map(drop)
    }

    /// Starts a migration, in place of any other of that name.
    pub(super) fn migrate(&self, name: &str) -> Result<()> {
        self.kubectl(&["delete", "vmim", name, "--ignore-not-found"])?;
        let migration = json!({
            "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration",
            "metadata": {"name": name, "namespace": self.namespace}, "spec": {"vmiName": self.name},
        });
        api::apply(&self.cluster.lab, &migration.to_string())
    }

    fn migrations(&self) -> Result<Vec<Value>> {
        api::list(&self.cluster.lab, &self.path("virtualmachineinstancemigrations"))
    }

    /// Waits for one of these phases. That of a deleted migration is `gone`.
    pub(super) fn wait_migration(&self, name: &str, phases: &[&str]) -> Result<()> {
        patiently(&format!("the migration to be {phases:?}"), || {
            let all = self.migrations()?;
            let phase = all
                .iter()
                .find(|it| it["metadata"]["name"] == name)
                .map_or("gone", |it| api::text(it, "/status/phase"));
            ensure!(phases.contains(&phase), "it is {phase}");
            Ok(())
        })
    }

    /// Waits until all migrations have ended.
    pub(super) fn wait_settled(&self) -> Result<()> {
        let all = self.migrations()?;
        all.iter()
            .try_for_each(|it| self.wait_migration(api::text(it, "/metadata/name"), &["Succeeded", "gone"]))
    }

    /// The seconds from libvirt's suspending the guest in one pod to its resuming it in the other.
    pub(super) fn pause(&self, source: &PodView, target: &PodView) -> Result<f64> {
        let time = |pod: &PodView, event: &str| {
            let log = self.kubectl(&["logs", &pod.name, "--container=compute"])?;
            let line = log.lines().rfind(|line| line.contains("DomainLifecycle") && line.contains(event));
            let entry: Value =
                serde_json::from_str(line.with_context(|| format!("{} logged no {event}", pod.name))?)?;
            let seconds =
                capture(&mut command("date", ["+%s.%N", "--date", api::text(&entry, "/timestamp")]))?;
            anyhow::Ok(seconds.trim().parse::<f64>()?)
        };
        Ok(time(target, "resumed")? - time(source, "suspended")?)
    }
}
