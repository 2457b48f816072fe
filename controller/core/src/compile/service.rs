//! A Service: one VIP per address and port, in the load balancers of its backends' VPC.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crds::{keys, net};

use super::{balancer, pod, rows};
use crate::compile::View;
use crate::model::facts::{EntryFact, Facts, Fields, Gate, Keep, Kind, ObjectRef, RowKey, Table};
use crate::model::objects::{Endpoint, NamedPort, Parsed, ServiceSpec};
use crate::model::strings::digest;
use crate::model::view::{Balancer, SharedUnit, SubnetView};

/// An endpoint with the ports of its slice.
type Backend<'a> = (&'a Endpoint, &'a [NamedPort]);

/// Which backends a client gets.
#[derive(Clone, Copy, PartialEq)]
enum Reach {
    Cluster,
    /// Only those on its node.
    Local,
    /// Those on its node if there are any.
    PreferLocal,
}

struct Service<'a> {
    view: &'a dyn View,
    spec: &'a ServiceSpec,
    object: ObjectRef,
    facts: Facts,
}

pub(super) fn compile(view: &dyn View, namespace: &Arc<str>, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let config = view.config();
    let object = view.stores().get::<Parsed<ServiceSpec>>(namespace, name);
    let Some(spec) = object.map(|object| &object.spec).filter(|_| config.enable_lb) else {
        return facts;
    };
    let rule_vips =
        spec.rule_ips.iter().flat_map(|ip| spec.ports.iter().map(|port| SocketAddr::new(*ip, port.port)));
    let rule_vips: BTreeSet<SocketAddr> = rule_vips.collect();
    facts.keeps.extend(rule_vips.iter().map(|vip| Keep::Entry(Table::LoadBalancer, vip.to_string().into())));
    if spec.cluster_ips.is_empty() {
        return facts;
    }
    let object = ObjectRef::namespaced(Kind::Service, namespace.clone(), name.clone());
    let mut service = Service { view, spec, object, facts };
    match spec.affinity {
        Some(_) if spec.internal_local => service.warn(
            "with internalTrafficPolicy Local, session affinity is a hash of the client IP: it has no \
             timeout, and clients may move when the node's endpoints change",
        ),
        Some(seconds) if seconds > u16::MAX.into() => {
            service.warn("the session affinity timeout is limited to 65535 seconds, OVN's maximum")
        }
        _ => {}
    }
    for (vpc, backends) in service.backends() {
        rows::need(&mut service.facts, SharedUnit::ClusterIps(vpc.clone()));
        for ip in &spec.cluster_ips {
            service.facts.entries.push(rows::address(&balancer::cluster_ip_sets(&vpc), *ip));
            service.vips(
                &vpc,
                *ip,
                if spec.internal_local { Reach::Local } else { Reach::Cluster },
                &backends,
            );
        }
        for ip in spec.ingress_ips.iter().filter(|_| config.lb_prefer_local) {
            service.vips(
                &vpc,
                *ip,
                if spec.external_local { Reach::PreferLocal } else { Reach::Cluster },
                &backends,
            );
        }
    }
    service.facts
}

impl<'a> Service<'a> {
    fn warn(&mut self, message: &str) {
        rows::warning(&mut self.facts, &self.object, &self.spec.uid, "ServiceDegraded", message);
    }

    fn has_router(&self, vpc: &Arc<str>) -> bool {
        *vpc == self.view.config().cluster_router
            || self.view.vpc(vpc).is_some_and(|vpc| !vpc.mirrored && !vpc.never_accepted)
    }

