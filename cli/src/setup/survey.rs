//! Looks at each node with a temporary pod, which also pulls Weir's image.
//!
//! A pod answers in its termination message. Its log might be out of reach until the cluster has a network.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{
    Container, ContainerState, EmptyDirVolumeSource, LocalObjectReference, Namespace, Node, Pod, PodSpec,
    Volume,
};
use serde_json::{Value, json};

use super::found::Found;
use crate::cluster::temporary::Temporary;
use crate::cluster::wait::{Progress, Wait};
use crate::cluster::{Cluster, MetaExt, PodExt};
use crate::util::json::{field, items};
use crate::util::object::list;
use crate::util::output::first_few;

const NAME: &str = "weir-check";
const SELECTOR: &str = "--selector=app=weir-check";
const SCRIPT: &str = include_str!("survey.sh");
const MISSING_ACCOUNT: &str = r#"serviceaccount "default" not found"#;

/// What `survey.sh` has printed on one node.
#[derive(Debug, Default)]
pub(crate) struct Survey(pub(crate) String);

impl Survey {
    pub(crate) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix(' '))
    }

    pub(crate) fn has(&self, key: &str, value: &str) -> bool {
        self.all(key).any(|found| found == value)
    }

    pub(super) fn networks<'a>(&'a self, key: &'a str) -> impl Iterator<Item = IpNet> {
        self.all(key).flat_map(str::parse::<IpNet>).map(|net| net.trunc())
    }
}

/// The surveys by node. `given` has the user's chart values.
pub(crate) fn run(
    cluster: &Cluster,
    found: &Found,
    given: &Value,
    timeout: Duration,
) -> Result<BTreeMap<String, Survey>> {
    let mut values = crate::manifests::defaults()?;
    json_patch::merge(&mut values, given);

    // Weir's namespace has the pull secrets, if it exists.
    let exists = cluster.find::<Namespace>("", cluster.namespace())?.is_some();
    let namespace = format!("--namespace={}", if exists { cluster.namespace() } else { "kube-system" });
    let delete_pods = || cluster.pipe(&["delete", "pods", &namespace, SELECTOR], b"");

    let pods: Vec<_> = found.reachable_nodes().map(|node| json!(pod(node, &values))).collect();
    let created = retry_without_account(timeout, || {
        delete_pods()?;
        cluster.pipe(&["create", &namespace, "--filename=-"], list(&pods).to_string().as_bytes()).map(drop)
    });

    let surveys = created.and_then(|()| wait(cluster, &namespace, pods.len(), timeout));
    let deleted = delete_pods();
    let surveys = surveys.context("failed to check the nodes")?;
    deleted.map(|_| surveys)
}

/// Repeats `create` while the namespace lacks its default service account, as in a cluster that has just started.
pub(super) fn retry_without_account(timeout: Duration, create: impl FnMut() -> Result<()>) -> Result<()> {
    let lacks_account = |error: &anyhow::Error| error.to_string().contains(MISSING_ACCOUNT);
    Wait::new(timeout).poll(create, |result| !result.as_ref().is_err_and(lacks_account))
}

fn pod(node: &Node, values: &Value) -> Pod {
    let tag = field(values, "/image/tag").trim();
    let separator = if tag.is_empty() { "" } else { ":" };
    let image = format!("{}{separator}{tag}", field(values, "/image/repository").trim());
    let secrets = items(&values["image"]["pullSecrets"]).filter_map(Value::as_str);

    let container = Container {
        name: NAME.into(),
        image: Some(image),
        image_pull_policy: values["image"]["pullPolicy"].as_str().map(String::from),
        ..Container::default()
    };
    let spec = PodSpec {
        host_network: Some(true),
        host_pid: Some(true),
        dns_policy: Some("ClusterFirstWithHostNet".into()),
        restart_policy: Some("Never".into()),
        termination_grace_period_seconds: Some(1),
        image_pull_secrets: Some(secrets.map(|name| LocalObjectReference { name: name.into() }).collect()),
        containers: vec![container],
        ..PodSpec::default()
    };
    let mut check = Temporary::new(NAME, spec);
    check.make_privileged();
    check.run(SCRIPT, &[]);

    let system = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    let needs_proxy = field(values, "/apiServer/host").is_empty();
    check.set_env("RUNTIME", system.map_or("", |it| &it.container_runtime_version));
    check.set_env_from("POD_UID", "metadata.uid");
    check.set_env_from("NODE_IP", "status.hostIP");
    check.set_env("ASK_API", if needs_proxy { "true" } else { "" });

    let memory = EmptyDirVolumeSource { medium: Some("Memory".into()), ..EmptyDirVolumeSource::default() };
    check.mount(Volume { name: "memory".into(), empty_dir: Some(memory), ..Volume::default() }, "/memory");
    check.pod_on(node.metadata.name())
}

fn wait(
    cluster: &Cluster,
    namespace: &str,
    count: usize,
    timeout: Duration,
) -> Result<BTreeMap<String, Survey>> {
    let check = || results(&cluster.list(&[namespace, SELECTOR])?, count);
    match Wait::new(timeout).poll(check, |result| !matches!(result, Ok(Progress::Pending { .. })))? {
        Progress::Done(surveys) => Ok(surveys),
        Progress::Pending { reason, .. } => bail!("timed out after {} s: {reason}", timeout.as_secs()),
    }
}

pub(super) fn results(pods: &[Pod], count: usize) -> Result<Progress<BTreeMap<String, Survey>>> {
    let mut surveys = BTreeMap::new();
    let mut waiting = Vec::new();
    for pod in pods {
        let node = pod.node_name();
        let status = pod.status.clone().unwrap_or_default();
        let state = status.container_statuses.into_iter().flatten().find_map(|container| container.state);

        match state.unwrap_or_default() {
            ContainerState { terminated: Some(end), .. } if end.exit_code == 0 => {
                surveys.insert(node.to_owned(), Survey(end.message.unwrap_or_default()));
            }
            ContainerState { terminated: Some(end), .. } => {
                bail!("the check on node {node} failed: {}", end.message.or(end.reason).unwrap_or_default())
            }
            ContainerState { waiting: Some(wait), .. }
                if wait.reason.iter().any(|it| it.contains("Image")) =>
            {
                bail!(
                    "node {node} cannot get Weir's image: {}\nNo image is published. Build it with `make image`, push \
                     it to a registry, and name it with --image; a private registry needs --set image.pullSecrets={{NAME}}",
                    wait.message.unwrap_or_default()
                )
            }
            _ if status.phase.as_deref() == Some("Failed") => {
                bail!(
                    "node {node} refused pod {}: {}",
                    pod.metadata.name(),
                    status.message.unwrap_or_default()
                )
            }
            _ => waiting.push(format!("{node} is {}", pod.unready().unwrap_or_else(|| "running".into()))),
        }
    }

    if surveys.len() >= count {
        return Ok(Progress::Done(surveys));
    }
    Ok(Progress::pending(format!("the check on {}", first_few(&waiting, 3))))
}
