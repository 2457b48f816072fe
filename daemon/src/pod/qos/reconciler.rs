//! Reconciles OVS rows and pod shapers with the QoS annotations, and reports the result as events and in the
//! [`QosStatus`](super::QosStatus).
//!
//! Qdiscs, filters and links that are changed or deleted are restored within seconds. A limit that three repairs in a
//! row do not restore is `missing`. Changing a delay or loss value replaces the `netem` qdisc, so packets briefly pass
//! unaffected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::effect::{Effect, End, PodEnd, settle};
use super::limits::{self, Limits};
use super::pod_end::Inside;
use crate::host::netlink::Link;
use crate::kube::{EventType, NodeView, ObjectRef, PodView};
use crate::ovs::OVN0;
use crate::ovs::{Interface, PortQos, View, qos as rows};
use crate::pod::attachments::{pod_of, provider_of};
use crate::pod::plug::{CONTAINER_ID, IF_NAME, NETNS, Plugger};

/// Event reasons, as in Kube-OVN.
const UPDATED: &str = "PodQoSUpdated";
const FAILED: &str = "PodQoSUpdateFailed";
const INVALID: &str = "ValidatePodNetworkFailed";
const IGNORED: &str = "PodNetworkOptionIgnored";
/// Weir only.
const NODE_FAILED: &str = "NodeQoSUpdateFailed";
const NOT_APPLIED: &str = "ovs-vswitchd has not applied the change yet";
/// How often a lost limit is reinstalled before it counts as one that the kernel cannot enforce. A single failure does
/// not show that: the limit may have been changed again between the repair and the check.
const REINSTALLS: usize = 3;

/// The QoS reconciler of a node.
pub struct QosReconciler {
    plugger: Arc<Plugger>,
    /// The last warning reported per interface.
    reported: BTreeMap<String, String>,
    /// Interfaces whose rows changed and whose result has not been reported yet.
    unreported: BTreeSet<String>,
}

/// The devices of one port.
struct PortDevices<'a> {
    name: &'a str,
    /// OVS's device, `None` where it is not in the host's namespace.
    link: Option<&'a Link>,
    end: End<'a>,
    userspace: bool,
}

/// The result of a pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Passed {
    /// Ports whose rows were changed.
    pub(crate) changed: usize,
    /// Something should be retried soon.
    pub again: bool,
}

impl QosReconciler {
    /// Creates the reconciler.
    pub fn new(plugger: Arc<Plugger>) -> Self {
        Self { plugger, reported: BTreeMap::new(), unreported: BTreeSet::new() }
    }

    /// Runs one pass. With `verify`, also checks the kernel state of unchanged ports.
    pub async fn pass(&mut self, verify: bool) -> Passed {
        let mut passed = Passed::default();
        let view = self.plugger.ovs.view();
        let pods = self.plugger.cluster.pods.get();
        let network = self.plugger.network.borrow().clone();
        let (true, true, Some(network)) = (view.is_connected(), pods.synced, network) else { return passed };
        let exists = |name: &str| view.interface(name).is_some();
        if self.plugger.limits.retain(exists) {
            self.plugger.metrics.limited_interfaces(&self.plugger.limits.counts());
        }
        self.reported.retain(|name, _| exists(name));
        self.unreported.retain(|name| exists(name));
        if verify && let Err(error) = self.plugger.ovs.apply(|view| Ok(rows::sweep(view))).await {
            tracing::warn!(error = %error, "failed to remove QoS rows of deleted ports");
            passed.again = true;
        }
        // Skip prepared ports; their ADD applies the limits.
        let plugged = |interface: &Interface| interface.external_id(NETNS).is_some();
        for interface in view.interfaces().filter(Interface::is_pod_port).filter(plugged) {
            let Some(pod) = pod_of(&interface, &pods) else { continue };
            let Some(provider) = provider_of(&interface, &pod) else { continue };
            let object = ObjectRef::pod(&pod.namespace, &pod.name, &pod.uid);
            // Kube-OVN's ports do not record the interface's name.
            let primary = interface
                .external_id(IF_NAME)
                .map_or(provider == crds::keys::DEFAULT_PROVIDER, |name| name == "eth0");
            let limits = limits::read_pod(&pod, &provider, primary).map(|mut limits| {
                // The mirror pass is stateless, so its warning is deduplicated and sent here.
                limits.notes.extend(pod.boolean(&provider, crate::pod::mirror::KEY).err());
                limits
            });
            let limits = self.read(&interface, object.clone(), INVALID, limits).map(|limits| limits.qos);
            let Some(wanted) = limits.or_else(|| rows::read(&view, interface.name())) else { continue };
            if !self.is_due(&view, interface.name(), &wanted, verify) {
                continue;
            }
            // A running CNI call for this container applies the limits itself.
            let lock = interface.external_id(CONTAINER_ID).map(|id| self.plugger.locks.try_lock(id));
            if matches!(lock, Some(None)) {
                passed.again = true;
                continue;
            }
            match self.pod_port(&interface, &pod, object, &wanted, network.userspace).await {
                Ok(changed) => passed.changed += usize::from(changed),
                Err(error) => {
                    tracing::warn!(port = interface.name(), error, "failed to apply QoS; retrying");
                    passed.again = true;
                }
            }
        }
        match self.node_port(&view, verify, network.userspace).await {
            Ok(changed) => passed.changed += usize::from(changed),
            Err(error) => {
                tracing::warn!(port = OVN0, error, "failed to apply QoS; retrying");
                passed.again = true;
            }
        }
        passed
    }

