//! Services of the VPC that clients in the default VPC may reach.
//!
//! Pod addresses are ambiguous there, so each port of a Service and of its pods gets a port of the link's address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use crds::ExportClients;
use crds::service_link::ExportedPort;

use super::backends::{self, Backend, Place};
use super::balancers::{self, LinkBalancer};
use super::listing::{self, ListedPod};
use super::target_ports::{Ports, TargetPorts};
use super::{Link, ports, settings};
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{Outcome, Problem, problem};
use crate::compile::lookup::pods;
use crate::model::compiled::Facts;
use crate::model::projected::Balancer;
use crate::model::watched::{NamedPort, Parsed, Protocol, ServiceSpec};

/// The most ports of a link's Services, and of their endpoints. They bound what a tenant adds to the default VPC and to
/// the link's node.
pub(super) const MOST_SERVICE_PORTS: usize = 128;
const MOST_ENDPOINT_PORTS: usize = 1024;
/// The most addresses of former endpoints whose connections a link keeps. It bounds an annotation of its Vip.
const MOST_FORMER_ENDPOINTS: usize = 1024;

#[derive(Default)]
pub(super) struct Exports {
    pub(super) ports: Vec<ExportedPort>,
    /// The addresses of each Service's present and former pods.
    pub(super) backends: BTreeMap<String, BTreeSet<IpAddr>>,
    pub(super) target_ports: TargetPorts,
    /// Each with the namespace of its Service.
    pub(super) problems: Vec<(String, Problem)>,
}

struct Export<'a> {
    /// `NAMESPACE/NAME`.
    name: &'a str,
    service: &'a Parsed<ServiceSpec>,
    backends: Vec<Backend<'a>>,
    /// The endpoints that are no pods of this VPC.
    foreign: Vec<Backend<'a>>,
}

/// Names a port: its Service, its pod if it is a pod's, its protocol and its number.
type Key<'a> = (&'a str, Option<&'a str>, Protocol, u16);

impl<'a> Export<'a> {
    fn find(link: &Link<'a>, name: &'a str) -> Outcome<Self> {
        let service = settings::service(link.view, "exportedServices", name)?;
        let refuse = |why: &str| problem("NotAllowed", format!("Service {name} is not exported: {why}"));
        if link.settings.export_to == ExportClients::default() {
            return refuse("serviceLink.exportTo, which an administrator sets, names no clients");
        }
        if service.spec.ports.is_empty() {
            return refuse("it has no ports");
        }

        let is_foreign = |it: &Backend<'_>| it.place == Place::Elsewhere || it.endpoint.pod.is_none();
        let all = backends::of(link.view, service, link.name());
        let (foreign, mut backends): (Vec<_>, Vec<_>) = all.into_iter().partition(is_foreign);
        backends.retain(|backend| backend.place == Place::Inside);
        Ok(Self { name, service, backends, foreign })
    }

    fn check_foreign(&self) -> Outcome {
        let Some(backend) = self.foreign.first() else { return Ok(()) };
        let name = self.name;
        let ip = backend.endpoint.ip;
        problem(
            "NotAllowed",
            format!("Service {name} is not exported in full: its endpoint {ip} is not a pod in this network"),
        )
    }

    /// Leaves out the endpoints beyond a number of ports. Ready ones go first, and among them those that were served.
    fn limit_endpoints(&mut self, link: &Link<'_>, most_ports: usize) -> Outcome {
        if self.pod_keys().count() <= most_ports {
            return Ok(());
        }

        let served = link.history.endpoints.get(self.name);
        self.backends.sort_by_key(|Backend { endpoint, .. }| {
            let is_new = served.is_none_or(|served| !served.contains(&endpoint.ip));
            (!endpoint.ready, is_new, endpoint.pod.clone())
        });
        let mut ports = 0;
        self.backends.retain(|backend| {
            ports += backend.ports.len();
            ports <= most_ports
        });
        self.backends.sort_by_key(|backend| backend.endpoint.ip);

        let name = self.name;
        problem(
            "QuotaExceeded",
            format!(
                "Service {name} is not exported in full: a network exports at most {MOST_ENDPOINT_PORTS} ports of endpoints"
            ),
        )
    }

