//! The reconcile loop of the external port.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use super::desired::{DesiredPort, OVNEXT, OVNEXT0, STEP};
use super::gateway_probe::GatewayProbe;
use super::netns::NetnsDir;
use super::responder::Responder;
use crate::host::netlink::{Change, Monitor, Netlink, Route};
use crate::host::sys::{Namespace, write_sysctl};
use crate::kube::Subscriptions;
use crate::kube::{EventType, ObjectRef, label_node, ovn_eip_ready};
use crate::node::context::NodeContext;
use crate::node::init::StepError;
use crate::node::reconcile::{Pace, Scheduler};
use crate::ovs::{View, plan};
use crate::pod::plug::conflict::probe;
use crate::pod::plug::container::{Container, Interface};

/// The resync interval.
const RESYNC: Duration = Duration::from_secs(60);
/// The initial retry delay, doubled up to [`RETRY_MAX`].
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// How long the external network's gateway may take to answer.
const GATEWAY: Duration = Duration::from_secs(3);
/// How long ovs-vswitchd may take to make or release the device.
const DEVICE: Duration = Duration::from_secs(5);

/// The external port reconciler.
pub struct ExternalPort {
    context: NodeContext,
    /// The directory of named namespaces.
    place: NetnsDir,
    responder: Option<Responder>,
    /// Whether the network's gateways answer.
    watch: Option<GatewayProbe>,
    /// Netlink events in the namespace.
    monitor: Option<(Namespace, Monitor)>,
    /// The last error reported.
    last_error: Option<String>,
}

fn failed(what: &str, error: impl std::fmt::Display) -> StepError {
    StepError::new(STEP, format!("{what}: {error}"), "check the kube-ovn-cni log; the daemon will retry")
}

/// A fingerprint of the port's OVS state.
fn relevant(view: &View) -> String {
    let port = view.interface(OVNEXT0);
    let columns = ["external_ids", "mac", "mtu_request", "ofport", "error"];
    let seen = columns.map(|column| format!("{:?}", port.as_ref().and_then(|port| port.column(column))));
    format!("{} {seen:?}", view.is_connected())
}

/// ovs-vswitchd creates the device in the host namespace, and again after each restart.
fn concerns(change: &Change) -> bool {
    match change {
        Change::LinkChanged(link) | Change::LinkGone(link) => link.name == OVNEXT0,
        Change::Lost => true,
        _ => false,
    }
}

async fn inside(monitor: Option<&mut (Namespace, Monitor)>) -> Option<Change> {
    match monitor {
        Some((_, monitor)) => monitor.next().await,
        None => std::future::pending().await,
    }
}

async fn gateways_changed(watch: Option<&mut GatewayProbe>) {
    match watch {
        Some(watch) => watch.changed().await,
        None => std::future::pending().await,
    }
}

fn silence(gateway: &IpAddr) -> StepError {
    StepError::new(
        STEP,
        format!("gateway {gateway} of the external network does not answer"),
        "check the Subnet's gateway and that its ProviderNetwork is ready on this node; set \
         disableGatewayCheck if the gateway never answers",
    )
}

impl ExternalPort {
    /// Creates the reconciler.
    pub fn new(context: NodeContext, place: NetnsDir) -> Self {
        Self { context, place, responder: None, watch: None, monitor: None, last_error: None }
    }

