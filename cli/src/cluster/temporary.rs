//! Builds the pods and DaemonSets that commands run for a while, and starts and removes such DaemonSets.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetSpec, DaemonSetUpdateStrategy, RollingUpdateDaemonSet};
use k8s_openapi::api::core::v1::{
    Container, EnvVar, EnvVarSource, ObjectFieldSelector, Pod, PodSpec, PodTemplateSpec, SecurityContext,
    Toleration, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource;
use kube::api::{DeleteParams, Patch, PatchParams};

use super::workloads::Name;
use super::{Connection, unless_gone};

/// A temporary workload, which becomes one pod on each chosen node or a DaemonSet.
pub(crate) struct Temporary {
    name: String,
    /// The labels of its pods.
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) spec: PodSpec,
}

impl Temporary {
    /// Its pods have the label `app=NAME`.
    pub(crate) fn new(name: &str, spec: PodSpec) -> Self {
        Self { name: name.to_owned(), labels: [("app".to_owned(), name.to_owned())].into(), spec }
    }

    /// Does nothing, with the image and on the nodes of the pod `model`.
    pub(crate) fn idle(name: &str, model: &PodSpec) -> Self {
        let spec = PodSpec {
            host_network: Some(true),
            automount_service_account_token: Some(false),
            termination_grace_period_seconds: Some(1),
            containers: vec![sleeper(name, model)],
            node_selector: model.node_selector.clone(),
            tolerations: model.tolerations.clone(),
            image_pull_secrets: model.image_pull_secrets.clone(),
            priority_class_name: model.priority_class_name.clone(),
            ..PodSpec::default()
        };
        Self::new(name, spec)
    }

    /// Replaces the labels.
    pub(crate) fn labelled(self, labels: &[(&str, &str)]) -> Self {
        Self { labels: labels.iter().map(|&(key, value)| (key.into(), value.into())).collect(), ..self }
    }

    /// Adds an idle container with the image of the pod `model`.
    pub(crate) fn pull_also(&mut self, model: &PodSpec) {
        self.spec.containers.push(sleeper("second-image", model));
    }

    /// The first container, which the methods below change too.
    pub(crate) fn main(&mut self) -> &mut Container {
        &mut self.spec.containers[0]
    }

    pub(crate) fn make_privileged(&mut self) {
        self.main().security_context = Some(SecurityContext {
            privileged: Some(true),
            run_as_user: Some(0),
            ..SecurityContext::default()
        });
    }

    /// Runs a shell script.
    pub(crate) fn run(&mut self, script: &str, arguments: &[&str]) {
        // The kubelet would expand `$(NAME)` and `$$`.
        self.main().command = words(&[&["sh", "-c", &script.replace('$', "$$")], arguments].concat());
    }

    pub(crate) fn set_env(&mut self, name: &str, value: &str) {
        let variable = EnvVar { name: name.into(), value: Some(value.into()), value_from: None };
        self.main().env.get_or_insert_default().push(variable);
    }

    /// Sets a variable to a field of the pod, such as `status.hostIP`.
    pub(crate) fn set_env_from(&mut self, name: &str, field: &str) {
        let field_ref = Some(ObjectFieldSelector { field_path: field.into(), api_version: None });
        let value_from = Some(EnvVarSource { field_ref, ..EnvVarSource::default() });
        self.main().env.get_or_insert_default().push(EnvVar { name: name.into(), value: None, value_from });
    }

    pub(crate) fn mount(&mut self, volume: Volume, path: &str) {
        let mount =
            VolumeMount { name: volume.name.clone(), mount_path: path.into(), ..VolumeMount::default() };
        self.main().volume_mounts.get_or_insert_default().push(mount);
        self.spec.volumes.get_or_insert_default().push(volume);
    }

    /// A pod with a generated name, which runs on the node whatever its taints.
    pub(crate) fn pod_on(&self, node: &str) -> Pod {
        let metadata = ObjectMeta {
            generate_name: Some(format!("{}-", self.name)),
            labels: Some(self.labels.clone()),
            ..ObjectMeta::default()
        };
        let spec = PodSpec {
            node_name: Some(node.to_owned()),
            tolerations: Some(vec![toleration(None)]),
            automount_service_account_token: Some(false),
            ..self.spec.clone()
        };
        Pod { metadata, spec: Some(spec), status: None }
    }

