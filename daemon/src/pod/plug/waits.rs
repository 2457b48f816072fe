//! What ADD waits for before creating anything: the pod's annotations and IP object, its Subnet and node
//! initialisation.
//!
//! Pod authors can write annotations but not IP objects, so ADD proceeds only when all of this holds:
//!
//! - The IP object exists, is not being deleted, and names the pod's namespace and name. For a KubeVirt VM it may
//!   name the VirtualMachineInstance that owns the pod.
//! - It has the addresses of `ip_address`, the MAC of `mac_address` and the subnet of `logical_switch`.
//!
//! `cidr`, `gateway`, `routes` and `default_route` need no check, since they act only inside the pod's network
//! namespace. A lost interface is restored from the IP object.

use std::sync::Arc;
use std::time::Instant;

use cni::api::CniRequest;
use tokio::sync::watch;
use tokio::time::timeout_at;

use super::desired::{DesiredInterface, Readiness, check_provider, readiness};
use super::error::{PlugError, Stage};
use super::locks::RunningAdd;
use super::target::node_unknown;
use super::{MAX_LOOKUP_INTERVAL, NodeNetwork, Plugger};
use crate::kube::{Acceptance, FoundPod, NodeView, PodView, Projection, Snapshot, SubnetView};

/// The error for an ADD that a DEL cancelled.
pub(super) fn unwanted() -> PlugError {
    PlugError::new(Stage::ConfigureNic, "ADD was cancelled by DEL")
}

/// Fails if the API server's answer shows that the watch will never deliver the pod.
fn never_comes(request: &CniRequest, found: Option<&FoundPod>, node: &str) -> Result<(), PlugError> {
    let refused = |message: String, remedy: &str| Err(PlugError::new(Stage::GetPod, message).remedy(remedy));
    let again = "no action is needed: the runtime retries only while the kubelet wants the pod";
    let Some(found) = found else {
        return refused("the pod does not exist on the API server; it was deleted".into(), again);
    };
    let uid = request.pod_uid.as_str();
    if !found.facts.is_called(uid) {
        let message =
            format!("the pod (uid {uid}) was replaced by another of the same name (uid {})", found.facts.uid);
        return refused(message, again);
    }
    if !found.node.is_empty() && found.node != node {
        return refused(
            format!("the pod belongs to node {}, not to {node}", found.node),
            "if this is that node, correct the daemon's NODE_NAME",
        );
    }
    if found.host_network {
        return refused(
            "the pod uses the node's network (hostNetwork)".into(),
            "the runtime must not call a CNI plugin for it; check its log",
        );
    }
    Ok(())
}

impl Plugger {
    /// The pod of a request, if the watch knows it.
    pub(super) fn pod(&self, request: &CniRequest) -> Option<Arc<PodView>> {
        self.cluster.pods.object(&PodView::key(&request.pod_namespace, &request.pod_name))
    }

    /// The request's pod, if it may still use its network.
    pub(super) fn served_pod(&self, request: &CniRequest) -> Option<Arc<PodView>> {
        self.pod(request).filter(|pod| pod.may_serve() && pod.is_called(&request.pod_uid))
    }

    /// Fails if no subnet has the request's provider.
    pub(super) fn require_provider(&self, request: &CniRequest) -> Result<(), PlugError> {
        let subnets = self.cluster.subnets.get();
        if !subnets.synced {
            // The subnets are not listed yet; the IP object decides.
            return Ok(());
        }
        // A pod may name any Subnet for an OVN attachment.
        let pod = self.cluster.pods.object(&PodView::key(&request.pod_namespace, &request.pod_name));
        let key = crds::keys::pod_key(&request.provider, "logical_switch");
        if crate::kube::is_ovn_provider(&request.provider)
            && pod.is_none_or(|pod| pod.annotations.contains_key(&key))
        {
            return Ok(());
        }
        check_provider(request, subnets.objects.values().map(|subnet| &**subnet)).map(drop)
    }