    /// Reports each warning once. Returns `None` for invalid annotations, so that the current limits stay.
    fn read(
        &mut self,
        interface: &Interface,
        object: ObjectRef,
        reason: &'static str,
        limits: Result<Limits, limits::Invalid>,
    ) -> Option<Limits> {
        let (complaint, reason, limits) = match limits {
            Ok(limits) if limits.notes.is_empty() => (String::new(), reason, Some(limits)),
            Ok(limits) => (limits.notes.join("; "), IGNORED, Some(limits)),
            Err(error) => (format!("{error}; until then the limits stay as they are"), reason, None),
        };
        if self.reported.get(interface.name()).map_or("", String::as_str) != complaint {
            if !complaint.is_empty() {
                tracing::warn!(port = interface.name(), complaint, "limits");
                self.plugger.recorder.record(object, EventType::Warning, reason, complaint.clone());
            }
            self.reported.insert(interface.name().to_owned(), complaint);
        }
        limits
    }

    /// Whether a port needs an update or a check.
    fn is_due(&self, view: &View, name: &str, wanted: &PortQos, verify: bool) -> bool {
        if self.unreported.contains(name) {
            return true;
        }
        let known = self.plugger.limits.get(name);
        let settled = match &known {
            None => *wanted == PortQos::default(),
            Some(entry) => entry.wanted == *wanted && !verify,
        };
        !settled || !rows::set(view, name, wanted).is_empty()
    }

    async fn pod_port(
        &mut self,
        interface: &Interface,
        pod: &PodView,
        object: ObjectRef,
        wanted: &PortQos,
        userspace: bool,
    ) -> Result<bool, String> {
        let text = |error: crate::host::netlink::Error| error.to_string();
        let plugger = self.plugger.clone();
        let name = interface.name();
        let internal = interface.column("type").and_then(ovsdb::Value::as_str) == Some("internal");
        let link = if internal { None } else { plugger.host.netlink.link(name).await.map_err(text)? };
        let inside = Inside::open(&plugger.host, interface, link.as_ref()).await.map_err(text)?;
        let before = plugger.limits.get(name).map(|entry| entry.effect);
        let place = PortDevices { name, link: link.as_ref(), end: inside.end(), userspace };
        let (changed, effect) = self.enforce(&place, wanted, before.as_ref()).await?;
        plugger.report_effect(object, FAILED, name, wanted, &effect);
        if changed {
            let message =
                format!("interface={} ingress={} egress={}", inside.name, effect.ingress, effect.egress);
            tracing::info!(pod = pod.name, namespace = pod.namespace, message, "limits changed");
            if effect.missing().next().is_none() {
                let object = ObjectRef::pod(&pod.namespace, &pod.name, &pod.uid);
                plugger.recorder.record(object, EventType::Normal, UPDATED, message);
            }
        }
        Ok(changed)
    }

