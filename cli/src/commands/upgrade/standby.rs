//! The temporary DaemonSet `weir-standby`, which runs the new image on every node before anything is replaced.
//!
//! So the nodes have the image, its OVN version is known, and the probes in custom VPCs are answered while the daemons restart.

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{
    Container, ExecAction, LocalObjectReference, Pod, PodSpec, Probe, ResourceRequirements, Volume,
    VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::ListParams;
use serde_json::Value;

use crate::cluster::Connection;
use crate::cluster::pull::STANDBY;
use crate::cluster::temporary::{Temporary, words};
use crate::cluster::workloads::{DAEMON, OVS};

const READY_FILE: &str = "/tmp/ready";
/// Without a request, it would answer too late on a busy node. A larger one could preempt other pods.
const CPU_REQUEST: &str = "10m";
const PREPARE_NODE: &str =
    "/kube-ovn/keep-shared-certificate.sh && ovn-controller --version > /dev/termination-log";

/// The image of the new release.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Image {
    pub(super) name: String,
    pub(super) pull_secrets: Vec<String>,
}

impl Image {
    /// That of the daemon in a release's manifests.
    pub(super) fn of(objects: &[Value]) -> Result<Self> {
        let daemon =
            objects.iter().find(|it| it["kind"] == "DaemonSet" && it["metadata"]["name"] == DAEMON.name);
        let daemon = daemon.with_context(|| {
            format!("the manifests have no DaemonSet {DAEMON}; use all of `weir manifests`")
        })?;
        let pod: PodSpec = serde_json::from_value(daemon["spec"]["template"]["spec"].clone())?;

        Ok(Self {
            name: pod
                .containers
                .into_iter()
                .next()
                .and_then(|it| it.image)
                .context("the daemon has no image")?,
            pull_secrets: pod.image_pull_secrets.into_iter().flatten().map(|secret| secret.name).collect(),
        })
    }
}

/// Creates the DaemonSet, and returns `true`, unless the cluster has no daemon to stand in for.
pub(super) async fn start(connection: &Connection<'_>, image: &Image) -> Result<bool> {
    let api = connection.api::<DaemonSet>();
    let (Some(daemon), Some(ovs)) = (api.get_opt(DAEMON.name).await?, api.get_opt(OVS.name).await?) else {
        return Ok(false);
    };

    let template = |set: &DaemonSet| set.spec.clone().and_then(|spec| spec.template.spec).unwrap_or_default();
    let shared_certificate = template(&ovs).volumes.into_iter().flatten().find(|volume| volume.name == "tls");
    let pod = pod(template(&daemon), image, shared_certificate);
    Temporary::new(STANDBY.name, pod).start(connection, &ovs).await.map(|()| true)
}

/// The running daemon's pod, so that it has the same settings, but with the new image and without its ports.
fn pod(mut daemon: PodSpec, image: &Image, shared_certificate: Option<Volume>) -> PodSpec {
    let running = daemon.containers.first().cloned().unwrap_or_default();
    let base = Container {
        image: Some(image.name.clone()),
        image_pull_policy: running.image_pull_policy,
        env: running.env,
        security_context: running.security_context,
        volume_mounts: running.volume_mounts,
        ..Container::default()
    };

    let mut prepare =
        Container { name: "prepare".into(), command: words(&["sh", "-c", PREPARE_NODE]), ..base.clone() };
    if let Some(volume) = shared_certificate {
        let mount = VolumeMount {
            name: volume.name.clone(),
            mount_path: "/var/run/tls".into(),
            ..VolumeMount::default()
        };
        prepare.volume_mounts.get_or_insert_default().push(mount);
        daemon.volumes.get_or_insert_default().push(volume);
    }

    let ready = ExecAction { command: words(&["test", "-e", READY_FILE]) };
    let standby = Container {
        name: "standby".into(),
        command: words(&["/kube-ovn/kube-ovn-daemon", "--stand-by", READY_FILE]),
        args: running.args,
        resources: Some(ResourceRequirements {
            requests: Some([("cpu".to_owned(), Quantity(CPU_REQUEST.into()))].into()),
            ..ResourceRequirements::default()
        }),
        startup_probe: Some(Probe {
            exec: Some(ready),
            period_seconds: Some(1),
            timeout_seconds: Some(10),
            failure_threshold: Some(600),
            ..Probe::default()
        }),
        ..base
    };

    let secrets = image.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
    PodSpec {
        init_containers: Some(vec![prepare]),
        containers: vec![standby],
        image_pull_secrets: Some(secrets.collect()),
        termination_grace_period_seconds: Some(3),
        ..daemon
    }
}

/// What `ovn-controller --version` has printed in one of the pods.
pub(super) async fn ovn_version(connection: &Connection<'_>, image: &Image) -> Result<Option<String>> {
    let pods = connection.api::<Pod>().list(&ListParams::default().labels(&format!("app={STANDBY}"))).await?;
    let printed = |pod: Pod| {
        pod.spec?.containers.first().filter(|container| container.image.as_ref() == Some(&image.name))?;
        pod.status?.init_container_statuses?.into_iter().next()?.state?.terminated?.message
    };
    Ok(pods.into_iter().find_map(printed))
}
