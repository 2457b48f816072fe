//! Follows the packet of a node or an outside host, which enters through a node. The checks before OVN are those of
//! the Service proxy and of the daemon's table `weir-routed`.

use std::net::IpAddr;

use crds::diagnostics::{ClassRefusal, Hop, Verdict};
use crds::names;

use super::ends::{Destination, Port, Service, prefer};
use super::network::{Packet, Passage, Stage};
use super::outbound::describe_backend;
use super::{Step, Tracer, end, full_name, refuse};
use crate::compile::build::rows;
use crate::compile::tenants::routed::summary::Home;
use crate::model::watched::{Node, Protocol};
use crate::world::ends::{self, Holder};

/// How a client addresses a pod.
#[derive(Clone, Copy, PartialEq)]
enum Entry {
    Pod,
    ClusterIp,
    NodePort,
    LoadBalancer,
}

fn includes<'t>(mut cidrs: impl Iterator<Item = &'t String>, ip: IpAddr) -> bool {
    cidrs.any(|text| rows::parse_net(text).is_some_and(|net| net.contains(&ip)))
}

impl<'a> Tracer<'a> {
    pub(super) fn send_from_outside(&mut self, from: IpAddr, port: Option<(Protocol, u16)>) -> Step<String> {
        let node = self.node_at(from);
        match node {
            Some(node) => self.hop("Node", &node.meta.name, from.to_string()),
            None => self.hop("Host", &from.to_string(), "outside the cluster"),
        }
        self.report.warnings.push("the way to the node and its HostFirewalls are not traced".into());

        let mut packet = Packet::new(from, from, port);
        let (entry, service) = self.enter(&mut packet)?;
        if packet.to.is_ipv4() != from.is_ipv4() {
            return refuse(format!("the destination has no address in the family of {from}"));
        }
        if let Some(service) = service {
            self.check_source_ranges(service, entry, &packet)?;
            match service.spec.vpc.as_ref().filter(|vpc| **vpc != self.world.config().cluster_router) {
                Some(vpc) if entry == Entry::LoadBalancer => {
                    return self.enter_custom_vpc(service, vpc, packet);
                }
                Some(vpc) => {
                    return end(Verdict::Unknown, format!("unknown: the way into Vpc {vpc} is not traced"));
                }
                None => self.choose_endpoint(service, &mut packet)?,
            }
        }

        let Some(target) = self.find_port(packet.to).filter(|it| self.sees_namespace(&it.pod.meta.namespace))
        else {
            return match service {
                Some(_) => Ok(format!("delivered to {}, which is no pod of Weir", packet.destination())),
                None => refuse(format!("no pod or Service that you may see has the address {}", packet.to)),
            };
        };
        if node.is_none() {
            self.check_forwarding(&target, entry, from)?;
        }

        let keeps_address = match entry {
            Entry::Pod => true,
            Entry::ClusterIp => false,
            _ => service.is_some_and(|service| service.spec.external_local),
        };
        if !keeps_address {
            let through = node.map_or(&target.pod.node, |node| &node.meta.name);
            let join = ends::held(self.world, &names::node_port(through));
            packet.from = join.and_then(|it| prefer(it.ips(), from.is_ipv6())).unwrap_or(from);
            self.hop(
                "Node",
                through,
                format!("masquerades it, so the pod sees a join address such as {}", packet.from),
            );
        }
        self.receive(&target, &self.world.config().cluster_router, &packet)
    }

