//! Repair of one interface of a running pod. [`super::replug`] schedules it.

use ovsdb::Uuid;

use super::add::{Made, Phases, failed};
use super::desired::NicKind;
use super::error::PlugError;
use super::locks::RunningAdd;
use super::origin::Origin;
use super::replug::superseded;
use super::target::Target;
use super::{Plugger, journal, port};
use crate::host::netlink::Netlink;
use crate::host::sys::Namespace;
use crate::kube::{EventType, ObjectRef};
use crate::ovs::{View, plan};

/// A port that may need repair.
pub(super) struct Broken<'a> {
    pub(super) port: &'a str,
    pub(super) origin: &'a Origin,
    /// Its row when it was last seen intact, if known.
    pub(super) row: Option<Uuid>,
    pub(super) namespace: &'a Namespace,
}

impl Plugger {
    /// Repairs the port if necessary and returns whether it did. The caller holds the container's lock.
    pub(super) async fn repair(&self, broken: &Broken<'_>, running: &RunningAdd) -> Result<bool, PlugError> {
        let &Broken { port, origin, namespace, .. } = broken;
        let request = &origin.request;
        let view = self.ovs.view();
        if self.own.has_removed(port) || superseded(&view, request, port) {
            return Ok(false);
        }
        let Some(pod) = self.served_pod(request) else { return Ok(false) };
        let mut wanted = self.desired_for_repair(request, &pod, &origin.limits).await?;
        // A changed NIC type takes effect only for a new pod.
        wanted.nic = if origin.internal { NicKind::Internal } else { NicKind::Veth };
        let subnets = self.cluster.subnets.get();
        let subnet = subnets
            .objects
            .get(wanted.subnet.as_str())
            .filter(|subnet| subnet.in_force())
            .ok_or_else(|| failed(format!("subnet {:?} is not known", wanted.subnet)))?;
        let network = self.network.borrow().clone();
        let network = network.ok_or_else(|| failed("the node's network is not initialised yet"))?;
        let nodes = self.cluster.nodes.get();
        let node = nodes.objects.get(self.node.as_str()).map(|node| &**node);
        let mut target = Target::new(request, &wanted, subnet, &network, node, false)?.of_a_running_pod();
        target.take_port(port);
        target.namespace.clone_from(&origin.namespace);
        target.attached.clone_from(&origin.attached);
        // The row belongs to this interface even if its external IDs were edited.
        let row = view.interface(port).map(|row| row.uuid());
        target.has_its_row = row.is_some() && row == broken.row;
        let waited = if self.has_device(&view, broken, &target).await? {
            let as_wanted = plan::ensure_port(&view, &port::spec(&target)).map_err(failed)?.is_empty();
            if row.is_some() && as_wanted {
                return Ok(false);
            }
            self.ensure_port(&target).await?;
            tokio::select! {
                waited = self.wait_installed(port, self.patience.installed) => waited,
                // Cancelled by a DEL.
                () = running.cancelled.cancelled() => return Ok(false),
            }
        } else {
            // Rows of older versions have no namespace identity.
            target.namespace = namespace.identity();
            let spec = port::spec(&target);
            self.ovs.apply(|view| journal::write(view, &spec)).await.map_err(failed)?;
            let mut phase = Phases::start(&request.container_id);
            let (mut container, link) =
                self.make(&target, namespace, &mut Made::default(), &mut phase).await?;
            self.erase_journal(request).await?;
            // Skip the gateway check and ADD's warnings: the pod is already running.
            let waited = tokio::select! {
                waited = self.settle(&target, &container, &link, self.patience.installed) => waited,
                () = running.cancelled.cancelled() => return Ok(false),
            };
            if let Some(announcement) =
                container.announcement(&link, target.interface.mac, &target.interface.addresses)
            {
                self.announce(announcement);
            }
            waited
        };
        waited?;
        self.remember(&target);
        let object = ObjectRef::pod(&request.pod_namespace, &request.pod_name, &wanted.pod_uid);
        let message = format!("interface={} node={}", request.if_name, self.node);
        self.recorder.record(object, EventType::Normal, "PodNetworkRestored", message);
        Ok(true)
    }

    /// Whether the device exists and was fully configured.
    async fn has_device(
        &self,
        view: &View,
        broken: &Broken<'_>,
        target: &Target<'_>,
    ) -> Result<bool, PlugError> {
        let request = target.request;
        // A journal entry means that a repair was interrupted at an unknown point.
        if journal::of(view, &request.container_id, &request.if_name).next().is_some() {
            return Ok(false);
        }
        let here = self.host.netlink.link(&target.port).await.map_err(failed)?.is_some();
        if !broken.origin.internal {
            return Ok(here);
        }
        if here || view.interface(&target.port).is_none() {
            return Ok(false);
        }
        let inside = Netlink::in_namespace(broken.namespace).await.map_err(failed)?;
        Ok(inside.link(&request.if_name).await.map_err(failed)?.is_some())
    }
}