    /// The VPCs that serve the Service, each with the backends that it can reach.
    fn backends(&mut self) -> BTreeMap<Arc<str>, Vec<Backend<'a>>> {
        let slices = self.view.stores().endpoints(&self.object.namespace, &self.object.name);
        let all = slices
            .into_iter()
            .flat_map(|slice| slice.endpoints.iter().map(|endpoint| (endpoint, &*slice.ports)));
        if let Some(vpc) = &self.spec.router {
            if self.has_router(vpc) {
                return [(vpc.clone(), all.collect())].into();
            }
            self.warn(&format!(
                "annotation {}: Vpc {vpc:?} not found, so no load balancer is created",
                keys::LOGICAL_ROUTER
            ));
            return BTreeMap::new();
        }
        let annotated = self.spec.vpc.as_ref().filter(|vpc| self.has_router(vpc));
        let fallback = annotated.unwrap_or(&self.view.config().cluster_router);
        let mut by_vpc: BTreeMap<Arc<str>, Vec<Backend<'a>>> = BTreeMap::new();
        for backend in all {
            by_vpc
                .entry(self.vpc_of(backend.0).unwrap_or_else(|| fallback.clone()))
                .or_default()
                .push(backend);
        }
        if let Some(vpc) = by_vpc.keys().next() {
            // Remembers where to reject connections once the last endpoint is gone.
            let vpc = if by_vpc.contains_key(fallback) { fallback } else { vpc };
            let fields = Fields::Annotations([(keys::VPC.into(), Some(vpc.clone()))].into());
            rows::kube(&mut self.facts, &self.object, &self.spec.uid, Gate::Committed, fields);
        } else {
            let vpcs = self.namespace_subnets().into_iter().map(|subnet| subnet.spec.vpc.as_str().into());
            by_vpc.extend(vpcs.chain([fallback.clone()]).map(|vpc| (vpc, Vec::new())));
        }
        by_vpc.retain(|vpc, _| self.has_router(vpc));
        by_vpc
    }

    /// The VPC of the endpoint's pod, else of the namespace's subnet that contains the address.
    fn vpc_of(&self, endpoint: &Endpoint) -> Option<Arc<str>> {
        let subnet = match &endpoint.pod {
            Some(name) => {
                let all = pod::allocations(self.view, &self.object.namespace, name);
                self.view.subnet(
                    &all.iter().find(|allocation| allocation.ips().any(|ip| ip == endpoint.ip))?.subnet,
                )?
            }
            None => self.namespace_subnets().into_iter().find(|subnet| {
                net::parse_dual_cidrs(&subnet.spec.cidr_block).is_ok_and(|nets| nets.contains(&endpoint.ip))
            })?,
        };
        subnet.is_ovn().then(|| subnet.spec.vpc.as_str().into())
    }

    fn namespace_subnets(&self) -> Vec<Arc<SubnetView>> {
        self.view
            .namespace_subnets(&self.object.namespace)
            .iter()
            .filter_map(|name| self.view.subnet(name))
            .collect()
    }

    /// Adds the VIPs of one address.
    fn vips(&mut self, vpc: &Arc<str>, ip: IpAddr, reach: Reach, backends: &[Backend<'_>]) {
        let backends: Vec<_> =
            backends.iter().filter(|(endpoint, _)| endpoint.ip.is_ipv4() == ip.is_ipv4()).copied().collect();
        let template = (reach != Reach::Cluster).then_some(if ip.is_ipv4() { "ipv4" } else { "ipv6" });
        let affinity = self.spec.affinity.map(|seconds| match template {
            Some(_) => ServiceSpec::DEFAULT_AFFINITY,
            None => u16::try_from(seconds).unwrap_or(u16::MAX),
        });
        for port in &self.spec.ports {
            let balancer = Balancer {
                vpc: vpc.clone(),
                protocol: port.protocol,
                affinity,
                template,
                retransmits: false,
            };
            let (vip, targets) = match reach {
                Reach::Cluster => (SocketAddr::new(ip, port.port).to_string(), self.targets(port, &backends)),
                _ => self.per_node(vpc, ip, port, reach, &backends),
            };
            self.set(balancer.row(self.view.config()), &vip, &targets);
            if affinity.is_some() && template.is_none() {
                self.pass_retransmits(&balancer, &targets);
            }
            if !balancer.is_standard() {
                rows::need(&mut self.facts, SharedUnit::LoadBalancer(balancer));
            }
        }
    }

    /// OVN drops the packet from which it learns a client's backend. The userspace datapath translates
    /// its retransmissions before the affinity lookup, so OVN would learn from each one and drop it
    /// too. A VIP that maps the backend to itself takes them past that stage.
    fn pass_retransmits(&mut self, sticky: &Balancer, targets: &str) {
        let balancer = Balancer { affinity: None, retransmits: true, ..sticky.clone() };
        for target in targets.split_terminator(',') {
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
        let fallback = if reach == Reach::PreferLocal { self.targets(port, backends) } else { String::new() };
        for backend in backends {
            by_node.entry(backend.0.node.clone().unwrap_or_default()).or_default().push(*backend);
        }
        for node in self.view.node_names().iter() {
            let local = self.targets(port, &by_node.remove(node).unwrap_or_default());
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
        let (mut ready, mut draining) = (BTreeSet::new(), BTreeSet::new());
        for (endpoint, ports) in backends {
            let target =
                ports.iter().find(|target| (&target.name, target.protocol) == (&port.name, port.protocol));
            let target = target.map(|target| SocketAddr::new(endpoint.ip, target.port).to_string());
            if endpoint.ready || self.spec.publish_not_ready {
                ready.extend(target);
            } else if endpoint.draining {
                draining.extend(target);
            }
        }
        Vec::from_iter(if ready.is_empty() { draining } else { ready }).join(",")
    }

    fn set(&mut self, row: RowKey, key: &str, value: &str) {
        self.facts.entries.push(EntryFact { row, key: key.into(), value: Some(value.into()) });
    }
}
