//! Cleans nodes with one-shot pods, and removes Weir's metadata from the Node objects.

use anyhow::{Context, Result};
use crds::keys;
use k8s_openapi::api::core::v1::{Container, Node, Pod, PodSpec};
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Map, Value, json};

use super::workloads::Installation;
use super::{Failures, is_reachable};
use crate::cluster::temporary::{Temporary, words};
use crate::cluster::wait::{self, Progress};
use crate::cluster::{Connection, NodeExt, PodExt, unless_gone};
use crate::util::output::say;

/// The `app` label of the cleanup pods.
const APP: &str = "weir-cleanup";

/// The Node annotations that Weir writes. Those that users write stay.
const ANNOTATIONS: [&str; 18] = [
    keys::ALLOCATED,
    keys::CHASSIS,
    keys::CIDR,
    keys::EXTERNAL_GW_CONFIG,
    keys::GATEWAY,
    keys::IP_ADDRESS,
    keys::LOAD_BALANCER_PROBES,
    keys::LOAD_BALANCER_REPLACES,
    keys::LOAD_BALANCER_SUBNETS,
    keys::LOGICAL_SWITCH,
    keys::MAC_ADDRESS,
    keys::OVS_VERSION,
    keys::POD_MTU,
    keys::PORT_NAME,
    keys::TUNNEL_IPS,
    keys::PROTECTED_IPS,
    keys::HOST_NETWORKS,
    keys::CONNTRACK_SIZE,
];

pub(super) fn is_daemon(container: &Container) -> bool {
    container.command.iter().flatten().next().is_some_and(|program| program == "/kube-ovn/kube-ovn-daemon")
}

/// A pod that runs `container` once, with the template's privileges and host paths.
fn one_shot(template: &PodSpec, container: Container) -> PodSpec {
    // Secrets and ConfigMaps are not needed, and may be gone.
    let volumes: Vec<_> =
        template.volumes.iter().flatten().filter(|volume| volume.host_path.is_some()).cloned().collect();
    let mut mounts = container.volume_mounts.clone().unwrap_or_default();
    mounts.retain(|mount| volumes.iter().any(|volume| volume.name == mount.name));
    let container = Container {
        volume_mounts: Some(mounts),
        ports: None,
        resources: None,
        startup_probe: None,
        readiness_probe: None,
        liveness_probe: None,
        termination_message_policy: Some("FallbackToLogsOnError".into()),
        ..container
    };
    PodSpec {
        containers: vec![container],
        init_containers: None,
        volumes: Some(volumes),
        restart_policy: Some("Never".into()),
        node_selector: None,
        affinity: None,
        ..template.clone()
    }
}

/// Runs `kube-ovn-daemon --cleanup` with the daemon's own flags.
pub(super) fn cleanup_pod(daemon: &PodSpec) -> Result<PodSpec> {
    let mut container =
        daemon.containers.iter().find(|one| is_daemon(one)).context("kube-ovn-cni has no daemon")?.clone();
    container.args.get_or_insert_default().push("--cleanup".into());
    Ok(one_shot(daemon, container))
}

/// Runs `switch.sh`. To purge, it also gets ovn-central's database directory.
pub(super) fn switch_pod(ovs: &PodSpec, central: Option<&PodSpec>, purge: bool) -> Result<PodSpec> {
    let mut template = ovs.clone();
    let mut container = ovs.containers.first().context("ovs-ovn has no container")?.clone();
    container.command = words(&["sh", "-c", include_str!("switch.sh"), "switch.sh"]);
    container.args = purge.then(|| vec!["purge".into()]);
    if let Some(central) = central.filter(|_| purge) {
        let mut mounts =
            central.containers.iter().flat_map(|container| container.volume_mounts.iter().flatten());
        let mount = mounts
            .find(|mount| mount.mount_path == "/etc/ovn")
            .context("ovn-central does not mount /etc/ovn")?;
        let volume = central.volumes.iter().flatten().find(|volume| volume.name == mount.name);
        template.volumes.get_or_insert_default().extend(volume.cloned());
        container.volume_mounts.get_or_insert_default().push(mount.clone());
    }
    Ok(one_shot(&template, container))
}

/// The result of a pod that has ended.
fn outcome(pod: &Pod) -> Option<Result<(), String>> {
    let status = pod.status.as_ref()?;
    match status.phase.as_deref()? {
        "Succeeded" => Some(Ok(())),
        "Failed" => {
            let ended = status
                .container_statuses
                .iter()
                .flatten()
                .find_map(|one| one.state.as_ref()?.terminated.as_ref());
            let output = ended.and_then(|ended| ended.message.as_deref()).or(status.message.as_deref());
            Some(Err(output
                .and_then(|text| text.trim().lines().last())
                .unwrap_or("the pod failed")
                .to_owned()))
        }
        _ => None,
    }
}

