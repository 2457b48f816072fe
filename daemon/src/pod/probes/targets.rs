//! Which of the node's pods a connection of the kubelet is meant for.
//!
//! Pods of different VPCs can have the same address. The port, the protocol, and an HTTP request's path and headers
//! tell their probes apart. Probes that are equal in all of these succeed only if they succeed on every such pod.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crate::base::flags::Flags;
use crate::gateway::prefixes;
use crate::gateway::probes::is_isolated;
use crate::host::sys::Namespace;
use crate::kube::{PodView, Probe, ProbeRequest};
use crate::ovs::Interface;
use crate::pod::attachments::pod_of;
use crate::pod::plug::{IF_NAME, NETNS, Plugger, sandbox};

/// A pod in a custom VPC that has a sandbox and probes.
#[derive(Clone)]
pub(super) struct Target {
    pod: Arc<PodView>,
    interface: Interface,
    addresses: Vec<IpAddr>,
}

impl Target {
    /// Its probes and hooks on a port.
    pub(super) fn probes(&self, port: u16) -> impl Iterator<Item = &Probe> {
        self.pod.probes.iter().filter(move |probe| probe.port == port)
    }

    /// Whether it expects this request on a port.
    pub(super) fn expects(&self, port: u16, request: &ProbeRequest) -> bool {
        self.probes(port).any(|probe| probe.request == *request)
    }
}

/// Whether a request that all these pods expect may be sent to each of them.
pub(super) fn can_repeat(pods: &[&Target], port: u16, request: &ProbeRequest) -> bool {
    let mut probes = pods.iter().flat_map(|pod| pod.probes(port));
    matches!(request, ProbeRequest::Tcp | ProbeRequest::Http { .. })
        && !probes.any(|probe| probe.hook && probe.request == *request)
}

/// Looks pods up in the daemon's caches.
pub(super) struct Targets {
    plugger: Arc<Plugger>,
    flags: Arc<Flags>,
    api_server: Option<IpAddr>,
}

impl Targets {
    pub(super) fn new(plugger: Arc<Plugger>, flags: Arc<Flags>) -> Self {
        let api_server = std::env::var("KUBERNETES_SERVICE_HOST").ok().and_then(|host| host.parse().ok());
        Self { plugger, flags, api_server }
    }

    /// The pods with a probe on this address and port.
    pub(super) fn at(&self, to: SocketAddr) -> Vec<Target> {
        let mut found = self.all();
        found.retain(|pod| pod.addresses.contains(&to.ip()) && pod.probes(to.port()).next().is_some());
        if !found.is_empty() && self.other_use(to.ip()).is_some() {
            found.clear();
        }
        found
    }

    /// A pod's network namespace, unless it is gone.
    pub(super) fn namespace(&self, pod: &Target) -> Option<Namespace> {
        sandbox::of(&pod.interface, &self.plugger.host.namespace).ok()
    }

    /// Addresses and subnets come from ports and IP objects, because pod authors can write annotations.
    fn all(&self) -> Vec<Target> {
        let (cluster, view) = (&self.plugger.cluster, self.plugger.ovs.view());
        let pods = cluster.pods.get();
        let target = |interface: Interface| {
            interface.external_id(NETNS)?;
            let pod = pod_of(&interface, &pods).filter(|pod| !pod.finished && !pod.probes.is_empty())?;
            let port = interface.external_id("iface-id")?.into();
            let ip = cluster.ips.object(&port).or_else(|| cluster.fetched_ips.object(&port))?;
            let subnet = cluster.subnets.object(&ip.subnet.as_str().into())?;
            // Kube-OVN's ports have no interface name.
            let primary = match interface.external_id(IF_NAME) {
                Some(name) => name == "eth0",
                None => !port.ends_with(".ovn"),
            };
            let addresses = ip.addresses.clone();
            (primary && is_isolated(&subnet, &self.flags.cluster_router)).then_some(Target {
                pod,
                interface,
                addresses,
            })
        };
        view.interfaces().filter_map(target).collect()
    }