    /// Runs until cancelled, then closes the BFD sessions.
    pub async fn run(mut self, changes: broadcast::Receiver<Change>, cancel: CancellationToken) {
        let cluster = self.context.cluster.clone();
        let objects = Subscriptions::default()
            .and(cluster.ovn_eips.subscribe())
            .and(cluster.subnets.subscribe())
            .and(cluster.own_node.subscribe());
        let pace = Pace::new(RESYNC, RETRY, RETRY_MAX);
        let mut scheduler = Scheduler::new(objects, &self.context.ovs.clone(), changes, pace, cancel);
        while let Some(ok) = scheduler.pass(self.pass()).await {
            // Ignore the pass's own writes.
            let seen = relevant(&scheduler.view());
            let (monitor, watch) = (&mut self.monitor, &mut self.watch);
            let within = async {
                tokio::select! {
                    change = inside(monitor.as_mut()) => if change.is_none() { *monitor = None },
                    () = gateways_changed(watch.as_mut()) => {}
                }
            };
            if !scheduler.wait(ok, |view| relevant(view) != seen, concerns, within).await {
                break;
            }
        }
        self.end().await;
    }

    async fn end(&mut self) {
        self.watch = None;
        if let Some(responder) = self.responder.take() {
            responder.stop().await;
        }
    }

    /// Runs one pass and returns whether it succeeded.
    pub async fn pass(&mut self) -> bool {
        let (eips, subnets) = (self.context.cluster.ovn_eips.get(), self.context.cluster.subnets.get());
        // An object that is not listed yet must not count as deleted.
        if !eips.synced || !subnets.synced || !self.context.ovs.view().is_connected() {
            return true;
        }
        let desired = DesiredPort::read(&self.context.node, &eips.objects, |name| {
            subnets.objects.get(name).filter(|subnet| subnet.in_force()).cloned()
        });
        let result = match desired {
            Ok(Some(desired)) => self.ensure(&desired).await,
            Ok(None) => self.leave().await,
            Err(reason) => Err(reason),
        };
        let said = result.as_ref().err().map(ToString::to_string);
        if said != self.last_error {
            match &said {
                Some(message) => {
                    tracing::warn!(message, "failed to configure the external port");
                    let node = ObjectRef::node(&self.context.node, &self.context.node);
                    let kind = EventType::Warning;
                    self.context.recorder.record(node, kind, "ExternalPortFailed", message.clone());
                }
                None => tracing::info!("the external port is up to date"),
            }
            self.context.feed.say("external-port", json!({ "error": said }));
            self.last_error = said;
        }
        result.is_ok()
    }

    async fn ensure(&mut self, desired: &DesiredPort) -> Result<(), StepError> {
        let namespace = self.place.make(OVNEXT).map_err(|error| failed("the namespace ovnext", error))?;
        crate::base::failpoint::done("name the namespace").await;
        self.device(desired, &namespace).await?;
        self.configure(desired, &namespace).await?;
        if !self.responder.as_ref().is_some_and(|responder| responder.serves(&namespace)) {
            self.end().await;
            let responder = Responder::start(&namespace).await;
            self.responder = Some(responder.map_err(|error| failed("UDP port 3784, for BFD", error))?);
        }
        let asked = desired.asked_gateways();
        if !self.watch.as_ref().is_some_and(|watch| watch.serves(&namespace, asked)) {
            self.watch = (!asked.is_empty()).then(|| GatewayProbe::start(&namespace, asked));
        }
        let silent = self.watch.as_mut().map(GatewayProbe::silent).unwrap_or_default();
        if let Some(responder) = &self.responder {
            responder.allow(desired.served(&silent));
        }
        self.report(desired).await?;
        silent.first().map_or(Ok(()), |gateway| Err(silence(gateway)))
    }

