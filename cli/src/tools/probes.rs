//! Temporary pods for `diagnose` and `perf`. They use Weir's own image, so nothing has to be pulled.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use crate::health::is_ready;
use crate::kubectl::{Cluster, Container, field, items};
use crate::upgrade::wait::say;

const LABEL: &str = "ovn.kubernetes.io/probe";
/// The port of a probe's server.
pub(super) const PORT: u16 = 8100;

/// A running probe pod.
pub(super) struct Probe {
    container: Container,
    pub(super) node: String,
    pub(super) addresses: Vec<IpAddr>,
    pub(super) node_addresses: Vec<IpAddr>,
}

/// The temporary objects of one run. Dropping it deletes them, also after Ctrl-C.
pub(super) struct Probes<'a> {
    cluster: &'a Cluster,
    id: String,
    /// The daemon's pod, for its image and pull secrets.
    model: Value,
    interrupted: Arc<AtomicBool>,
}

impl<'a> Probes<'a> {
    pub(super) fn new(cluster: &'a Cluster, image: Option<&str>) -> Result<Self> {
        let mut model = super::daemons(cluster)?.swap_remove(0)["spec"].take();
        if let Some(image) = image {
            model["containers"][0]["image"] = image.into();
        }
        let id = format!("weir-probe-{:.6}", ovsdb::Uuid::new_v4().to_string());
        Ok(Self { cluster, id, model, interrupted: catch_interrupts()? })
    }

    /// Starts a server on each of these nodes. `extra` holds the pod's `annotations` and `hostNetwork`.
    /// A pod that does not start within `seconds` is an error in the result.
    pub(super) fn start(
        &self,
        role: &str,
        nodes: &[String],
        command: &[&str],
        extra: &Value,
        seconds: u64,
    ) -> Result<Vec<Result<Probe, String>>> {
        let model = &self.model["containers"][0];
        let pods = nodes.iter().map(|node| json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "generateName": format!("{}-{role}-", self.id),
                "labels": {LABEL: self.id, "role": role},
                "annotations": extra["annotations"],
            },
            "spec": {
                "nodeName": node, "hostNetwork": extra["hostNetwork"], "tolerations": [{"operator": "Exists"}],
                // Ends the pod even if this process is killed.
                "activeDeadlineSeconds": 3600, "terminationGracePeriodSeconds": 0,
                "automountServiceAccountToken": false, "imagePullSecrets": self.model["imagePullSecrets"],
                "containers": [{
                    "name": "probe", "image": model["image"], "imagePullPolicy": "IfNotPresent", "command": command,
                    "securityContext": {"capabilities": {"drop": ["ALL"], "add": ["NET_RAW"]}},
                }],
            },
        }));
        self.create(&json!({"apiVersion": "v1", "kind": "List", "items": pods.collect::<Vec<_>>()}))?;
        let deadline = Instant::now() + Duration::from_secs(seconds);
        loop {
            std::thread::sleep(Duration::from_secs(1));
            self.go_on()?;
            let mut pods = self.cluster.pods(&format!("{LABEL}={},role={role}", self.id))?;
            if pods.iter().all(is_ready) || Instant::now() > deadline {
                pods.sort_by_key(|pod| nodes.iter().position(|node| pod["spec"]["nodeName"] == **node));
                return Ok(pods.iter().map(|pod| self.probe(pod)).collect());
            }
        }
    }

    fn probe(&self, pod: &Value) -> Result<Probe, String> {
        let node = field(pod, "/spec/nodeName").to_owned();
        if !is_ready(pod) {
            let scope = format!("--namespace={}", self.cluster.namespace());
            let events = self.cluster.warnings(pod, &scope).unwrap_or_default();
            let event = crate::health::network_warning(pod, events.iter()).or(events.last());
            return Err(format!(
                "no pod starts on {node}: {}",
                event.map_or("timed out", |it| field(it, "/message"))
            ));
        }
        let addresses =
            |key: &str| items(&pod["status"][key]).filter_map(|it| field(it, "/ip").parse().ok()).collect();
        let container = super::container(pod, "probe");
        Ok(Probe { container, node, addresses: addresses("podIPs"), node_addresses: addresses("hostIPs") })
    }

    /// Creates a NodePort Service for one probe, and returns its ClusterIPs and node port.
    pub(super) fn expose(&self, probe: &Probe) -> Result<(Vec<IpAddr>, u16)> {
        let backend = format!("{LABEL}-backend");
        self.cluster.output(&["label", "pod", &probe.container.pod, &format!("{backend}={}", self.id)])?;
        let service = self.create(&json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": self.id, "labels": {LABEL: self.id}},
            "spec": {
                "type": "NodePort", "ipFamilyPolicy": "PreferDualStack", "selector": {backend: self.id},
                "ports": [{"port": PORT}],
            },
        }))?;
        let service: Value = serde_json::from_slice(&service)?;
        let addresses = items(&service["spec"]["clusterIPs"]).filter_map(|ip| ip.as_str()?.parse().ok());
        let port =
            service["spec"]["ports"][0]["nodePort"].as_u64().context("the Service has no node port")?;
        Ok((addresses.collect(), port.try_into()?))
    }

    pub(super) fn run(&self, probe: &Probe, program: &[&str]) -> Result<String> {
        self.go_on()?;
        Ok(String::from_utf8(self.cluster.run_in(&probe.container, program, b"")?)?)
    }

    pub(super) fn go_on(&self) -> Result<()> {
        ensure!(!self.interrupted.load(Ordering::Relaxed), "interrupted");
        Ok(())
    }

    fn create(&self, object: &Value) -> Result<Vec<u8>> {
        self.cluster.pipe(&["create", "--filename=-", "--output=json"], object.to_string().as_bytes())
    }
}

impl Drop for Probes<'_> {
    fn drop(&mut self) {
        let selector = format!("--selector={LABEL}={}", self.id);
        if let Err(error) = self.cluster.pipe(&["delete", "pods,services", &selector, "--timeout=60s"], b"") {
            say(format!("failed to clean up; delete the pods and Services with {selector}: {error:#}"));
        }
    }
}

/// Turns SIGINT and SIGTERM into a flag.
fn catch_interrupts() -> Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let signals = runtime.block_on(async { [SignalKind::interrupt(), SignalKind::terminate()].map(signal) });
    let [interrupt, terminate] = signals;
    let (mut interrupt, mut terminate, flag) = (interrupt?, terminate?, Arc::new(AtomicBool::new(false)));
    let set = flag.clone();
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        });
        set.store(true, Ordering::Relaxed);
    });
    Ok(flag)
}

/// The nodes that run a daemon.
pub(super) fn nodes(cluster: &Cluster) -> Result<Vec<String>> {
    let mut nodes: Vec<_> =
        super::daemons(cluster)?.iter().map(|pod| field(pod, "/spec/nodeName").to_owned()).collect();
    nodes.retain(|node| !node.is_empty());
    nodes.sort();
    nodes.dedup();
    Ok(nodes)
}
