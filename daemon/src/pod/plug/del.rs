//! CNI DEL.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use cni::api::CniRequest;
use cni::error::code;
use ovsdb::Operation;

use super::device::delete_inside;
use super::error::{PlugError, Stage};
use super::{CONTAINER_ID, Plugger, choices, journal, names};
use crate::kube::{EventType, ObjectRef, PodView, Projection};
use crate::ovs::{Interface, View, plan};

impl Plugger {
    /// Removes an interface; anything already gone is ignored. Ports are found by container ID and interface name,
    /// so DEL needs no pod, namespace or API server, and a late DEL cannot affect a newer sandbox.
    ///
    /// # Errors
    /// If the kernel or OVS refuses; the runtime tries again.
    pub async fn del(&self, request: &CniRequest) -> Result<(), PlugError> {
        if !choices::is_container_id(&request.container_id) {
            let message = format!("container_id {:?} is invalid", request.container_id);
            return Err(PlugError::new(Stage::ValidateRequest, message)
                .code(code::INVALID_ENVIRONMENT)
                .about(request));
        }
        let _running = self.begin();
        self.locks.cancel_add(&request.container_id, &request.if_name);
        let _lock = self.locks.lock(&request.container_id).await;
        // The database is needed to find ports with non-default names.
        self.wait_ovs_loaded().await;
        let had = AtomicBool::new(false);
        let (ports, result) = self
            .unplug_all(|view| {
                let ports = ports_of_call(view, request);
                had.fetch_or(ports.iter().any(|port| view.port(port).is_some()), Ordering::Relaxed);
                ports
            })
            .await;
        let result = result.and(self.unplug_function(request).await);
        let had = had.into_inner();
        delete_inside(request, &ports).await;
        let key = PodView::key(&request.pod_namespace, &request.pod_name);
        let pod: Option<Arc<PodView>> = self.cluster.pods.object(&key);
        if let Some(pod) = pod {
            let object = ObjectRef::pod(&request.pod_namespace, &request.pod_name, &pod.uid);
            match &result {
                Ok(()) if had => {
                    let message = format!("interface={} node={}", request.if_name, self.node);
                    self.recorder.record(object, EventType::Normal, "PodNetworkRemoved", message);
                }
                Ok(()) => {}
                Err(error) => {
                    let message = self.failure(error, request);
                    self.recorder.record(object, EventType::Warning, "PodNetworkRemoveFailed", message);
                }
            }
        }
        result.map_err(|error| error.about(request))
    }

    /// Removes ports and links. All are tried even if one fails.
    pub(super) async fn unplug(&self, ports: &[String]) -> Result<(), PlugError> {
        self.unplug_all(|_| ports.to_vec()).await.1
    }

    /// Like [`Self::unplug`] for the ports that `find` returns on any attempt. Returns their names too.
    async fn unplug_all(&self, find: impl Fn(&View) -> Vec<String>) -> (Vec<String>, Result<(), PlugError>) {
        let error = |error: &dyn std::fmt::Display| PlugError::new(Stage::DeleteNic, error.to_string());
        let all = Mutex::new(BTreeSet::new());
        let find_ports = |view: &View| {
            let ports = find(view);
            ports.iter().for_each(|port| self.own.removes(port));
            all.lock().unwrap_or_else(PoisonError::into_inner).extend(ports.iter().cloned());
            ports
        };
        // Links can exist without ports, and OVS may be down.
        find_ports(&self.ovs.view());
        // Remove the port first, as Kube-OVN does, so ovn-controller releases the logical port while the link
        // exists.
        let planner = |view: &View| {
            Ok(find_ports(view).iter().flat_map(|port| without_port(view, port)).collect::<Vec<_>>())
        };
        let begin = Instant::now();
        let mut result = self.ovs.apply(planner).await.map_err(|e| error(&e));
        let ports: Vec<String> =
            all.into_inner().unwrap_or_else(PoisonError::into_inner).into_iter().collect();
        let took = |begin: Instant| begin.elapsed().as_secs_f64() * 1000.0;
        tracing::debug!(phase = "unport", took_ms = took(begin));
        let begin = Instant::now();
        // An internal port's device goes with the port.
        for link in ports.iter().filter(|port| !port.ends_with(names::INTERNAL)) {
            let deleted = self.reaper.delete(&self.host.netlink, link).await.map_err(|e| error(&e));
            result = result.and(deleted);
        }
        tracing::debug!(phase = "unlink", took_ms = took(begin));
        self.remove_vhost_folders().await;
        crate::base::failpoint::done("unplug").await;
        (ports, result)
    }
}

/// Removes a port and its journal entry.
pub(crate) fn without_port(view: &View, port: &str) -> Vec<Operation> {
    let mut operations = plan::remove_port(view, port);
    operations.extend(journal::erase(view, std::iter::once(port)));
    operations
}

/// The possible ports of an interface: its default names unless another interface has them, and rows with its
/// external IDs. Kube-OVN's truncated names are ambiguous, so `is_pods` confirms those rows.
pub(super) fn ports_of(
    view: &View,
    container_id: &str,
    if_name: &str,
    is_pods: impl Fn(&Interface) -> bool,
) -> Vec<String> {
    // A link can exist without a row.
    let mut ports = vec![names::free(view, container_id, if_name, names::HOST)];
    let internal = names::free(view, container_id, if_name, names::INTERNAL);
    if view.port(&internal).is_some() {
        ports.push(internal);
    }
    let cut = [names::HOST, names::INTERNAL].map(|suffix| names::cut(container_id, if_name, suffix));
    let unmarked = cut.into_iter().flatten().filter(|name| {
        let row = view.interface(name).filter(|row| row.external_id(CONTAINER_ID).is_none());
        row.is_some_and(|row| row.is_pod_port() && is_pods(&row))
    });
    ports.extend(unmarked);
    let named = view.interfaces().filter(|row| names::is_marked(row, container_id, if_name));
    ports.extend(named.map(|interface| interface.name().to_owned()));
    ports.extend(journal::of(view, container_id, if_name));
    ports.sort();
    ports.dedup();
    ports
}

/// The ports of a call's interface.
pub(super) fn ports_of_call(view: &View, request: &CniRequest) -> Vec<String> {
    ports_of(view, &request.container_id, &request.if_name, |row| {
        row.external_id("pod_name") == Some(&request.pod_name)
            && row.external_id("pod_namespace") == Some(&request.pod_namespace)
    })
}
