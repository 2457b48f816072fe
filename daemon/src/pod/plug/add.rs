//! CNI ADD. A failed call rolls back what it created, in reverse order.

use std::path::Path;
use std::time::Instant;

use cni::api::{CniRequest, CniResponse, HostEnd};
use cni::error::code;

use super::bridge_probe::BridgeProbe;
use super::choices::{answer, api_routes, redact, validate};
use super::container::Container;
use super::del::without_port;
use super::desired::{DesiredInterface, NicKind};
use super::error::{PlugError, Stage};
use super::target::{Target, physical_network};
use super::waits::unwanted;
use super::{ATTACHED, Plugger, names, vhost, virtual_function};
use crate::host::netlink::Link;
use crate::host::sys::Namespace;
use crate::kube::{EventType, ObjectRef};
use crate::ovs::{Interface, View};
use crate::pod::probes;

/// What this call created and must roll back on failure.
#[derive(Debug, Default)]
pub(super) struct Made {
    pub(super) link: bool,
    pub(super) port: bool,
    /// Both were prepared ahead of the ADD; the pod's end waits in the staging namespace.
    pub(super) ahead: bool,
}

/// The port that an earlier ADD created for this interface, whatever its name.
fn own_port(view: &View, request: &CniRequest) -> Option<Interface> {
    view.interfaces().find(|interface| {
        names::is_marked(interface, &request.container_id, &request.if_name)
            && matches!(interface.kind(), "" | "internal")
    })
}

/// Logs the duration of each phase of an ADD at debug level.
pub(super) struct Phases<'a> {
    container: &'a str,
    pub(super) begun: Instant,
    last: Instant,
}

impl<'a> Phases<'a> {
    pub(super) fn start(container: &'a str) -> Self {
        let now = Instant::now();
        Self { container, begun: now, last: now }
    }

    pub(super) fn done(&mut self, phase: &str) {
        let took_ms = self.last.elapsed().as_secs_f64() * 1000.0;
        tracing::debug!(container = self.container, phase, took_ms);
        self.last = Instant::now();
    }
}

/// A failure of the interface itself.
pub(super) fn failed(error: impl std::fmt::Display) -> PlugError {
    PlugError::new(Stage::ConfigureNic, error.to_string())
}

/// The error for an ADD that timed out in the queue.
fn busy() -> PlugError {
    failed("too many interfaces are being created concurrently")
        .remedy("the runtime will retry; if this persists, check the kube-ovn-cni log for slow ADDs")
}

impl Plugger {
    /// Creates a pod's interface and returns once its first packet will be delivered.
    ///
    /// # Errors
    /// On failure, everything that this call created has been removed.
    pub async fn add(&self, request: &CniRequest) -> Result<CniResponse, PlugError> {
        let _running = self.begin();
        let result = self.try_add(request).await;
        let known = self.pod(request);
        let uid = known.as_ref().map_or_else(|| request.pod_uid.clone(), |pod| pod.uid.clone());
        let pod = ObjectRef::pod(&request.pod_namespace, &request.pod_name, &uid);
        match &result {
            Ok((response, wanted)) => {
                let ips: Vec<&str> = response.ips.iter().map(|ip| ip.ip.as_str()).collect();
                let message =
                    format!("subnet={} ip={} mac={}", wanted.subnet, ips.join(","), response.mac_address);
                self.recorder.record(pod.clone(), EventType::Normal, "PodNetworkConfigured", message);
                if virtual_function::is_requested(request) {
                    let message = format!(
                        "interface {} is a virtual function, whose traffic bypasses OVN: network policies, security \
                         groups and Services do not apply to it",
                        wanted.if_name
                    );
                    self.recorder.record(pod.clone(), EventType::Warning, "PodNetworkUnfiltered", message);
                }
                if !wanted.bad_routes.is_empty() {
                    let message = format!(
                        "ignoring routes without a valid destination CIDR or gateway IP: {}; correct the \
                         routes annotation or the network configuration",
                        wanted.bad_routes.join(", ")
                    );
                    tracing::warn!(pod = request.pod_name, namespace = request.pod_namespace, message);
                    let pod = pod.clone();
                    self.recorder.record(pod, EventType::Warning, "PodNetworkOptionIgnored", message);
                }
                if !wanted.warnings.is_empty() {
                    let message = wanted.warnings.join("; ");
                    self.recorder.record(pod.clone(), EventType::Warning, "PodNetworkOptionIgnored", message);
                }
                if !wanted.unsupported.is_empty() {
                    let message = format!(
                        "these annotations have no effect in this version: {}; remove them",
                        wanted.unsupported.join(", ")
                    );
                    self.recorder.record(pod, EventType::Warning, "PodNetworkOptionIgnored", message);
                }
            }
            // No event for a terminating or unnamed pod.
            Err(_) if known.is_some_and(|pod| pod.deleting) || request.pod_name.is_empty() => {}
            Err(error) => {
                let message = self.failure(error, request);
                self.recorder.record(pod, EventType::Warning, "PodNetworkConfigureFailed", message);
            }
        }
        result.map(|(response, _)| response).map_err(|error| error.about(request))
    }