    /// Whether the default VPC may serve the ClusterIPs itself: with its own pods, or to reject connections.
    fn is_served_by_default_vpc(&self, link: &Link<'_>) -> bool {
        let view = link.view;
        let namespace = &self.service.meta.namespace;
        let is_there = |Backend { endpoint, .. }: &Backend<'_>| {
            let addresses = |pod| pods::addresses_in(view, namespace, pod, &view.config().cluster_router);
            endpoint.pod.as_deref().is_some_and(|pod| addresses(pod).contains(&endpoint.ip))
        };
        (self.backends.is_empty() || self.foreign.iter().any(is_there))
            && !view.stores().is_enclosed(namespace)
    }

    fn key(&self, backend: Option<&Backend<'a>>, port: &NamedPort) -> Key<'a> {
        (self.name, backend.and_then(|backend| backend.endpoint.pod.as_deref()), port.protocol, port.port)
    }

    fn service_keys(&self) -> impl Iterator<Item = Key<'a>> {
        self.service.spec.ports.iter().map(|port| self.key(None, port))
    }

    fn pod_keys(&self) -> impl Iterator<Item = Key<'a>> {
        self.backends
            .iter()
            .flat_map(|backend| backend.ports.iter().map(|port| self.key(Some(backend), port)))
    }

    fn target_ports(&self) -> Ports {
        self.pod_keys().map(|(_, _, protocol, port)| (protocol, port)).collect()
    }

    /// Makes the ClusterIPs work in the default VPC.
    fn serve_cluster_ips(
        &self,
        link: &Link<'_>,
        numbers: &BTreeMap<Key<'a>, u16>,
        facts: &mut Facts,
    ) -> Vec<ExportedPort> {
        let view = link.view;
        let spec = &self.service.spec;
        let mut exported = Vec::new();
        if self.is_served_by_default_vpc(link) {
            return exported;
        }
        for (ip, port) in spec.cluster_ips.iter().flat_map(|ip| spec.ports.iter().map(|port| (*ip, port))) {
            let number = numbers.get(&self.key(None, port)).copied();
            let Some(target) = link.address_like(ip).zip(number).map(SocketAddr::from) else { continue };
            let vip = SocketAddr::new(ip, port.port);
            LinkBalancer::own(link, port.protocol, spec.affinity.is_some()).attach(link, facts).serve(
                view,
                target,
                backends::serving(&self.backends, ip, port),
                facts,
            );
            let default =
                Balancer::standard(&view.config().cluster_router).find(|it| it.protocol == port.protocol);
            let row = default.map(|balancer| balancer.shard_of(view, ip).row(view.config()));
            facts.entries.extend(row.map(|row| balancers::entry(row, vip, [target])));
            exported.push(ExportedPort::new(self.name, port.protocol.name(), vip, target));
        }
        exported
    }

    /// Makes each pod reachable by itself.
    fn serve_pods(
        &self,
        link: &Link<'_>,
        numbers: &BTreeMap<Key<'a>, u16>,
        facts: &mut Facts,
    ) -> Vec<ListedPod<'a>> {
        let mut listed = Vec::new();
        let mut served = BTreeSet::new();
        for backend in &self.backends {
            let Some(address) = link.address_like(backend.endpoint.ip) else { continue };
            let mut ports = Vec::new();
            for port in backend.ports {
                let Some(number) = numbers.get(&self.key(Some(backend), port)).copied() else { continue };
                let vip = SocketAddr::new(address, number);
                // Several ports of a Service may have one target port.
                if served.insert(vip) {
                    let target = SocketAddr::new(backend.endpoint.ip, port.port);
                    LinkBalancer::own(link, port.protocol, false).attach(link, facts).serve(
                        link.view,
                        vip,
                        [target],
                        facts,
                    );
                }
                ports.push(NamedPort { port: number, ..port.clone() });
            }
            listed.push(ListedPod { endpoint: backend.endpoint, address, ports });
        }
        listed
    }
}

