//! Finds, stops and deletes Weir's workloads.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;

use super::{is_reachable, nodes};
use crate::cluster::wait::{self, Progress};
use crate::cluster::workloads::{CENTRAL, CONTROLLER, DAEMON, Name, OVS, OVS_DPDK, SWITCH_PODS, switches};
use crate::cluster::{Connection, PodExt, unless_gone};
use crate::util::output::say;

/// A node selector that no node matches, which stops a DaemonSet but keeps its template.
const STOPPED: &str = "ovn.kubernetes.io/uninstalling";

pub(super) struct Installation<'a> {
    pub(super) connection: &'a Connection<'a>,
    pub(super) timeout: u32,
}

/// The pod templates of the workloads that still exist.
pub(super) struct Templates {
    pub(super) daemon: Option<PodSpec>,
    pub(super) ovs: Option<PodSpec>,
    pub(super) central: Option<PodSpec>,
    pub(super) switches: Vec<Name>,
    pub(super) ovs_stopped: bool,
    pub(super) helm_release: Option<String>,
}

fn pods_of(name: Name) -> ListParams {
    ListParams::default().labels(&format!("app={}", name.app()))
}

impl Installation<'_> {
    /// Reads the templates. Refuses if the cluster-wide objects belong to another installation.
    pub(super) async fn templates(&self) -> Result<Templates> {
        let named = ListParams::default().fields(&format!("metadata.name={DAEMON}"));
        let all = self.connection.all::<DaemonSet>().list(&named).await;
        let all = all.context("failed to list DaemonSets")?.items;
        let daemon = all.iter().find(|set| set.namespace().as_deref() == Some(self.connection.namespace));
        if let (None, Some(other)) = (daemon, all.first().and_then(ResourceExt::namespace)) {
            bail!(
                "{DAEMON} runs in namespace {other}, not in {}; use `weir --namespace {other} uninstall`",
                self.connection.namespace
            );
        }
        let helm_release = daemon.and_then(|set| set.annotations().get("meta.helm.sh/release-name").cloned());
        let daemon = daemon.and_then(|set| set.spec.clone()?.template.spec);
        ensure!(
            daemon.as_ref().is_none_or(|pod| pod.containers.iter().any(nodes::is_daemon)),
            "{DAEMON} does not run Weir's daemon; remove Kube-OVN with its own tools"
        );
        let ovs = self
            .connection
            .api::<DaemonSet>()
            .get_opt(OVS.name)
            .await?
            .and_then(|set| set.spec?.template.spec);
        let central = self.connection.api::<Deployment>().get_opt(CENTRAL.name).await?;
        let selector = ovs.as_ref().and_then(|pod| pod.node_selector.as_ref());
        let ovs_stopped = selector.is_some_and(|selector| selector.contains_key(STOPPED));
        let central = central.and_then(|deployment| deployment.spec?.template.spec);
        let switches = switches(self.connection).await?;
        Ok(Templates { daemon, ovs, central, switches, ovs_stopped, helm_release })
    }

    /// The nodes that run or ran Weir: the reachable ones and the others.
    pub(super) async fn nodes(&self) -> Result<(Vec<String>, Vec<String>)> {
        let pods = self
            .connection
            .api::<Pod>()
            .list(&ListParams::default().labels(SWITCH_PODS))
            .await
            .context("failed to list pods")?;
        let with_pod: BTreeSet<_> = pods.iter().map(Pod::target_node).collect();
        let nodes = self.connection.nodes().await?;
        let managed = nodes.iter().filter(|(name, node)| {
            with_pod.contains(name.as_str()) || node.annotations().contains_key(crds::keys::CHASSIS)
        });
        Ok(managed.map(|(name, _)| name.clone()).partition(|name| is_reachable(&nodes, name)))
    }

    /// Stops a workload and waits until its pods on reachable nodes are gone. With `force`, a timeout is only reported.
    pub(super) async fn stop(&self, name: Name, force: bool) -> Result<()> {
        let params = PatchParams::default();
        let stopped = if name.is_daemon_set {
            let patch = json!({"spec": {"template": {"spec": {"nodeSelector": {STOPPED: "true"}}}}});
            unless_gone(
                self.connection.api::<DaemonSet>().patch(name.name, &params, &Patch::Merge(patch)).await,
            )
        } else {
            let patch = json!({"spec": {"replicas": 0}});
            unless_gone(
                self.connection.api::<Deployment>().patch(name.name, &params, &Patch::Merge(patch)).await,
            )
        };
        stopped.with_context(|| format!("failed to stop {name}"))?;
        let check = async || {
            let alive = pods_of(name).fields("status.phase!=Failed,status.phase!=Succeeded");
            let (pods, nodes) =
                (self.connection.api::<Pod>().list(&alive).await?, self.connection.nodes().await?);
            let left: Vec<_> =
                pods.iter().map(Pod::target_node).filter(|node| is_reachable(&nodes, node)).collect();
            let Some(first) = left.first() else { return Ok(Progress::Done(())) };
            let reason = format!("stopping on node {first} ({} left)", left.len());
            Ok(Progress::Pending { finished: nodes.len().saturating_sub(left.len()), reason })
        };
        match wait::until(name.name, self.timeout, check).await {
            Ok(()) => say(format!("{name}: stopped")),
            Err(error) if force => say(format!("{name}: {error:#}")),
            Err(error) => {
                return Err(error.context(format!("failed to stop {name}; --force continues anyway")));
            }
        }
        Ok(())
    }

    /// Deletes the workloads, the pods that unreachable nodes cannot confirm as stopped, and the controller's Lease.
    pub(super) async fn delete(&self) -> Result<()> {
        let (params, now) = (DeleteParams::background(), DeleteParams::default().grace_period(0));
        for name in [CONTROLLER, CENTRAL, OVS, OVS_DPDK, DAEMON] {
            let deleted = match name.is_daemon_set {
                true => unless_gone(self.connection.api::<DaemonSet>().delete(name.name, &params).await),
                false => unless_gone(self.connection.api::<Deployment>().delete(name.name, &params).await),
            };
            deleted.with_context(|| format!("failed to delete {name}"))?;
            for pod in self.connection.api::<Pod>().list_metadata(&pods_of(name)).await? {
                unless_gone(self.connection.api::<Pod>().delete(&pod.name_any(), &now).await)?;
            }
        }
        unless_gone(self.connection.api::<Lease>().delete(CONTROLLER.name, &params).await)
            .context("failed to delete the Lease")
    }
}