    /// The event message for a failure: Kube-OVN's fields, then the remedy.
    pub(super) fn failure(&self, error: &PlugError, request: &CniRequest) -> String {
        format!(
            "stage={} error={} provider={} interface={} node={} remedy={}",
            error.stage.as_str(),
            redact(&error.message, request),
            request.provider,
            request.if_name,
            self.node,
            redact(&error.clone().about(request).remedy, request)
        )
    }

    async fn try_add(&self, request: &CniRequest) -> Result<(CniResponse, DesiredInterface), PlugError> {
        validate(request)?;
        let mut phase = Phases::start(&request.container_id);
        let end = tokio::time::Instant::from_std(phase.begun) + self.patience.whole;
        let running = self.locks.running(&request.container_id, &request.if_name);
        let _lock = tokio::select! {
            lock = self.locks.lock(&request.container_id) => lock,
            () = running.cancelled.cancelled() => return Err(unwanted()),
            () = tokio::time::sleep_until(end) => {
                return Err(failed("timed out waiting for another CNI call for this container"));
            }
        };
        self.require_provider(request)?;
        let (mut wanted, deadline) = tokio::select! {
            ready = self.wait_ready(request) => ready?,
            () = running.cancelled.cancelled() => return Err(unwanted()),
        };
        let deadline = deadline.min(end);
        let subnet = self.wait_subnet(&wanted.subnet, deadline).await?;
        let routes_wanted = wanted.routes.clone();
        if !wanted.is_ovn {
            if virtual_function::is_requested(request) {
                self.plug_function(request, &mut wanted, &subnet).await?;
            }
            self.delegate(request, &wanted).await?;
            return Ok((answer(&wanted, "", 0, api_routes(&routes_wanted)), wanted));
        }
        let network = self.wait_network(deadline).await?;
        phase.done("controller");
        // A repeated ADD keeps what the first one created.
        let view = self.ovs.view();
        let existing = own_port(&view, request);
        if let Some(existing) = &existing {
            wanted.nic = if existing.kind() == "internal" { NicKind::Internal } else { NicKind::Veth };
        }
        let node = match physical_network(&wanted, &subnet) {
            Some(_) => Some(self.wait_node(deadline).await?),
            None => None,
        };
        let mut target =
            Target::new(request, &wanted, &subnet, &network, node.as_deref(), self.detect_conflicts)?;
        target.has_its_gateways()?;
        if let Some(socket) = vhost::Socket::of(request)? {
            return Ok((self.plug_vhost(&mut target, &socket).await?, wanted));
        }
        let namespace = self.open_namespace(request)?;
        target.namespace = namespace.identity();
        target.attached = match &existing {
            Some(existing) => existing.external_id(ATTACHED).map(str::to_owned),
            None => Some(jiff::Timestamp::now().as_microsecond().to_string()),
        };
        let new_pod = self.pod(request).filter(|_| existing.is_none());
        let admit = || new_pod.as_ref().map_or(Ok(()), |pod| probes::admit(self, pod, &wanted));
        admit()?;
        let mut made = Made::default();
        match existing {
            Some(existing) => target.take_port(existing.name()),
            None => match self.claim(&target).await {
                Some(port) => {
                    target.take_port(&port);
                    made = Made { link: true, port: true, ahead: true };
                }
                None => {
                    let end = if wanted.nic == NicKind::Internal { names::INTERNAL } else { names::HOST };
                    target.take_port(&names::free(&view, &request.container_id, &wanted.if_name, end));
                }
            },
        }
        let uid = wanted.pod_uid.clone();
        let abandoned = self.abandoned(request, &uid, &running);
        tokio::pin!(abandoned);
        let permit = tokio::select! {
            // The semaphore is never closed.
            permit = self.at_once.acquire() => Ok(permit.ok()),
            error = &mut abandoned => Err(error),
            () = tokio::time::sleep_until(end) => Err(busy()),
        };
        let plugged = match &permit {
            Ok(_) => self.plug(&target, &namespace, &mut made, abandoned, &mut phase).await,
            Err(error) => Err(error.clone()),
        };
        // Another pod may have been attached meanwhile.
        match plugged.and_then(|plugged| admit().map(|()| plugged)) {
            Ok((mtu, routes, host)) => {
                self.remember(&target);
                let answer = answer(&wanted, &wanted.if_name, i64::from(mtu), routes);
                Ok((CniResponse { host, ..answer }, wanted))
            }
            Err(error) => {
                self.roll_back(&target, &made).await;
                Err(error)
            }
        }
    }

