//! Follows a packet across a service link.
//!
//! ovn-trace stops at a neighbor that a router has not resolved yet, so each side of the link gets a trace of its own.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result};
use crds::service_link::{ROUTER_PREFIX, SUBNET, SWITCH_PREFIX};
use crds::{Subnet, keys, names};

use super::endpoint::{Destination, Port};
use super::explain::{Outcome, drops};
use super::logical::{self, Step};
use super::packet::{Packet, Protocol};
use super::{Hop, Verdict, tenants};
use crate::cluster::Cluster;

/// Whether a router's port leads to a link.
pub(super) fn leads_to_link(router: &str, port: &str) -> bool {
    [SUBNET, &format!("{SWITCH_PREFIX}{router}")]
        .iter()
        .any(|switch| port == names::router_port(router, switch))
}

/// A node translates an exported Service's ClusterIP before OVN sees the packet.
pub(super) fn translate_on_node(
    cluster: &Cluster,
    destination: &mut Destination,
    protocol: &mut Protocol,
) -> Result<Option<Hop>> {
    let Protocol::Transport(name, number) = *protocol else { return Ok(None) };
    let vip = SocketAddr::new(destination.ip()?, number);
    let mut ports = cluster.service_links()?.into_iter().flat_map(|link| link.ports);
    let Some(port) = ports.find(|port| port.vip == vip && port.protocol == name) else { return Ok(None) };
    destination.address = Some(port.target.ip());
    *protocol = Protocol::Transport(name, port.target.port());
    Ok(Some(Hop::new("Service", &port.service, format!("exported at {}", port.target))))
}

/// A router's port on a switch, as the source of a packet.
fn router_port(cluster: &Cluster, router: &str, switch: &str) -> Result<Port> {
    let name = names::router_port(router, switch);
    let row = tenants::query(cluster, "mac,networks", &["list", "Logical_Router_Port", &name])?;
    let (mac, networks) =
        row.trim().split_once(',').with_context(|| format!("router port {name} not found"))?;
    let ips = Vec::from_iter(networks.split(' ').filter_map(|net| net.split('/').next())).join(",");
    let annotations = [(keys::LOGICAL_SWITCH, switch), (keys::MAC_ADDRESS, mac), (keys::IP_ADDRESS, &ips)];
    let mut port = Port { kind: "Vpc", name, logical: names::switch_port(switch, router), ..Port::default() };
    port.metadata.annotations = Some(annotations.map(|(key, value)| (key.into(), value.into())).into());
    Ok(port)
}

fn mac(port: &Port) -> Option<String> {
    Some(port.annotation(keys::MAC_ADDRESS).to_owned())
}

/// Whether a link's router neither balances, rejects nor drops a packet.
fn is_forwarded_unchanged(steps: &[Step]) -> bool {
    let mut deciding = steps.iter().take_while(|step| step.stage != "lr_in_arp_resolve");
    deciding.all(|step| {
        !drops(step) && !step.actions.contains("reject") && logical::backends(&step.actions).is_empty()
    })
}

/// The way through one link, in the packet's direction.
pub(super) struct Crossing {
    vpc: String,
    /// It leads from the default VPC to the custom one.
    inbound: bool,
    /// The ports that the packet passes: the near router's, the link's two, and the far router's.
    ports: [Port; 4],
}

impl Crossing {
    /// The link to which `router` sends a packet for `to`.
    pub(super) fn find(cluster: &Cluster, router: &str, to: IpAddr) -> Result<Self> {
        let default =
            cluster.find::<Subnet>("", SUBNET)?.context("the service links have no Subnet")?.spec.vpc;
        let inbound = router == default;
        let link = match inbound {
            true => {
                cluster.service_links()?.into_iter().find(|link| link.addresses.contains(&to.to_string()))
            }
            false => cluster.service_link(router)?,
        };
        let link = link.with_context(|| format!("no service link leads from Vpc {router} to {to}"))?;
        let own = format!("{ROUTER_PREFIX}{}", link.vpc);
        let inner = format!("{SWITCH_PREFIX}{}", link.vpc);
        let port = |router, switch| {
            anyhow::Ok(Port { node: link.node.clone(), ..router_port(cluster, router, switch)? })
        };
        let mut ports =
            [port(&link.vpc, &inner)?, port(&own, &inner)?, port(&own, SUBNET)?, port(&default, SUBNET)?];
        if inbound {
            ports.reverse();
        }
        Ok(Self { vpc: link.vpc, inbound, ports })
    }