    pub(crate) fn daemon_set(self) -> DaemonSet {
        let labels = Some(self.labels);
        let spec = DaemonSetSpec {
            selector: LabelSelector { match_labels: labels.clone(), match_expressions: None },
            template: PodTemplateSpec {
                metadata: Some(ObjectMeta { labels, ..ObjectMeta::default() }),
                spec: Some(self.spec),
            },
            ..DaemonSetSpec::default()
        };
        let metadata = ObjectMeta { name: Some(self.name), ..ObjectMeta::default() };
        DaemonSet { metadata, spec: Some(spec), status: None }
    }

    /// Creates or updates the DaemonSet, which Kubernetes deletes with `owner` at the latest.
    pub(crate) async fn start(self, connection: &Connection<'_>, owner: &DaemonSet) -> Result<()> {
        let name = self.name.clone();
        let mut set = self.daemon_set();
        set.metadata.owner_references = Some(owner.owner_ref(&()).into_iter().collect());
        let all_at_once = RollingUpdateDaemonSet {
            max_unavailable: Some(IntOrString::String("100%".into())),
            max_surge: None,
        };
        set.spec.get_or_insert_default().update_strategy =
            Some(DaemonSetUpdateStrategy { rolling_update: Some(all_at_once), type_: None });

        let api = connection.api::<DaemonSet>();
        let applied = api.patch(&name, &PatchParams::apply("weir").force(), &Patch::Apply(set)).await;
        applied.map(drop).with_context(|| format!("failed to create {name}"))
    }
}

/// Deletes a DaemonSet that [`Temporary::start`] may have created.
pub(crate) async fn stop(connection: &Connection<'_>, name: Name) -> Result<()> {
    let api = connection.api::<DaemonSet>();
    if api.get_metadata_opt(name.name).await?.is_some() {
        unless_gone(api.delete(name.name, &DeleteParams::background()).await)?;
    }
    Ok(())
}

/// Tolerates the taints with this key, or all.
pub(crate) fn toleration(key: Option<&str>) -> Toleration {
    Toleration { key: key.map(String::from), operator: Some("Exists".into()), ..Toleration::default() }
}

/// A container's command or arguments.
pub(crate) fn words(words: &[&str]) -> Option<Vec<String>> {
    Some(words.iter().map(ToString::to_string).collect())
}

fn sleeper(name: &str, model: &PodSpec) -> Container {
    let model = model.containers.first();
    Container {
        name: name.to_owned(),
        image: model.and_then(|container| container.image.clone()),
        image_pull_policy: model.and_then(|container| container.image_pull_policy.clone()),
        command: words(&["sleep", "infinity"]),
        security_context: Some(SecurityContext { run_as_user: Some(65534), ..SecurityContext::default() }),
        ..Container::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::util::json::decode;

    fn idle() -> Temporary {
        let model = json!({
            "containers": [{"name": "ovs", "image": "weir", "imagePullPolicy": "Never", "args": ["--flag"]}],
            "serviceAccountName": "ovs",
            "nodeSelector": {"os": "linux"},
            "tolerations": [{"key": "taint", "operator": "Exists"}],
            "imagePullSecrets": [{"name": "registry"}],
            "priorityClassName": "high",
        });
        Temporary::idle("idle", &decode(&model))
    }

    #[test]
    fn an_idle_daemon_set_has_only_the_image_and_the_placement_of_its_model() {
        let spec = json!({
            "hostNetwork": true,
            "automountServiceAccountToken": false,
            "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "idle",
                "image": "weir",
                "imagePullPolicy": "Never",
                "command": ["sleep", "infinity"],
                "securityContext": {"runAsUser": 65534},
            }],
            "nodeSelector": {"os": "linux"},
            "tolerations": [{"key": "taint", "operator": "Exists"}],
            "imagePullSecrets": [{"name": "registry"}],
            "priorityClassName": "high",
        });
        let labels = json!({"app": "idle"});
        let expected = json!({
            "apiVersion": "apps/v1",
            "kind": "DaemonSet",
            "metadata": {"name": "idle"},
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}},
        });
        assert_eq!(json!(idle().daemon_set()), expected);
    }

    #[test]
    fn a_pod_runs_its_script_unexpanded_on_any_node() {
        let mut temporary = idle().labelled(&[("role", "check")]);
        temporary.run("echo $$ $(date)", &["name"]);

        let pod = json!(temporary.pod_on("n1"));
        assert_eq!(pod["metadata"], json!({"generateName": "idle-", "labels": {"role": "check"}}));
        assert_eq!(pod["spec"]["nodeName"], "n1");
        assert_eq!(pod["spec"]["tolerations"], json!([{"operator": "Exists"}]));
        assert_eq!(
            pod["spec"]["containers"][0]["command"],
            json!(["sh", "-c", "echo $$$$ $$(date)", "name"])
        );
    }
}