pub(super) fn serve<'a>(
    link: &Link<'a>,
    entries: &'a [String],
    generated: &mut Generated<'_>,
    facts: &mut Facts,
) -> Exports {
    let mut exports = Exports::default();
    let admitted = admit(link, entries, &mut exports.problems);
    let mut numbers = ports::assign(admitted.iter().flat_map(Export::service_keys), ports::OF_SERVICES);
    numbers.extend(ports::assign(admitted.iter().flat_map(Export::pod_keys), ports::OF_PODS));

    exports.backends = connected(link, &admitted);
    let target_ports = admitted.iter().map(|export| (export.name.to_owned(), export.target_ports()));
    exports.target_ports = link.history.ports.next(target_ports.collect());
    for export in &admitted {
        exports.ports.extend(export.serve_cluster_ips(link, &numbers, facts));
        let pods = export.serve_pods(link, &numbers, facts);
        if let Err(problem) = listing::generate(link, export.service, &pods, generated, facts) {
            exports.problems.push((export.service.meta.namespace.to_string(), problem));
        }
    }
    exports
}

/// By Service, the addresses of its pods, and of former ones that still exist.
fn connected(link: &Link<'_>, exports: &[Export<'_>]) -> BTreeMap<String, BTreeSet<IpAddr>> {
    let present = |export: &Export<'_>| export.backends.iter().map(|backend| backend.endpoint.ip).collect();
    let mut connected: BTreeMap<String, BTreeSet<IpAddr>> =
        exports.iter().map(|export| (export.name.into(), present(export))).collect();

    // The link's filter sees only addresses. A removed export must not live on through another's former endpoints.
    let history = &link.history.endpoints;
    let removed = history.iter().filter(|(name, _)| !connected.contains_key(*name));
    let revoked: BTreeSet<&IpAddr> = removed.flat_map(|(_, addresses)| addresses).collect();
    let stays = |ip: &IpAddr| {
        !revoked.contains(ip)
            && link.subnets.iter().any(|(subnet, _)| link.view.holder(subnet, *ip).is_some())
    };

    let mut room = MOST_FORMER_ENDPOINTS;
    for (name, addresses) in &mut connected {
        let Some(earlier) = history.get(name) else { continue };
        let former: Vec<IpAddr> = earlier.difference(addresses).copied().filter(stays).take(room).collect();
        room -= former.len();
        addresses.extend(former);
    }
    connected
}

/// The Services that can be exported, in the order of the list, until the limits are reached.
fn admit<'a>(
    link: &Link<'a>,
    entries: &'a [String],
    problems: &mut Vec<(String, Problem)>,
) -> Vec<Export<'a>> {
    let mut admitted = Vec::new();
    let mut seen = BTreeSet::new();
    let mut service_ports = 0;
    let mut endpoint_ports = 0;
    for name in entries.iter().map(|entry| entry.trim()).filter(|name| seen.insert(*name)) {
        let outcome = Export::find(link, name).and_then(|mut export| {
            if service_ports + export.service_keys().count() > MOST_SERVICE_PORTS {
                return problem(
                    "QuotaExceeded",
                    format!("Service {name} is not exported: a network exports at most {MOST_SERVICE_PORTS} ports of Services"),
                );
            }

            let complete = export.limit_endpoints(link, MOST_ENDPOINT_PORTS - endpoint_ports).and(export.check_foreign());
            service_ports += export.service_keys().count();
            endpoint_ports += export.pod_keys().count();
            admitted.push(export);
            complete
        });
        if let Err(problem) = outcome {
            problems.push((name.split('/').next().unwrap_or_default().into(), problem));
        }
    }
    admitted
}