    /// Creates the port and moves its device into the namespace, replacing one that died with ovs-vswitchd.
    async fn device(&self, desired: &DesiredPort, namespace: &Namespace) -> Result<(), StepError> {
        let spec = desired.port();
        let make = |view: &View| plan::and_apply(view, |view| plan::ensure_port(view, &spec));
        self.context.ovs.apply(make).await.map_err(|error| failed("OVS", error))?;
        crate::node::init::acted(&self.context.ovs, STEP, OVNEXT0).await?;
        let mut views = self.context.ovs.subscribe();
        let opened =
            views.wait_for(|view| view.interface(OVNEXT0).is_some_and(|port| port.ofport() > Some(0)));
        if tokio::time::timeout(DEVICE, opened).await.is_err() {
            // ovs-vswitchd recreates a deleted device only for a new port.
            self.drop_port().await?;
            return Err(failed(
                "port ovnext0",
                "ovs-vswitchd has not created its device; recreating the port",
            ));
        }
        let netlink = |error: crate::host::netlink::Error| failed("device ovnext0", error);
        let within = Netlink::in_namespace(namespace).await.map_err(netlink)?;
        let here = self.context.host.netlink.link(OVNEXT0).await.map_err(netlink)?;
        let there = within.link(OVNEXT0).await.map_err(netlink)?;
        match (here, there) {
            (Some(here), dead) => {
                if dead.is_some() {
                    within.delete_link(OVNEXT0).await.map_err(netlink)?;
                }
                self.context
                    .host
                    .netlink
                    .move_link(here.index, namespace, None, OVNEXT0)
                    .await
                    .map_err(netlink)
            }
            (None, Some(_)) => Ok(()),
            // The device was deleted, and ovs-vswitchd recreates it only for a new port.
            (None, None) => {
                self.drop_port().await?;
                Err(failed("device ovnext0", "it is gone; recreating the port"))
            }
        }
    }

    async fn drop_port(&self) -> Result<(), StepError> {
        let dropped = self.context.ovs.forget_port(OVNEXT0).await;
        if dropped.map_err(|error| failed("OVS", error))? {
            return Ok(());
        }
        Err(failed("port ovnext0", "ovs-vswitchd has not released it"))
    }

    /// Configures addresses, routes and forwarding.
    async fn configure(&mut self, desired: &DesiredPort, namespace: &Namespace) -> Result<(), StepError> {
        let userspace = self.context.status.borrow().userspace || self.context.ovs.view().is_userspace();
        let plug = |error: crate::pod::plug::PlugError| failed("namespace ovnext", error);
        let mut container = Container::enter(namespace, OVNEXT0, userspace).await.map_err(plug)?;
        if !self.monitor.as_ref().is_some_and(|(of, _)| of == namespace) {
            let runtime = tokio::runtime::Handle::current();
            let monitor = namespace.run_async(move || Monitor::open_on(&runtime)).await;
            let monitor = monitor.map_err(|error| failed("namespace ovnext", error))?;
            let monitor = monitor.map_err(|error| failed("namespace ovnext", error))?;
            self.monitor = Some((namespace.clone(), monitor));
        }
        let settings = namespace.run_async(|| -> std::io::Result<()> {
            // Traffic from VPC routers leaves for the gateway through the device it came in on.
            for (key, value) in [
                ("net/ipv4/ip_forward", "1"),
                ("net/ipv4/conf/all/send_redirects", "0"),
                ("net/ipv4/conf/ovnext0/send_redirects", "0"),
                ("net/ipv4/conf/all/rp_filter", "0"),
                ("net/ipv4/conf/ovnext0/rp_filter", "0"),
            ] {
                write_sysctl(key, value)?;
            }
            // IPv6 is optional.
            if Path::new("/proc/sys/net/ipv6").exists() {
                write_sysctl("net/ipv6/conf/all/forwarding", "1")?;
            }
            Ok(())
        });
        let settings = settings.await.map_err(|error| failed("namespace ovnext", error))?;
        settings.map_err(|error| failed("settings of namespace ovnext", error))?;
        let netlink = |error: crate::host::netlink::Error| failed("namespace ovnext", error);
        let lo = container.netlink.require_link("lo").await.map_err(netlink)?;
        if !lo.up {
            container.netlink.set_up(lo.index).await.map_err(netlink)?;
        }
        // Replacing a route with an identical one causes an event, which would trigger another pass.
        let routes = container.netlink.routes().await.map_err(netlink)?;
        let device = container.netlink.require_link(OVNEXT0).await.map_err(netlink)?.index;
        let leads = |gateway: &IpAddr| {
            let managed = |route: &Route| {
                route.is_default() && route.gateway == Some(*gateway) && route.link == Some(device)
            };
            routes.iter().any(managed)
        };
        let missing = desired.gateways.iter().copied().filter(|gateway| !leads(gateway));
        let interface = Interface {
            name: OVNEXT0.to_owned(),
            mac: desired.mac,
            mtu: desired.mtu,
            addresses: desired.addresses.clone(),
            default_gateways: missing.collect(),
            routes: Vec::new(),
            no_dad: false,
            alias: OVNEXT0.to_owned(),
        };
        let present = container.netlink.addresses(Some(device)).await.map_err(netlink)?;
        let new = desired.addresses.iter().filter(|net| !present.iter().any(|has| has.net == **net));
        let new: Vec<IpAddr> = new.map(ipnet::IpNet::addr).collect();
        if !new.is_empty() {
            let link = container.bring_up(&interface, false).await.map_err(plug)?;
            probe(namespace, &link, desired.mac, &new, &[]).await.map_err(|error| {
                let text = format!("{}: {}", OVNEXT0, error.message);
                StepError::new(
                    STEP,
                    text,
                    "remove the address from that host, or give the OvnEip another one",
                )
            })?;
        }
        let link = container.configure(&interface).await.map_err(plug)?;
        if new.is_empty() && desired.told {
            return Ok(());
        }
        let asked = desired.asked_gateways();
        let silent = container.silent_gateways(&link, asked, GATEWAY).await.map_err(plug)?;
        silent.first().map_or(Ok(()), |gateway| Err(silence(gateway)))
    }