    /// IPAM for another plugin: creates nothing, but removes default routes that would conflict with that plugin's.
    async fn delegate(&self, request: &CniRequest, wanted: &DesiredInterface) -> Result<(), PlugError> {
        let families: Vec<bool> = [false, true]
            .into_iter()
            .filter(|ipv6| {
                wanted.routes.iter().any(|(destination, gateway)| match (destination, gateway) {
                    (Some(net), _) => net.prefix_len() == 0 && net.addr().is_ipv6() == *ipv6,
                    (None, Some(gateway)) => gateway.is_ipv6() == *ipv6,
                    (None, None) => false,
                })
            })
            .collect();
        if families.is_empty() {
            return Ok(());
        }
        let namespace = self.open_namespace(request)?;
        let container = Container::enter(&namespace, &wanted.if_name, false).await?;
        for ipv6 in families {
            container.delete_default_routes(ipv6).await?;
        }
        Ok(())
    }

    /// Refuses a type of interface that needs trust in the pod, if its namespace is restricted or cannot be read.
    pub(super) async fn refuse_restricted(&self, request: &CniRequest, what: &str) -> Result<(), PlugError> {
        let namespace = &request.pod_namespace;
        let lookup = self.lookup.as_ref().ok_or_else(|| failed(format!("{what} need the API server")))?;
        if lookup.is_restricted(namespace).await.map_err(failed)? {
            let message = format!("namespace {namespace} is restricted, so its pods cannot use {what}");
            return Err(PlugError::new(Stage::ValidateRequest, message)
                .code(code::INVALID_CONFIG)
                .remedy("remove this network from the pod, or run the pod in another namespace"));
        }
        Ok(())
    }

    pub(super) fn open_namespace(&self, request: &CniRequest) -> Result<Namespace, PlugError> {
        let namespace = Namespace::open(Path::new(&request.net_ns)).map_err(|error| {
            failed(format!("failed to open the pod's network namespace: {error}")).code(code::INVALID_NETNS)
        })?;
        if namespace == self.host.namespace {
            return Err(failed("the pod's network namespace is the host's").code(code::INVALID_NETNS));
        }
        Ok(namespace)
    }

    /// Creates the interface and waits until it can pass traffic. Only waits are cancelled by `abandoned`; changes
    /// run to completion, so a rollback cannot overtake them.
    async fn plug(
        &self,
        target: &Target<'_>,
        namespace: &Namespace,
        made: &mut Made,
        abandoned: impl Future<Output = PlugError>,
        phase: &mut Phases<'_>,
    ) -> Result<(u32, Vec<cni::api::Route>, Option<HostEnd>), PlugError> {
        phase.done("queue");
        // A migrating VM and a pod behind a logical gateway do not probe from their own port.
        if !target.late
            && let Some(probe) = BridgeProbe::open(self, target).await?
        {
            probe.run(if target.localnet.is_some() { &target.wanted.gateways } else { &[] }).await?;
        }
        let mut plugged = self.make(target, namespace, made, phase).await?;
        self.erase_journal(target.request).await?;
        tokio::select! {
            finished = self.finish(target, namespace, &mut plugged, phase) => finished?,
            error = abandoned => return Err(error),
        }
        let (container, link) = plugged;
        let (routes, host) = tokio::join!(container.routes(link.index), self.host_end(target));
        phase.done("routes");
        Ok((link.mtu, routes?, host))
    }