    /// Waits for the watch to deliver the pod, checking with the API server that it exists.
    async fn wait_known(
        &self,
        request: &CniRequest,
        pods: &mut watch::Receiver<Snapshot<PodView>>,
    ) -> Result<(), PlugError> {
        let key = PodView::key(&request.pod_namespace, &request.pod_name);
        let started = tokio::time::Instant::now();
        let deadline = started + self.patience.watch;
        let mut pause = self.patience.unknown_pod;
        loop {
            let known = pods.wait_for(|loaded| {
                loaded.objects.get(&key).is_some_and(|pod| pod.is_called(&request.pod_uid))
            });
            let until = deadline.min(tokio::time::Instant::now() + pause);
            if timeout_at(until, known).await.is_ok() {
                return Ok(());
            }
            let answer = match &self.lookup {
                Some(lookup) => lookup.pod(&request.pod_namespace, &request.pod_name).await.map(Some),
                None => Ok(None),
            };
            match answer {
                Ok(Some(found)) => never_comes(request, found.as_ref(), &self.node)?,
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(pod = request.pod_name, error = %error, "failed to check whether the pod exists");
                }
            }
            if tokio::time::Instant::now() >= deadline {
                self.metrics.waited_for_annotations(started.elapsed(), false);
                let reason = match pods.borrow().synced {
                    true => "the pod is not known on this node yet",
                    false => "the pods are not loaded yet",
                };
                let message = format!("{reason} (waited {:.0?})", started.elapsed());
                return Err(PlugError::new(Stage::GetPod, message));
            }
            pause = (pause * 2).min(MAX_LOOKUP_INTERVAL);
        }
    }

    /// Waits for annotations that the IP object confirms, or until the pod is deleted. Also returns the deadline for
    /// ADD's remaining lookups.
    pub(super) async fn wait_ready(
        &self,
        request: &CniRequest,
    ) -> Result<(DesiredInterface, tokio::time::Instant), PlugError> {
        let key = PodView::key(&request.pod_namespace, &request.pod_name);
        let mut pods = self.cluster.pods.subscribe();
        self.wait_known(request, &mut pods).await?;
        let started = Instant::now();
        let deadline = tokio::time::Instant::now() + self.patience.annotations;
        let mut ips = self.cluster.ips.subscribe();
        // When to ask the API server for an IP object that the watch does not deliver.
        let (mut fetch_at, mut pause) = (None, self.patience.unknown_pod);
        loop {
            ips.mark_unchanged();
            let pod = pods.borrow_and_update().objects.get(&key).cloned();
            let Some(pod) = pod.filter(|pod| pod.is_called(&request.pod_uid)) else {
                return Err(PlugError::new(Stage::GetPod, "the pod was deleted while ADD waited"));
            };
            let mut wake = deadline;
            let (stage, reason) = match readiness(request, &pod) {
                Readiness::Ready(wanted) => {
                    let now = tokio::time::Instant::now();
                    let due = fetch_at.get_or_insert(if wanted.migrating { now } else { now + pause });
                    let confirmed = if now >= *due {
                        pause = (pause * 2).min(MAX_LOOKUP_INTERVAL);
                        *due = now + pause;
                        self.confirm_or_fetch(&wanted, &pod).await
                    } else {
                        self.confirm(&wanted, &pod)
                    };
                    wake = wake.min(*due);
                    match confirmed {
                        Ok(wanted) => {
                            self.metrics.waited_for_annotations(started.elapsed(), wanted.default_route);
                            return Ok((wanted, deadline));
                        }
                        Err(reason) => (Stage::WaitAddress, reason),
                    }
                }
                Readiness::Failed(error) => return Err(error),
                Readiness::Waiting(stage, reason) => (stage, reason),
            };
            if tokio::time::Instant::now() >= deadline {
                self.metrics.waited_for_annotations(started.elapsed(), stage == Stage::WaitRoute);
                return Err(PlugError::new(stage, format!("{reason} (waited {:.0?})", started.elapsed())));
            }
            tokio::select! {
                _ = pods.changed() => {}
                _ = ips.changed() => {}
                () = tokio::time::sleep_until(wake) => {}
            }
        }
    }

    /// Resolves when the ADD is no longer needed: the pod was deleted or replaced, or a DEL arrived.
    pub(super) async fn abandoned(&self, request: &CniRequest, uid: &str, running: &RunningAdd) -> PlugError {
        let key = PodView::key(&request.pod_namespace, &request.pod_name);
        let mut pods = self.cluster.pods.subscribe();
        let goes = pods.wait_for(|pods| {
            let pod = pods.objects.get(&key);
            pod.is_none_or(|pod| pod.deleting || pod.uid != uid)
        });
        tokio::select! {
            _ = goes => PlugError::new(Stage::GetPod, "the pod was deleted while ADD waited"),
            () = running.cancelled.cancelled() => unwanted(),
        }
    }

    pub(super) async fn wait_subnet(
        &self,
        name: &str,
        deadline: tokio::time::Instant,
    ) -> Result<Arc<SubnetView>, PlugError> {
        let mut subnets = self.cluster.subnets.subscribe();
        loop {
            let subnet = subnets.borrow_and_update().objects.get(name).cloned();
            let problem = match subnet {
                Some(subnet) if subnet.in_force() => return Ok(subnet),
                Some(subnet) if subnet.acceptance == Acceptance::Pending => "has not been validated yet",
                Some(_) => "was rejected by the controller; see its conditions",
                None => "is not known",
            };
            if timeout_at(deadline, subnets.changed()).await.is_err() {
                return Err(PlugError::new(Stage::GetSubnet, format!("subnet {name:?} {problem}")));
            }
        }
    }

    /// Waits for this Node, whose labels hold the provider networks' MTUs.
    pub(super) async fn wait_node(&self, deadline: tokio::time::Instant) -> Result<Arc<NodeView>, PlugError> {
        let mut nodes = self.cluster.nodes.subscribe();
        loop {
            if let Some(node) = nodes.borrow_and_update().objects.get(self.node.as_str()) {
                return Ok(node.clone());
            }
            if timeout_at(deadline, nodes.changed()).await.is_err() {
                return Err(node_unknown());
            }
        }
    }

    pub(super) async fn wait_network(
        &self,
        deadline: tokio::time::Instant,
    ) -> Result<NodeNetwork, PlugError> {
        let mut network = self.network.clone();
        let waited = timeout_at(deadline, network.wait_for(Option::is_some)).await;
        waited.ok().and_then(|network| network.ok()?.clone()).ok_or_else(|| {
            PlugError::new(Stage::Mtu, "the node's network is not initialised yet")
                .remedy("check the daemon's `weir status` or /readyz")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_server_decides_whether_to_keep_waiting_for_a_pod() {
        let request = |uid: &str| CniRequest { pod_uid: uid.into(), ..CniRequest::default() };
        let facts = PodView { uid: "u".into(), ..PodView::default() };
        let found = FoundPod { facts: facts.clone(), node: "n1".into(), ..FoundPod::default() };
        let says = |uid: &str, found: Option<&FoundPod>| {
            never_comes(&request(uid), found, "n1").map_err(|error| error.message).err().unwrap_or_default()
        };
        assert_eq!(says("u", Some(&found)), "");
        assert_eq!(says("", Some(&found)), "");
        assert_eq!(says("u", Some(&FoundPod { node: String::new(), ..found.clone() })), "", "not bound yet");
        let mirror = FoundPod { facts: PodView { mirror_of: "file".into(), ..facts }, ..found.clone() };
        assert_eq!(says("file", Some(&mirror)), "");
        assert!(says("u", None).contains("does not exist"));
        assert!(says("old", Some(&found)).contains("replaced by another of the same name"));
        assert!(says("u", Some(&FoundPod { node: "n2".into(), ..found.clone() })).contains("node n2"));
        assert!(says("u", Some(&FoundPod { host_network: true, ..found })).contains("hostNetwork"));
    }
}
