//! A Service: one VIP per address and port, in the load balancers of its backends' VPC.

mod announce;
mod backends;
mod load_balancer;
pub(super) mod pools;
mod router;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crds::{hints, net};

use super::{balancer, lb_rule, rows};
use crate::compile::View;
use crate::model::cost;
use crate::model::facts::{EntryFact, Facts, Keep, Kind, ObjectRef, RowKey, Table};
use crate::model::isolation::{OVER_BUDGET, RESTRICTED};
use crate::model::objects::{Endpoint, NamedPort, Node, Parsed, ServiceSpec};
use crate::model::strings::digest;
use crate::model::view::{Balancer, SharedUnit};

/// The flows of a VIP without its backends.
const VIP_FLOWS: u64 = 10;
/// How many backends in another node's template variable cost as much as one in a flow.
const BACKENDS_PER_VALUE: usize = 16;

#[derive(Clone, Copy)]
struct Backend<'a> {
    endpoint: &'a Endpoint,
    /// The endpoint's address, or beside another plugin that of its pod's attachment.
    ip: IpAddr,
    /// The ports of its slice.
    ports: &'a [NamedPort],
    /// It is known to be a pod of the Service's namespace, in the VPC that serves it.
    own: bool,
}

/// A VPC and a Service's backends there.
type Home<'a> = (&'a Arc<str>, &'a [Backend<'a>]);

/// Which backends a client gets.
#[derive(Clone, Copy, PartialEq)]
enum Reach {
    Cluster,
    /// Only those on its node.
    Local,
    /// Those on its node if there are any.
    PreferLocal,
    /// Those that topology hints assign to its node or zone.
    Hinted,
}

struct Service<'a> {
    view: &'a dyn View,
    spec: &'a ServiceSpec,
    object: ObjectRef,
    restricted: bool,
    facts: Facts,
}

pub(super) fn compile(view: &dyn View, Parsed { meta, spec }: &Parsed<ServiceSpec>) -> Facts {
    let mut facts = Facts::default();
    let config = view.config();
    let restricted = view.stores().is_restricted(&meta.namespace);
    let rule_vips = spec
        .rule_ips
        .iter()
        .filter(|_| !restricted && config.enable_lb)
        .flat_map(|ip| spec.ports.iter().map(|port| SocketAddr::new(*ip, port.port)));
    let rule_vips: BTreeSet<SocketAddr> = rule_vips.collect();
    facts.keeps.extend(rule_vips.iter().map(|vip| Keep::Entry(Table::LoadBalancer, vip.to_string().into())));
    if spec.cluster_ips.is_empty() {
        return facts;
    }
    let object = ObjectRef::namespaced(Kind::Service, meta.namespace.clone(), meta.name.clone());
    let mut service = Service { view, spec, object, restricted, facts };
    if !config.enable_lb {
        service.load_balancer(meta, Some((&config.cluster_router, &[])));
        return service.facts;
    }
    match spec.affinity {
        Some(_) if spec.internal_local => service.warn(
            "with internalTrafficPolicy Local, session affinity is a hash of the client IP: it has no \
             timeout, and clients may move when the node's endpoints change",
        ),
        Some(_) if !balancer::learns_clients(view) => service.warn(
            "with this OVN on the userspace datapath, session affinity is a hash of the client IP: it has no \
             timeout, and clients may move when the endpoints change",
        ),
        Some(seconds) if seconds > u16::MAX.into() => {
            service.warn("the session affinity timeout is limited to 65535 seconds, OVN's maximum")
        }
        _ => {}
    }
    let serves_ingress = config.lb_prefer_local && !spec.ingress_ips.is_empty();
    if serves_ingress && spec.source_ranges {
        service.warn(
            "OVN cannot apply loadBalancerSourceRanges, so only the nodes serve the LoadBalancer addresses",
        );
    }
    let mut by_vpc = service.backends();
    by_vpc.retain(|vpc, backends| {
        let reach = service.reach(backends);
        if restricted && !service.is_harmless(vpc, reach, backends.len()) {
            return false;
        }
        rows::need(&mut service.facts, SharedUnit::ClusterIps(vpc.clone()));
        for ip in &spec.cluster_ips {
            service.facts.entries.push(rows::address(&balancer::cluster_ip_sets(vpc), *ip));
            service.vips(vpc, *ip, reach, backends);
        }
        let reach = if spec.external_local { Reach::PreferLocal } else { Reach::Cluster };
        for ip in spec.ingress_ips.iter().filter(|_| serves_ingress && !spec.source_ranges) {
            service.vips(vpc, *ip, reach, backends);
        }
        true
    });
    let home = spec.load_balancer.as_ref().and_then(|_| service.home(&by_vpc));
    service.load_balancer(meta, home);
    service.facts
}

