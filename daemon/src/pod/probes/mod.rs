//! Kubelet probes and HTTP hooks for pods in custom VPCs, which the node cannot reach.
//!
//! [`proxy`] repeats the kubelet's connections from inside the pod's network namespace, so they never enter OVN. This
//! file reports the probes that cannot work, and refuses pods whose probes could harm another pod.

mod declared;
mod kubelet;
mod overlap;
mod proxy;
mod request;
mod targets;

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use self::kubelet::Kubelet;
pub(crate) use self::targets::Targets;
use crate::kube::{EventType, ObjectRef, PodView};
use crate::pod::plug::desired::DesiredInterface;
use crate::pod::plug::{PlugError, Plugger, Stage};

/// The minimum interval between checks for warnings, and the pause after a failure of the proxy.
const PAUSE: Duration = Duration::from_secs(1);
/// How often the proxy tries for a port that another process has. A SYN in between is lost, and repeated a second later.
const TAKEOVER: Duration = Duration::from_millis(5);

/// Runs the proxy, if it is enabled, and records warnings until cancelled.
pub(crate) async fn run(plugger: Arc<Plugger>, client: kube::Client, cancel: CancellationToken) {
    let targets = Targets::new(&plugger, &plugger.flags);
    let warnings = cancel.run_until_cancelled(warn(&plugger, &targets));
    tokio::join!(serve(&targets, client, &cancel), warnings);
}

/// Runs the proxy until it is stopped and has finished the open probes. While another process has its port, it waits.
pub(crate) async fn serve(targets: &Targets<'_>, client: kube::Client, stop: &CancellationToken) {
    if !targets.is_proxied() {
        return stop.cancelled().await;
    }

    let kubelet = Kubelet::default();
    let follow_port = kubelet.follow_port(client, targets.node);
    let proxy = async {
        // With incomplete caches it would turn probes away that another process could answer.
        stop.run_until_cancelled(targets.loaded()).await;

        let mut logged = None;
        while !stop.is_cancelled() {
            let Err(error) = proxy::serve(targets, &kubelet, stop).await else { break };
            let is_taken =
                error.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::AddrInUse);
            let error = Some(format!("{error:#}"));

            match is_taken {
                _ if error == logged => {}
                true => tracing::info!(error, "another process answers the probes; waiting to take over"),
                false => {
                    tracing::error!(error, "the probe proxy failed, so probes in custom VPCs fail; retrying")
                }
            }
            logged = error;
            tokio::time::sleep(if is_taken { TAKEOVER } else { PAUSE }).await;
        }
    };
    tokio::join!(stop.run_until_cancelled(follow_port), proxy);
}

/// Refuses a new interface if the kubelet's requests for its pod could act on a pod that is already attached.
pub(crate) fn admit(plugger: &Plugger, pod: &PodView, wanted: &DesiredInterface) -> Result<(), PlugError> {
    let flags = Some(&*plugger.flags).filter(|flags| flags.proxies_probes());
    let Some(to) = flags.and_then(|flags| Targets::new(plugger, flags).taken(pod, wanted)) else {
        return Ok(());
    };
    let problem =
        format!("an older pod of another VPC on this node would receive this pod's probes or hooks at {to}");
    let remedy = "use another port, address or node, or HTTP with a different path or header";
    let object = ObjectRef::pod(&pod.namespace, &pod.name, &pod.uid);
    let message = format!("The pod cannot start, because {problem}; {remedy}");
    plugger.recorder.record(object, EventType::Warning, "ProbeConflict", message);
    Err(PlugError::new(Stage::ConfigureNic, problem).remedy(remedy))
}

/// Records each warning once for as long as it holds.
async fn warn(plugger: &Plugger, targets: &Targets<'_>) {
    let (mut pods, mut subnets) = (plugger.cluster.pods.subscribe(), plugger.cluster.subnets.subscribe());
    let mut ports = plugger.ovs.subscribe();
    let mut recorded = HashSet::new();
    loop {
        let mut current = HashSet::new();
        for (pod, reason, message) in targets.warnings() {
            let warning = (pod.uid.clone(), message.clone());
            if current.insert(warning.clone()) && !recorded.contains(&warning) {
                let object = ObjectRef::pod(&pod.namespace, &pod.name, &pod.uid);
                plugger.recorder.record(object, EventType::Warning, reason, message);
            }
        }
        recorded = current;
        tokio::select! {
            _ = pods.changed() => {}
            _ = subnets.changed() => {}
            _ = ports.changed() => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}