    /// What else the node reaches at an address. A pod must not take such connections over.
    fn other_use(&self, ip: IpAddr) -> Option<String> {
        let cluster = &self.plugger.cluster;
        let within = |cidrs: &str| prefixes(cidrs).iter().any(|cidr| cidr.contains(&ip));
        let (subnets, services) = (cluster.subnets.get().objects, cluster.service_cidrs.get().objects);
        let mut reachable =
            subnets.values().filter(|subnet| !is_isolated(subnet, &self.flags.cluster_router));
        if let Some(subnet) = reachable.find(|subnet| within(&subnet.cidr_block)) {
            return Some(format!("subnet {}", subnet.name));
        }
        if let Some(node) = cluster.nodes.get().objects.values().find(|node| node.internal_ips.contains(&ip))
        {
            return Some(format!("node {}", node.name));
        }
        let mut services = services.values().flat_map(|service| &service.cidrs);
        if within(&self.flags.service_cluster_ip_range) || services.any(|cidr| within(cidr)) {
            return Some("the Service CIDR".to_owned());
        }
        (self.api_server == Some(ip)).then(|| "the API server".to_owned())
    }

    /// The pods whose probes fail or depend on another pod, with the reason and message of an event.
    pub(super) fn warnings(&self) -> Vec<(Arc<PodView>, &'static str, String)> {
        let node = self.plugger.cluster.nodes.object(&self.plugger.node.as_str().into());
        let primary = node.and_then(|node| node.internal_ips.first().map(IpAddr::is_ipv4));
        let all = self.all();
        let mut warnings = Vec::new();
        for target in &all {
            // The kubelet probes the pod's address in the node's primary family.
            let probed = target.addresses.iter().find(|ip| Some(ip.is_ipv4()) == primary);
            let Some(&ip) = probed.or(target.addresses.first()) else { continue };
            let mut warn = |reason, message| warnings.push((target.pod.clone(), reason, message));
            if !self.flags.enable_tproxy {
                let message = "The kubelet cannot reach a pod in a custom VPC, so its HTTP, TCP and gRPC probes and \
                    HTTP hooks fail. Set the chart value agent.probeProxy (--enable-tproxy), or use exec probes";
                warn("ProbeUnreachable", message.to_owned());
            } else if let Some(other) = self.other_use(ip) {
                let message = format!(
                    "Probes and HTTP hooks go to {other}, which also uses {ip}, instead of to this pod. \
                     Give the pod another address, or use exec probes"
                );
                warn("ProbeUnreachable", message);
            } else {
                let twins: Vec<&Target> = all.iter().filter(|other| other.addresses.contains(&ip)).collect();
                for probe in &target.pod.probes {
                    let Some(effect) = conflict(target, probe, &twins) else { continue };
                    let message = format!(
                        "A pod of another VPC on this node is also probed at {}, so {effect}. \
                         Use another port or address, or HTTP probes with different paths or headers",
                        SocketAddr::new(ip, probe.port)
                    );
                    warn("ProbeConflict", message);
                }
            }
        }
        warnings
    }
}

/// How the other pods with the same address affect a probe.
fn conflict(target: &Target, probe: &Probe, twins: &[&Target]) -> Option<&'static str> {
    let expecting = |request| twins.iter().copied().filter(move |pod| pod.expects(probe.port, request));
    let equal: Vec<&Target> = expecting(&probe.request).collect();
    if equal.len() > 1 && !can_repeat(&equal, probe.port, &probe.request) {
        return Some("their equal HTTPS probes, gRPC probes or hooks on that port always fail");
    }
    // A SYN does not show which probe it belongs to, so another pod's TCP probe decides whether it is refused.
    let shared = equal.len() > 1 || expecting(&ProbeRequest::Tcp).any(|pod| pod.pod.uid != target.pod.uid);
    shared.then_some("probes on that port also fail when that pod's fail")
}