    /// Applies `wanted` and checks its enforcement. Returns whether the rows changed since the last report, and the
    /// result. Fails while ovs-vswitchd has not applied the change.
    async fn enforce(
        &mut self,
        place: &PortDevices<'_>,
        wanted: &PortQos,
        before: Option<&Effect>,
    ) -> Result<(bool, Effect), String> {
        let plugger = self.plugger.clone();
        let check = async || {
            let settled = settle(&plugger.host.netlink, place.link, place.end, place.userspace, wanted).await;
            settled.map_err(|error| error.to_string())
        };
        // Remove the shaper before its row, so that after a crash the row still leads to it.
        if wanted.policing_rate == 0 {
            check().await?;
        }
        let acted = match plugger.write_rows(place.name, wanted).await? {
            true => {
                self.unreported.insert(place.name.to_owned());
                plugger.ovs.applied().await
            }
            // Do not wait again; a view update triggers the next pass.
            false => plugger.is_applied(),
        };
        let changed = self.unreported.contains(place.name);
        if changed && !acted {
            return Err(NOT_APPLIED.to_owned());
        }
        let mut effect = check().await?;
        for _ in 0..REINSTALLS {
            let first = effect.without_lost(before, wanted);
            // OVS can only reinstall limits on a device in the host namespace.
            if place.link.is_none() || first == *wanted {
                break;
            }
            plugger.reinstall(place.name, &first, wanted).await?;
            effect = check().await?;
        }
        self.unreported.remove(place.name);
        Ok((changed, effect))
    }

    /// Reconciles `ovn0` with the node's annotations.
    async fn node_port(&mut self, view: &View, verify: bool, userspace: bool) -> Result<bool, String> {
        let node: Option<Arc<NodeView>> =
            self.plugger.cluster.nodes.object(&Arc::from(self.plugger.node.as_str()));
        let (Some(node), Some(interface)) = (node, view.interface(OVN0)) else { return Ok(false) };
        let limits =
            limits::read_node(|key| node.annotation(&crds::keys::pod_key(crds::keys::DEFAULT_PROVIDER, key)));
        let object = ObjectRef::node(&node.name, &node.name);
        let limits = self.read(&interface, object.clone(), NODE_FAILED, limits).map(|limits| limits.qos);
        let Some(wanted) = limits.or_else(|| rows::read(view, OVN0)) else { return Ok(false) };
        if !self.is_due(view, OVN0, &wanted, verify) {
            return Ok(false);
        }
        let plugger = self.plugger.clone();
        let before = plugger.limits.get(OVN0).map(|entry| entry.effect.crossed());
        let link = plugger.host.netlink.link(OVN0).await.map_err(|error| error.to_string())?;
        if link.is_none() && interface.ofport().is_none() && wanted != PortQos::default() {
            // ovs-vswitchd has not created the device yet.
            return Err(NOT_APPLIED.to_owned());
        }
        let place = PortDevices { name: OVN0, link: link.as_ref(), end: End::Node, userspace };
        let (changed, effect) = self.enforce(&place, &wanted, before.as_ref()).await?;
        let effect = effect.crossed();
        plugger.report_effect(object, NODE_FAILED, OVN0, &wanted, &effect);
        if changed {
            tracing::info!(ingress = %effect.ingress, egress = %effect.egress, "limits of the node changed");
        }
        Ok(changed)
    }
}

impl Plugger {
    /// Whether ovs-vswitchd has applied all requested changes.
    fn is_applied(&self) -> bool {
        let (asked, acted) = self.ovs.view().configurations();
        acted >= asked
    }

