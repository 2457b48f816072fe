//! Moves the gateways to the new image, one at a time. The controller has marked their workloads and holds their pods.
//!
//! A gateway's addresses, rules and connections belong to its pod's network namespace. So the only pod of a StatefulSet
//! gets the image in place, and keeps forwarding while its container restarts. A Deployment rolls its pods.

use std::fmt;

use anyhow::{Context, Result};
use crds::keys::AWAITS_UPGRADE;
use k8s_openapi::api::apps::v1::{ControllerRevision, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::cluster::wait::{self, Progress};
use crate::cluster::{Connection, PodExt, unless_gone};

const REVISION_LABEL: &str = "controller-revision-hash";
const CONTAINER_LISTS: [&str; 2] = ["initContainers", "containers"];

/// The workload of a gateway.
pub(super) struct Gateway {
    resource: ApiResource,
    namespace: String,
    name: String,
}

impl fmt::Display for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.resource.kind, self.namespace, self.name)
    }
}

/// The gateways that wait for their turn.
pub(super) async fn held(connection: &Connection<'_>) -> Result<Vec<Gateway>> {
    let mut gateways = Vec::new();
    for resource in [ApiResource::erase::<StatefulSet>(&()), ApiResource::erase::<Deployment>(&())] {
        let workloads = connection.dynamic(&resource, None).list_metadata(&ListParams::default()).await;
        let workloads = workloads.with_context(|| format!("failed to list {}", resource.plural))?;

        gateways.extend(workloads.iter().filter(|it| it.annotations().contains_key(AWAITS_UPGRADE)).map(
            |it| Gateway {
                resource: resource.clone(),
                namespace: it.namespace().unwrap_or_default(),
                name: it.name_any(),
            },
        ));
    }
    Ok(gateways)
}

impl Gateway {
    pub(super) async fn update(&self, connection: &Connection<'_>, timeout: u32) -> Result<()> {
        if self.resource.kind == "StatefulSet" {
            self.restart_in_place(connection, timeout).await?;
        }

        let api = connection.dynamic(&self.resource, Some(&self.namespace));
        let release = Patch::Merge(json!({"metadata": {"annotations": {AWAITS_UPGRADE: null}}}));
        unless_gone(api.patch_metadata(&self.name, &PatchParams::default(), &release).await)?;

        let check = async || {
            Ok(api.get_opt(&self.name).await?.map_or(Progress::Done(()), |it| rolled_out(&json!(it))))
        };
        wait::until(&self.name, timeout, check).await
    }

    /// Does nothing unless the pod differs from the new template only in its images.
    async fn restart_in_place(&self, connection: &Connection<'_>, timeout: u32) -> Result<()> {
        let (sets, revisions, pods): (Api<StatefulSet>, Api<ControllerRevision>, Api<Pod>) = (
            connection.api_in(&self.namespace),
            connection.api_in(&self.namespace),
            connection.api_in(&self.namespace),
        );
        let pod_name = format!("{}-0", self.name);
        let (Some(set), Some(before)) = (sets.get_opt(&self.name).await?, pods.get_opt(&pod_name).await?)
        else {
            return Ok(());
        };

        let wanted = set.status.and_then(|status| status.update_revision);
        let Some((old, new)) =
            before.labels().get(REVISION_LABEL).zip(wanted).filter(|(old, new)| *old != new)
        else {
            return Ok(());
        };
        let template = async |revision: &str| {
            anyhow::Ok(json!(revisions.get(revision).await?.data)["spec"]["template"].take())
        };
        let Some(images) = changed_images(template(old).await?, &template(&new).await?) else {
            return Ok(());
        };

        // The StatefulSet replaces no pod that has the label of its latest revision.
        let patch =
            json!({"metadata": {"uid": before.uid(), "labels": {REVISION_LABEL: new}}, "spec": images});
        pods.patch(&pod_name, &PatchParams::default(), &Patch::Strategic(patch)).await?;

        let former = container_ids(&before);
        let check = async || {
            let Some(pod) = pods.get_opt(&pod_name).await? else { return Ok(Progress::Done(())) };
            let has_restarted = container_ids(&pod).iter().all(|id| !former.contains(id));
            Ok(
                match pod.unready().or_else(|| (!has_restarted).then(|| "still on the old image".to_owned()))
                {
                    Some(problem) => Progress::pending(format!("pod {pod_name} is {problem}")),
                    None => Progress::Done(()),
                },
            )
        };
        wait::until(&self.name, timeout, check).await
    }
}

fn container_ids(pod: &Pod) -> Vec<String> {
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    statuses.filter_map(|status| status.container_id.clone()).collect()
}

/// The patch of a pod's spec that gives it the images of the `new` template, if nothing else has changed.
fn changed_images(mut old: Value, new: &Value) -> Option<Value> {
    let mut patch = json!({});
    for list in CONTAINER_LISTS {
        let containers = old["spec"][list].as_array_mut()?.iter_mut().zip(new["spec"][list].as_array()?);
        let images = containers.map(|(container, wanted)| {
            container["image"] = wanted["image"].clone();
            json!({"name": wanted["name"], "image": wanted["image"]})
        });
        patch[list] = images.collect();
    }
    (old == *new).then_some(patch)
}

/// Whether a Deployment or a StatefulSet is no longer held, and has only updated and ready pods.
fn rolled_out(workload: &Value) -> Progress<()> {
    let number = |pointer: &str| workload.pointer(pointer).and_then(Value::as_u64).unwrap_or_default();
    if workload["spec"]["paused"] == true || number("/spec/updateStrategy/rollingUpdate/partition") > 0 {
        return Progress::pending("kube-ovn-controller has not released it yet".to_owned());
    }

    let wanted = number("/spec/replicas");
    let [all, updated, ready] =
        ["/status/replicas", "/status/updatedReplicas", "/status/readyReplicas"].map(number);
    match number("/status/observedGeneration") >= number("/metadata/generation")
        && [all, updated, ready] == [wanted; 3]
    {
        true => Progress::Done(()),
        false => {
            Progress::pending(format!("{updated} of {wanted} pods are up to date, and {ready} are ready"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(image: &str, command: &str) -> Value {
        let container = |name| json!([{"name": name, "image": image, "command": [command]}]);
        json!({"spec": {"initContainers": container("init"), "containers": container("main")}})
    }

    #[test]
    fn only_a_change_of_images_is_made_in_place() {
        let patch = json!({
            "initContainers": [{"name": "init", "image": "new"}], "containers": [{"name": "main", "image": "new"}],
        });
        assert_eq!(changed_images(template("old", "run"), &template("new", "run")), Some(patch));
        assert_eq!(changed_images(template("old", "run"), &template("new", "other")), None);
    }

    #[test]
    fn a_held_workload_is_not_rolled_out() {
        let workload = |spec: Value, updated: u32| {
            rolled_out(
                &json!({"spec": spec, "status": {"replicas": 1, "updatedReplicas": updated, "readyReplicas": 1}}),
            )
        };
        let partition = json!({"replicas": 1, "updateStrategy": {"rollingUpdate": {"partition": 1}}});

        assert_eq!(workload(json!({"replicas": 1}), 1), Progress::Done(()));
        assert_ne!(workload(json!({"replicas": 1}), 0), Progress::Done(()));
        assert_ne!(workload(json!({"replicas": 1, "paused": true}), 1), Progress::Done(()));
        assert_ne!(workload(partition, 1), Progress::Done(()));
    }
}