    fn node_at(&self, ip: IpAddr) -> Option<&'a Node> {
        match ends::holder_at(self.world, &self.world.config().node_switch, ip, i64::MAX) {
            Holder::Node(node) => Some(node),
            _ => None,
        }
    }

    /// Gives the packet its destination. For a NodePort, that is the Service's ClusterIP and port.
    fn enter(&self, packet: &mut Packet) -> Step<(Entry, Option<&'a Service>)> {
        let ipv6 = packet.from.is_ipv6();
        let (entry, service, to) = match self.destination()? {
            Destination::Domain(name) => {
                return refuse(format!("{name} is no pod or Service; name its address"));
            }
            Destination::Pod(port) => (Entry::Pod, None, port.address_like(packet.from).ok()),
            Destination::Service(service) => {
                let (spec, has_node_port) =
                    (&service.spec, service.spec.ports.iter().any(|it| it.on_node.is_some()));
                let inner = if has_node_port { Entry::NodePort } else { Entry::ClusterIp };
                match prefer(spec.load_balancer_ips(), ipv6) {
                    Some(ip) => (Entry::LoadBalancer, Some(service), Some(ip)),
                    None => (inner, Some(service), prefer(spec.cluster_ips.iter().copied(), ipv6)),
                }
            }
            Destination::Address(ip) => match self.service_at(ip, packet.port) {
                Some(it) if it.spec.cluster_ips.contains(&ip) => (Entry::ClusterIp, Some(it), Some(ip)),
                Some(it) => (Entry::LoadBalancer, Some(it), Some(ip)),
                None => match self.node_at(ip).and_then(|_| self.node_port(packet)) {
                    Some(it) => {
                        (Entry::NodePort, Some(it), prefer(it.spec.cluster_ips.iter().copied(), ipv6))
                    }
                    None => (Entry::Pod, None, Some(ip)),
                },
            },
        };

        if service.is_some_and(|service| !self.sees_namespace(&service.meta.namespace)) {
            let to = &self.request.destination;
            return refuse(format!("no pod or Service that you may see has the address {to}"));
        }
        let Some(to) = to else { return refuse("the destination has no address in the source's family") };
        packet.to = to;
        packet.port = self.port_for(packet.port, service);
        Ok((entry, service))
    }

    /// The Service that has the packet's port as a NodePort. The packet gets the Service's own port.
    fn node_port(&self, packet: &mut Packet) -> Option<&'a Service> {
        let (protocol, number) = packet.port?;
        let (service, port) = self.view.stores().list::<Service>().find_map(|service| {
            let mut ports = service.spec.ports.iter();
            Some((service, ports.find(|it| it.protocol == protocol && it.on_node == Some(number))?))
        })?;
        packet.port = Some((protocol, port.port));
        Some(service)
    }

    fn check_source_ranges(&mut self, service: &Service, entry: Entry, packet: &Packet) -> Step {
        let (name, ranges) = (full_name(&service.meta), &service.spec.source_ranges);
        if entry == Entry::LoadBalancer && !ranges.is_empty() && !includes(ranges.iter(), packet.from) {
            let detail = format!("loadBalancerSourceRanges does not include {}", packet.from);
            return self.stop("dropped", Hop::new("Service", &name, detail));
        }
        Ok(())
    }

    fn choose_endpoint(&mut self, service: &Service, packet: &mut Packet) -> Step {
        let name = full_name(&service.meta);
        let Some(endpoints) = self.endpoints(service, packet, None) else {
            return self.stop(
                "rejected",
                Hop::new("Service", &name, format!("it has no port for {}", packet.kind())),
            );
        };
        let Some(first) = endpoints.first().copied() else {
            return self.stop("rejected", Hop::new("Service", &name, "it has no ready endpoints"));
        };
        self.hop("Service", &name, describe_backend(first, endpoints.len()));
        packet.send_to(first);
        Ok(())
    }

    /// Checks what a node does before it forwards an outside host's packet.
    fn check_forwarding(&mut self, target: &Port<'_>, entry: Entry, from: IpAddr) -> Step {
        let name = &target.allocation.subnet;
        let Some(subnet) = self.view.subnet(name) else { return Ok(()) };
        let spec = &subnet.spec;
        if spec.vpc != *self.world.config().cluster_router {
            return end(Verdict::Unknown, format!("unknown: the way into Vpc {} is not traced", spec.vpc));
        }

        let is_published = matches!(entry, Entry::NodePort | Entry::LoadBalancer);
        if !is_published {
            self.report.warnings.push(format!("{from} needs a route to this address through a node"));
        }
        let Some(home) = Home::in_segment(self.view, &target.pod.meta.namespace, name) else {
            if spec.private && !includes(spec.allow_subnets.iter(), from) {
                let detail = format!("it is private, and allowSubnets does not include {from}");
                return self.stop("dropped", Hop::new("Subnet", name, detail));
            }
            return Ok(());
        };

        let (routed, tenant) = (home.settings(), home.name());
        if includes(routed.clients_of(tenant).flat_map(|clients| &clients.cidrs), from)
            || (is_published && includes(routed.external_clients_of(tenant), from))
        {
            return Ok(());
        }
        let field = if is_published { "externalClients" } else { "clients.cidrs" };
        let detail = format!("routed.{field} does not include {from}");
        self.stop("dropped", Hop::new("TenantNetworkClass", &home.tenant.class, detail))
    }

    pub(super) fn receive(&mut self, target: &Port<'_>, vpc: &str, packet: &Packet) -> Step<String> {
        let own = &target.allocation;
        let router = names::switch_port(&own.subnet, vpc);
        let outport = Some(&*own.port);
        let passage =
            Passage { packet, switch: &own.subnet, inport: &router, outport, ends: [None, outport] };

        match self.network.decide(&passage, Stage::Ingress) {
            Some(decision) if decision.rule.kind == "TenantNetworkClass" => {
                let detail = ClassRefusal::of_client(packet.from, packet.to).to_string();
                return self.stop("dropped", Hop::new("TenantNetworkClass", &decision.rule.name, detail));
            }
            Some(decision) => self.apply(&decision, Stage::Ingress, packet)?,
            None => {}
        }
        self.hop("Pod", &target.name(), target.place(packet.to));
        Ok(format!("delivered to Pod {} ({})", target.name(), packet.destination()))
    }
}