    /// Writes a port's rows, in two steps if necessary. Returns whether anything changed.
    async fn write_rows(&self, name: &str, wanted: &PortQos) -> Result<bool, String> {
        let view = self.ovs.view();
        if rows::set(&view, name, wanted).is_empty() {
            return Ok(false);
        }
        if let Some(first) = rows::before(&view, name, wanted) {
            self.write_step(name, Some(&first), wanted).await?;
            // After a timeout, the kernel check reveals the result.
            self.ovs.applied().await;
        }
        self.write_step(name, None, wanted).await?;
        Ok(true)
    }

    /// Writes the intermediate limits `first`, or else `wanted`.
    async fn write_step(&self, name: &str, first: Option<&PortQos>, wanted: &PortQos) -> Result<(), String> {
        let planner = |view: &View| {
            let mut operations = match first {
                Some(first) => rows::set_first(view, name, first, wanted),
                None => rows::set(view, name, wanted),
            };
            if !operations.is_empty() {
                operations.extend(crate::ovs::plan::ask_for_applying(view));
            }
            Ok(operations)
        };
        self.ovs.apply(planner).await.map_err(|error| error.to_string())
    }

    /// Makes ovs-vswitchd reinstall limits that were changed in the kernel, which it does not notice, by writing
    /// `first` and then `wanted`. Does nothing while ovs-vswitchd is unresponsive, so the rows are right when it
    /// returns.
    async fn reinstall(&self, name: &str, first: &PortQos, wanted: &PortQos) -> Result<(), String> {
        if !self.is_applied() {
            return Err(NOT_APPLIED.to_owned());
        }
        tracing::info!(port = name, "QoS configuration changed externally; reapplying");
        self.write_step(name, Some(first), wanted).await?;
        let let_go = self.ovs.applied().await;
        self.write_step(name, None, wanted).await?;
        if self.ovs.applied().await && let_go { Ok(()) } else { Err(NOT_APPLIED.to_owned()) }
    }

    /// Checks enforcement at the end of an ADD and installs the pod's shaper. Failures become events and do not fail
    /// the pod. Limits that OVS has not installed are left to the reconciler, which can wait.
    pub(crate) async fn enforce_limits(
        &self,
        object: ObjectRef,
        name: &str,
        end: PodEnd<'_>,
        userspace: bool,
        wanted: &PortQos,
    ) {
        if *wanted == PortQos::default() && self.limits.get(name).is_none() {
            return;
        }
        let host = &self.host.netlink;
        let settled = async {
            let link = host.link(name).await?;
            let mut effect = settle(host, link.as_ref(), End::Pod(end), userspace, wanted).await?;
            // ovs-vswitchd removes and reinstalls the policing filter when the link changes, as it just did.
            if !userspace && link.is_some() && effect.egress == super::Enforcement::PodShaper {
                let barrier = crate::ovs::plan::ask_for_applying(&self.ovs.view());
                if self.ovs.commit(barrier.into_iter().collect()).await.is_ok() && self.ovs.applied().await {
                    effect = settle(host, link.as_ref(), End::Pod(end), userspace, wanted).await?;
                }
            }
            Ok::<_, crate::host::netlink::Error>((link.is_some(), effect))
        };
        match settled.await {
            Ok((true, effect)) if effect.without_lost(None, wanted) != *wanted => {
                if self.limits.forget(name) {
                    self.metrics.limited_interfaces(&self.limits.counts());
                }
            }
            Ok((_, effect)) => self.report_effect(object, FAILED, name, wanted, &effect),
            Err(error) => {
                let message = format!("stage=effect error={error}");
                self.recorder.record(object, EventType::Warning, FAILED, message);
            }
        }
    }

    /// Records a port's status and emits one event for each limit that is not enforced.
    fn report_effect(
        &self,
        object: ObjectRef,
        reason: &'static str,
        name: &str,
        wanted: &PortQos,
        effect: &Effect,
    ) {
        if !self.limits.put(name, wanted, effect.clone()) {
            return;
        }
        self.metrics.limited_interfaces(&self.limits.counts());
        for (direction, missing) in effect.missing() {
            let message = format!("stage={direction} error={missing}");
            tracing::warn!(port = name, message, "a limit is not in effect");
            self.recorder.record(object.clone(), EventType::Warning, reason, message);
        }
    }
}