/// Runs a pod on each node and returns the nodes where it did not succeed.
pub(super) async fn run(
    installation: &Installation<'_>,
    step: &str,
    spec: &PodSpec,
    nodes: &[String],
) -> Result<Failures> {
    let api = installation.connection.api::<Pod>();
    let (selected, now) =
        (ListParams::default().labels(&format!("app={APP}")), DeleteParams::default().grace_period(0));
    api.delete_collection(&now, &selected).await.context("failed to delete earlier cleanup pods")?;

    let cleanup = Temporary::new(&format!("weir-{step}"), spec.clone()).labelled(&[("app", APP)]);
    for node in nodes {
        let created = api.create(&PostParams::default(), &cleanup.pod_on(node)).await;
        created.with_context(|| format!("failed to create the cleanup pod for node {node}"))?;
    }

    let mut failures: Failures =
        nodes.iter().map(|node| (node.clone(), "its cleanup pod is missing".to_owned())).collect();
    let check = async || {
        let (pods, objects) = (api.list(&selected).await?, installation.connection.nodes().await?);
        let mut running = 0;
        for pod in &pods {
            let node = pod.target_node();
            let result = outcome(pod).unwrap_or_else(|| {
                if !is_reachable(&objects, node) {
                    return Err("it became unreachable".to_owned());
                }
                running += 1;
                Err(format!("its cleanup pod did not finish: {}", pod.unready().unwrap_or("running".into())))
            });
            match result {
                Ok(()) => failures.remove(node),
                Err(reason) => failures.insert(node.to_owned(), reason),
            };
        }
        let finished = nodes.len().saturating_sub(running);
        Ok(match running {
            0 => Progress::Done(()),
            _ => Progress::Pending {
                finished,
                reason: format!("{finished} of {} nodes are done", nodes.len()),
            },
        })
    };
    if let Err(error) = wait::until(step, installation.timeout, check).await {
        say(format!("{step}: {error:#}"));
    }

    // A pod that started late could undo a reinstall.
    api.delete_collection(&now, &selected).await.context("failed to delete the cleanup pods")?;
    say(format!(
        "{step}: succeeded on {} of {} nodes",
        nodes.len().saturating_sub(failures.len()),
        nodes.len()
    ));
    Ok(failures)
}

/// The merge patch that removes Weir's annotations and labels, if the node has any.
fn metadata_patch(node: &Node) -> Option<Value> {
    let removed = |key: &String| (key.clone(), Value::Null);
    let is_managed =
        |key: &&String| key.contains(".provider-network.kubernetes.io/") || *key == keys::NODE_EXT_GW_LABEL;
    let labels: Map<_, _> = node.labels().keys().filter(is_managed).map(removed).collect();
    let annotations: Map<_, _> =
        node.annotations().keys().filter(|key| ANNOTATIONS.contains(&key.as_str())).map(removed).collect();
    (!labels.is_empty() || !annotations.is_empty())
        .then(|| json!({"metadata": {"labels": labels, "annotations": annotations}}))
}

/// Removes Weir's annotations, labels and `NetworkUnavailable` condition from all nodes.
pub(super) async fn remove_metadata(connection: &Connection<'_>) -> Result<()> {
    let (api, params) = (connection.all::<Node>(), PatchParams::default());
    for (name, node) in connection.nodes().await? {
        let failed = || format!("failed to update node {name}");
        if node.has_daemons_condition() {
            let patch =
                json!({"status": {"conditions": [{"type": "NetworkUnavailable", "$patch": "delete"}]}});
            unless_gone(api.patch_status(&name, &params, &Patch::Strategic(patch)).await)
                .with_context(failed)?;
        }
        if let Some(patch) = metadata_patch(&node) {
            unless_gone(api.patch_metadata(&name, &params, &Patch::Merge(patch)).await)
                .with_context(failed)?;
        }
    }
    say("removed Weir's annotations, labels and conditions from the nodes");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(name: &str) -> PodSpec {
        let values = json!({"ovn": {"members": ["192.0.2.1"]}, "hostPaths": {"ovnData": "/var/lib/ovn"}});
        let objects = crate::manifests::objects(&values, "kube-system").unwrap();
        let mut specs = objects.iter().filter(|object| object["metadata"]["name"] == name);
        serde_json::from_value(
            specs.find_map(|object| object.pointer("/spec/template/spec")).unwrap().clone(),
        )
        .unwrap()
    }

    #[test]
    fn the_cleanup_pod_has_the_daemons_flags() {
        let daemon = template("kube-ovn-cni");
        let pod = cleanup_pod(&daemon).unwrap();
        let expected = [daemon.containers[0].args.clone().unwrap(), vec!["--cleanup".into()]].concat();
        assert_eq!(pod.containers[0].args, Some(expected));
        assert_eq!((pod.volumes, pod.init_containers), (daemon.volumes, None));
    }

    #[test]
    fn only_a_purge_mounts_the_databases() {
        let (ovs, central) = (template("ovs-ovn"), template("ovn-central"));
        for purge in [false, true] {
            let pod = switch_pod(&ovs, Some(&central), purge).unwrap();
            let paths: Vec<_> =
                pod.volumes.unwrap().into_iter().map(|one| one.host_path.unwrap().path).collect();
            assert_eq!(paths.contains(&"/var/lib/ovn".to_owned()), purge);
            assert_eq!(pod.containers[0].volume_mounts.as_ref().unwrap().len(), paths.len());
            assert_eq!(pod.containers[0].args.is_some(), purge);
        }
    }

    #[test]
    fn what_users_set_on_a_node_stays() {
        let node = |metadata: Value| serde_json::from_value::<Node>(json!({ "metadata": metadata })).unwrap();
        let mut metadata = json!({
            "labels": {"kube-ovn/role": "master", keys::EXTERNAL_GW_LABEL: "true"},
            "annotations": {keys::TUNNEL_INTERFACE: "eth1"},
        });
        assert_eq!(metadata_patch(&node(metadata.clone())), None);
        let label = keys::provider_network_key("net", "ready");
        metadata["labels"][&label] = json!("true");
        metadata["annotations"][keys::CHASSIS] = json!("id");
        let expected = json!({"metadata": {"labels": {label: null}, "annotations": {keys::CHASSIS: null}}});
        assert_eq!(metadata_patch(&node(metadata)), Some(expected));
    }
}
