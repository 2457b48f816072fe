//! Temporary pods for `diagnose` and `perf`. They use Weir's own image, so nothing has to be pulled.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{
    self as v1, Capabilities, Event, LocalObjectReference, Pod, PodSpec, SecurityContext, Service,
};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use crate::cluster::temporary::{Temporary, words};
use crate::cluster::wait::Wait;
use crate::cluster::{Cluster, Container, EventExt, PodExt};
use crate::health::network_warning;
use crate::util::json::decode;
use crate::util::object::list;
use crate::util::output::say;

const LABEL: &str = "ovn.kubernetes.io/probe";
/// The port of a probe's server.
pub(super) const PORT: u16 = 8100;

/// The network of a probe pod.
#[derive(Clone, Copy)]
pub(super) enum Network<'a> {
    Default,
    Subnet(&'a str),
    Host,
}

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
    image: Option<String>,
    pull_secrets: Option<Vec<LocalObjectReference>>,
    interrupted: Arc<AtomicBool>,
}

impl<'a> Probes<'a> {
    pub(super) fn new(cluster: &'a Cluster, image: Option<&str>) -> Result<Self> {
        let daemon = cluster.daemons()?.swap_remove(0);
        let image = image.map(str::to_owned).or_else(|| daemon.main_container()?.image.clone());
        let pull_secrets = daemon.spec.and_then(|spec| spec.image_pull_secrets);
        let id = format!("weir-probe-{:.6}", ovsdb::Uuid::new_v4().to_string());
        Ok(Self { cluster, id, image, pull_secrets, interrupted: catch_interrupts()? })
    }

    /// Starts a server on each of these nodes.
    /// A pod that does not start within `seconds` is an error in the result.
    pub(super) fn start(
        &self,
        role: &str,
        nodes: &[String],
        command: &[&str],
        network: Network<'_>,
        seconds: u64,
    ) -> Result<Vec<Result<Probe, String>>> {
        let server = self.server(role, command);
        let on_node = |node: &String| {
            let mut pod = server.pod_on(node);
            match network {
                Network::Default => {}
                Network::Subnet(name) => {
                    pod.metadata.annotations =
                        Some([(crds::keys::LOGICAL_SWITCH.into(), name.into())].into());
                }
                Network::Host => pod.spec.get_or_insert_default().host_network = Some(true),
            }
            json!(pod)
        };
        self.create(&list(&nodes.iter().map(on_node).collect::<Vec<_>>()))?;

        let wait = Wait::new(Duration::from_secs(seconds));
        // No pod is ready at once.
        std::thread::sleep(Duration::from_secs(1));
        let mut pods = Vec::new();
        wait.succeeds(|| {
            self.go_on()?;
            pods = self.cluster.pods(&format!("{LABEL}={},role={role}", self.id))?;
            Ok(pods.iter().all(Pod::is_ready))
        })?;
        pods.sort_by_key(|pod| nodes.iter().position(|node| node == pod.node_name()));
        Ok(pods.iter().map(|pod| self.probe(pod)).collect())
    }

    fn server(&self, role: &str, command: &[&str]) -> Temporary {
        let capabilities = Some(Capabilities { drop: words(&["ALL"]), add: words(&["NET_RAW"]) });
        let container = v1::Container {
            name: "probe".into(),
            image: self.image.clone(),
            image_pull_policy: Some("IfNotPresent".into()),
            command: words(command),
            security_context: Some(SecurityContext { capabilities, ..SecurityContext::default() }),
            ..v1::Container::default()
        };
        let spec = PodSpec {
            // Ends the pod even if this process is killed.
            active_deadline_seconds: Some(3600),
            termination_grace_period_seconds: Some(0),
            image_pull_secrets: self.pull_secrets.clone(),
            containers: vec![container],
            ..PodSpec::default()
        };
        Temporary::new(&format!("{}-{role}", self.id), spec).labelled(&[(LABEL, &self.id), ("role", role)])
    }

    fn probe(&self, pod: &Pod) -> Result<Probe, String> {
        let node = pod.node_name().to_owned();
        if !pod.is_ready() {
            let scope = format!("--namespace={}", self.cluster.namespace());
            let events = self.cluster.warnings(&pod.metadata, &scope).unwrap_or_default();
            let event = network_warning(&pod.metadata, events.iter()).or(events.last());
            return Err(format!("no pod starts on {node}: {}", event.map_or("timed out", Event::message)));
        }
        let host_ips = pod.status.iter().flat_map(|status| status.host_ips.iter().flatten());
        Ok(Probe {
            container: Container::of(pod, "probe"),
            node,
            addresses: pod.ips().filter_map(|ip| ip.parse().ok()).collect(),
            node_addresses: host_ips.filter_map(|entry| entry.ip.parse().ok()).collect(),
        })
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
        let spec = decode::<Service>(&serde_json::from_slice(&service)?).spec.unwrap_or_default();
        let addresses = spec.cluster_ips.iter().flatten().filter_map(|ip| ip.parse().ok());
        let port =
            spec.ports.and_then(|ports| ports.first()?.node_port).context("the Service has no node port")?;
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
    let mut nodes: Vec<_> = cluster.daemons()?.iter().map(|pod| pod.node_name().to_owned()).collect();
    nodes.retain(|node| !node.is_empty());
    nodes.sort();
    nodes.dedup();
    Ok(nodes)
}