    /// The host end of the veth pair, for the CNI result. If it has vanished, [`super::replug`] repairs it.
    async fn host_end(&self, target: &Target<'_>) -> Option<HostEnd> {
        if target.wanted.nic == NicKind::Internal {
            return None;
        }
        let link = self.host.netlink.link(&target.port).await.ok()??;
        let mac = link.mac.map(|mac| mac.to_string()).unwrap_or_default();
        Some(HostEnd { name: link.name, mac, mtu: i64::from(link.mtu) })
    }

    /// Creates the device and OVS port and configures the pod side, without waiting for OVN.
    pub(super) async fn make(
        &self,
        target: &Target<'_>,
        namespace: &Namespace,
        made: &mut Made,
        phase: &mut Phases<'_>,
    ) -> Result<(Container, Link), PlugError> {
        let mut container = Container::enter(namespace, target.device_inside(), target.userspace).await?;
        container.routed_mtu = target.routed_mtu;
        phase.done("enter");
        let route = async |link: &Link| match target.defers_addresses() {
            true => Ok(()),
            false => container.route(link, &target.interface).await,
        };
        match target.wanted.nic {
            NicKind::Veth => {
                if made.ahead {
                    self.hand_over(target, namespace).await?;
                } else {
                    self.make_pair(target, namespace, made).await?;
                }
                phase.done("link");
                // Set it up before OVS sees the port, as this also gives the host end its carrier.
                let link = container.bring_up(&target.interface, !target.defers_addresses()).await?;
                phase.done("up");
                // The OVS port and the routes are independent.
                let (port, routed) = tokio::join!(self.ensure_port(target), route(&link));
                phase.done("port");
                port.and(routed)?;
                Ok((container, link))
            }
            NicKind::Internal => {
                made.port = self.ovs.view().port(&target.port).is_none();
                self.ensure_port(target).await?;
                phase.done("port");
                let patience = self.patience.for_switch(phase.begun.elapsed());
                self.ensure_internal(target, namespace, patience).await?;
                phase.done("link");
                let link = container.bring_up(&target.interface, !target.defers_addresses()).await?;
                route(&link).await?;
                phase.done("configured");
                Ok((container, link))
            }
        }
    }

    /// Creates the veth pair. An existing OVS port is removed first if it still refers to an earlier device.
    async fn make_pair(
        &self,
        target: &Target<'_>,
        namespace: &Namespace,
        made: &mut Made,
    ) -> Result<(), PlugError> {
        self.is_free(target)?;
        made.port = self.ovs.view().port(&target.port).is_none();
        if !made.port && self.host.netlink.link(&target.port).await.map_err(failed)?.is_none() {
            self.forget_port(&target.port).await?;
            made.port = true;
        }
        self.ensure_veth(target, namespace, made).await?;
        if made.link && !made.port {
            self.forget_port(&target.port).await?;
            made.port = true;
        }
        Ok(())
    }

    /// Rolls back a failed ADD. Errors are only logged, as the runtime's DEL and orphan cleanup follow.
    async fn roll_back(&self, target: &Target<'_>, made: &Made) {
        let port = target.port.as_str();
        if made.port {
            self.own.removes(port);
        }
        if made.port
            && let Err(error) = self.ovs.apply(|view| Ok(without_port(view, port))).await
        {
            tracing::warn!(error = %error, "failed to roll back the OVS port");
        }
        if made.link
            && let Err(error) = self.reaper.delete(&self.host.netlink, port).await
        {
            tracing::warn!(error = %error, "failed to roll back the veth pair");
        }
    }
}