    /// Sets the node label and the OvnEip's ready status.
    async fn report(&self, desired: &DesiredPort) -> Result<(), StepError> {
        let Some(client) = &self.context.client else { return Ok(()) };
        self.label(true).await?;
        if desired.told {
            return Ok(());
        }
        let written = ovn_eip_ready(client, &self.context.node, &desired.uid).await;
        written.map_err(|error| failed("the OvnEip's status", error))
    }

    async fn label(&self, on: bool) -> Result<(), StepError> {
        let Some(client) = &self.context.client else { return Ok(()) };
        let (key, value) = (crds::keys::NODE_EXT_GW_LABEL, if on { "true" } else { "false" });
        if self.label_is(value) != Some(false) {
            return Ok(());
        }
        let labels = BTreeMap::from([(key.to_owned(), Some(value.to_owned()))]);
        let written = label_node(client, &self.context.node, &labels).await;
        written.map_err(|error| failed("the node's label", error))
    }

    /// Whether the node's label has that value; `None` while the node is not known.
    fn label_is(&self, value: &str) -> Option<bool> {
        let own = self.context.cluster.own_node.get();
        let node = own.objects.values().next()?;
        Some(node.labels.get(crds::keys::NODE_EXT_GW_LABEL).is_some_and(|label| label == value))
    }

    /// Removes the port, the namespace and last the label, which marks an unfinished teardown.
    async fn leave(&mut self) -> Result<(), StepError> {
        let there = self.context.ovs.view().interface(OVNEXT0).is_some();
        if !there && self.label_is("true") != Some(true) && self.responder.is_none() {
            return Ok(());
        }
        self.end().await;
        self.clean_up().await?;
        self.label(false).await
    }

    /// Removes the port and the namespace.
    ///
    /// # Errors
    /// The step that fails; it can be called again.
    pub async fn clean_up(&mut self) -> Result<(), StepError> {
        self.monitor = None;
        if self.context.ovs.view().interface(OVNEXT0).is_some() {
            self.drop_port().await?;
        }
        self.place.remove(OVNEXT).map_err(|error| failed("the namespace ovnext", error))?;
        crate::base::failpoint::done("remove the namespace").await;
        Ok(())
    }
}