    /// Traces the link's router. Returns the packet that it sends on, or puts the drop into `outcome`.
    pub(super) fn cross(
        &self,
        cluster: &Cluster,
        outcome: &mut Outcome<'_>,
        raw: &mut String,
    ) -> Result<Option<Packet<'_>>> {
        let [near, entrance, exit, far] = &self.ports;
        let near = &Port { logical: entrance.name.clone(), ..near.clone() };
        let mut packet =
            Packet::new(cluster, near, outcome.received.to, outcome.received.protocol, mac(entrance))?;
        packet.from = outcome.received.from;
        // ovn-trace gives a packet no conntrack state in a router, and its load balancers need one.
        let microflow = format!("{} && ct.trk && ct.new", packet.microflow());
        let trace =
            logical::run_from(cluster, &format!("{ROUTER_PREFIX}{}", self.vpc), &microflow, "new", &[])?;
        *raw += &trace;
        let place = format!("service link on node {}", exit.node);
        let steps = logical::parse(&trace);
        if !self.inbound && is_forwarded_unchanged(&steps) {
            return self.leave(cluster, &packet, &place, outcome, raw);
        }
        match self.backend(&packet, &steps) {
            Ok((backend, protocol)) => {
                let mut next = Packet::new(cluster, exit, backend, protocol, mac(far))?;
                if crds::metadata::ADDRESSES.contains(&packet.to) {
                    let own =
                        tenants::own_address(cluster, &format!("{ROUTER_PREFIX}{}", self.vpc), packet.from)?;
                    next.from = own.map_or(next.from, |(address, _)| address);
                }
                let detail = format!("{place}: backend {}, SNAT to {}", next.destination(), next.from);
                outcome.hops.push(Hop::new("Vpc", &self.vpc, detail));
                Ok(Some(next))
            }
            Err(cause) => {
                self.report_drop(&place, &cause, outcome);
                Ok(None)
            }
        }
    }

    /// The same for a packet that is for no shared Service. The inner switch decides whether it may leave.
    fn leave(
        &self,
        cluster: &Cluster,
        packet: &Packet<'_>,
        place: &str,
        outcome: &mut Outcome<'_>,
        raw: &mut String,
    ) -> Result<Option<Packet<'_>>> {
        let [near, entrance, exit, far] = &self.ports;
        let mut on_switch = Packet::new(cluster, near, packet.to, packet.protocol, mac(entrance))?;
        on_switch.from = packet.from;
        let trace = logical::run(cluster, &on_switch, "new")?;
        *raw += &trace;

        if !logical::parse(&trace).iter().any(|step| step.stage.starts_with("ls_out_")) {
            let cause = format!(
                "{} is not among its serviceLink.sharedServices, and natOutgoing reaches only public addresses and \
                 privateCIDRs, and neither the cluster's own addresses nor blockedCIDRs",
                packet.to
            );
            self.report_drop(place, &cause, outcome);
            return Ok(None);
        }

        let next = Packet::new(cluster, exit, packet.to, packet.protocol, mac(far))?;
        outcome.hops.push(Hop::new("Vpc", &self.vpc, format!("{place}: natOutgoing, SNAT to {}", next.from)));
        Ok(Some(next))
    }

    fn report_drop(&self, place: &str, cause: &str, outcome: &mut Outcome<'_>) {
        outcome.hops.push(Hop::new("Vpc", &self.vpc, place));
        outcome.verdict = Verdict::Dropped;
        outcome.summary = format!("dropped by the service link of Vpc {}: {cause}", self.vpc);
    }

    /// The first backend that the link's router chooses, or why it forwards nothing.
    fn backend(&self, packet: &Packet<'_>, steps: &[Step]) -> Result<(IpAddr, Protocol), String> {
        let mut backend = None::<SocketAddr>;
        for step in steps.iter().take_while(|step| step.stage != "lr_in_arp_resolve") {
            backend = backend.or_else(|| logical::backends(&step.actions).first()?.parse().ok());
            if step.stage == "lr_in_dnat" && step.actions.contains("reject") {
                return Err("the Service has no ready endpoints".into());
            }
            if drops(step) && backend.is_some() {
                return Err(match &*step.stage {
                    "lr_in_policy" if self.inbound => {
                        format!("serviceLink.exportTo does not include {}", packet.from)
                    }
                    stage => format!("OVN's stage {stage} matches {}", step.matching),
                });
            }
        }
        let kind = if self.inbound { "exported" } else { "shared" };
        match (backend, packet.protocol) {
            (Some(backend), Protocol::Transport(name, _)) => {
                Ok((backend.ip(), Protocol::Transport(name, backend.port())))
            }
            _ => Err(format!("no {kind} Service has {} at {}", packet.protocol, packet.to)),
        }
    }
}