impl Service<'_> {
    fn warn(&mut self, message: &str) {
        rows::warning(&mut self.facts, &self.object, &self.spec.uid, "ServiceDegraded", message);
    }

    /// Which backends the clients of a ClusterIP get.
    fn reach(&mut self, backends: &[Backend<'_>]) -> Reach {
        if self.spec.internal_local {
            return Reach::Local;
        }
        if backends.iter().all(|backend| backend.endpoint.hints.is_none()) {
            return Reach::Cluster;
        }
        if self.spec.affinity.is_some() {
            self.warn("with session affinity, trafficDistribution and topology hints have no effect on pods");
            return Reach::Cluster;
        }
        Reach::Hinted
    }

    /// The ready backends that are meant for a node.
    fn hinted<'b>(&self, node: &str, backends: &[Backend<'b>]) -> Vec<Backend<'b>> {
        let zone =
            self.view.stores().named::<Node>(node).and_then(|node| node.meta.labels.get(hints::ZONE_LABEL));
        let mut ready: Vec<_> = backends.iter().filter(|backend| backend.endpoint.ready).copied().collect();
        hints::retain_closest(
            &mut ready,
            |it| it.endpoint.hints.as_deref(),
            node,
            zone.map_or("", |zone| zone),
        );
        ready
    }

    /// Checks that a restricted namespace's Service is within the budget, and captures no address of a subnet.
    fn is_harmless(&mut self, vpc: &Arc<str>, reach: Reach, backends: usize) -> bool {
        let (view, spec) = (self.view, self.spec);
        let nodes = if reach == Reach::Cluster { 0 } else { view.node_names().len() };
        // With hints, every node may get every backend.
        let nodes =
            if reach == Reach::Hinted { nodes * backends.div_ceil(BACKENDS_PER_VALUE) } else { nodes };
        let external = if spec.load_balancer.is_some() { spec.cluster_ips.len() } else { 0 };
        let vips = spec.ports.len() * (spec.cluster_ips.len() + spec.ingress_ips.len().max(external));
        let flows = vips as u64 * (VIP_FLOWS + cost::VALUE * (backends + nodes) as u64);
        let budget = view.stores().isolation().flow_budget;
        let contains = |name: &&Arc<str>| {
            let nets =
                view.subnet(name).and_then(|subnet| net::parse_dual_cidrs(&subnet.spec.cidr_block).ok());
            nets.is_some_and(|nets| spec.cluster_ips.iter().any(|ip| nets.contains(ip)))
        };
        let (reason, problem) = if cost::exceeds(flows, budget) {
            (OVER_BUDGET, format!("its ports and endpoints need more than --flow-budget={budget} flows"))
        } else if *vpc != view.config().cluster_router
            && let Some(subnet) = view.vpc_subnets(vpc).iter().find(contains)
        {
            (RESTRICTED, format!("its ClusterIP is an address of Subnet {subnet}"))
        } else {
            return true;
        };
        rows::warning(
            &mut self.facts,
            &self.object,
            &spec.uid,
            reason,
            &format!("{problem}, so Vpc {vpc} does not serve it"),
        );
        false
    }

    /// Adds the VIPs of one address.
    fn vips(&mut self, vpc: &Arc<str>, ip: IpAddr, reach: Reach, backends: &[Backend<'_>]) {
        let backends: Vec<_> =
            backends.iter().filter(|backend| backend.ip.is_ipv4() == ip.is_ipv4()).copied().collect();
        let template = (reach != Reach::Cluster).then_some(if ip.is_ipv4() { "ipv4" } else { "ipv6" });
        let affinity = self.spec.affinity.map(|seconds| match template {
            Some(_) => ServiceSpec::DEFAULT_AFFINITY,
            None => u16::try_from(seconds).unwrap_or(u16::MAX),
        });
        for port in &self.spec.ports {
            if let Some(rule) = lb_rule::serving(self.view, vpc, ip, Some((port.protocol, port.port))) {
                self.warn(&format!(
                    "SwitchLBRule {} serves port {} of {ip} in Vpc {vpc} instead",
                    rule.name, port.port
                ));
                continue;
            }
            let balancer = Balancer {
                vpc: vpc.clone(),
                protocol: port.protocol,
                affinity,
                template,
                retransmits: false,
                shard: None,
            }
            .shard_of(self.view, ip);
            let (vip, targets) = match reach {
                Reach::Cluster => (SocketAddr::new(ip, port.port).to_string(), self.targets(port, &backends)),
                _ => self.per_node(vpc, ip, port, reach, &backends),
            };
            self.set(balancer.row(self.view.config()), &vip, &targets);
            let maybe_userspace = self.view.stores().datapath().userspace != Some(false);
            if affinity.is_some()
                && template.is_none()
                && maybe_userspace
                && balancer::learns_clients(self.view)
            {
                self.pass_retransmits(&balancer, &targets, &backends);
            }
            if !balancer.is_standard() {
                rows::need(&mut self.facts, SharedUnit::LoadBalancer(balancer));
            }
        }
    }

    /// OVN drops the packet from which it learns a client's backend. The userspace datapath translates
    /// its retransmissions before the affinity lookup, so OVN would learn from each one and drop it
    /// too. A VIP that maps the backend to itself takes them past that stage. Only the namespace's own pods
    /// get one, since any other address may be someone else's VIP.
    fn pass_retransmits(&mut self, sticky: &Balancer, targets: &str, backends: &[Backend<'_>]) {
        let own: BTreeSet<IpAddr> = backends.iter().filter(|it| it.own).map(|it| it.ip).collect();
        let is_own =
            |target: &&str| target.parse().is_ok_and(|target: SocketAddr| own.contains(&target.ip()));
        let balancer = Balancer { affinity: None, retransmits: true, ..sticky.clone() };
        for target in targets.split_terminator(',').filter(is_own) {
            self.set(balancer.row(self.view.config()), target, target);
        }
        rows::need(&mut self.facts, SharedUnit::LoadBalancer(balancer));
    }

    /// Adds each node's backends as template variables, and returns the VIP and backends that refer to them.
    /// The VIP is a variable too, since a template cannot hold an IPv6 literal. A node without backends gets
    /// an empty list: ovn-controller 25.03 can miss the removal of a variable and keep its flows.
    fn per_node(
        &mut self,
        vpc: &str,
        ip: IpAddr,
        port: &NamedPort,
        reach: Reach,
        backends: &[Backend<'_>],
    ) -> (String, String) {
        let id = digest(&(vpc, ip, port.protocol, port.port));
        let [vip_variable, targets_variable] =
            ["vip", "backends"].map(|what| format!("{}{what}_{id}", balancer::VARIABLE));
        let mut by_node: BTreeMap<Arc<str>, Vec<Backend<'_>>> = BTreeMap::new();
        let fallback = if reach == Reach::Local { String::new() } else { self.targets(port, backends) };
        for backend in backends {
            by_node.entry(backend.endpoint.node.clone().unwrap_or_default()).or_default().push(*backend);
        }
        for node in self.view.node_names().iter() {
            let near = if reach == Reach::Hinted {
                self.hinted(node, backends)
            } else {
                by_node.remove(node).unwrap_or_default()
            };
            let local = self.targets(port, &near);
            let Some(chassis) = self.view.node(node).and_then(|node| node.chassis.clone()) else { continue };
            let row = RowKey::new(Table::ChassisTemplateVar, chassis.clone());
            self.set(row.clone(), &vip_variable, &ip.to_string());
            self.set(row, &targets_variable, if local.is_empty() { &fallback } else { &local });
            rows::need(&mut self.facts, SharedUnit::ChassisVariables(chassis));
        }
        (format!("^{vip_variable}:{}", port.port), format!("^{targets_variable}"))
    }

    /// The ready backends of a port or, as in kube-proxy, the draining ones if none is ready.
    fn targets(&self, port: &NamedPort, backends: &[Backend<'_>]) -> String {
        let texts = self.serving(port, backends).into_iter().map(|target| target.to_string());
        Vec::from_iter(BTreeSet::from_iter(texts)).join(",")
    }

    /// The same as addresses.
    fn serving(&self, port: &NamedPort, backends: &[Backend<'_>]) -> BTreeSet<SocketAddr> {
        let (mut ready, mut draining) = (BTreeSet::new(), BTreeSet::new());
        for Backend { endpoint, ip, ports, .. } in backends {
            let target =
                ports.iter().find(|target| (&target.name, target.protocol) == (&port.name, port.protocol));
            let target = target.map(|target| SocketAddr::new(*ip, target.port));
            if endpoint.ready || self.spec.publish_not_ready {
                ready.extend(target);
            } else if endpoint.draining {
                draining.extend(target);
            }
        }
        if ready.is_empty() { draining } else { ready }
    }

    fn set(&mut self, row: RowKey, key: &str, value: &str) {
        self.facts.entries.push(EntryFact { row, key: key.into(), value: Some(value.into()) });
    }
}
