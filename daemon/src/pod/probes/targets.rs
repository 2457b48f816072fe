//! Which of the node's pods a connection of the kubelet is meant for.
//!
//! Pods of different VPCs can have the same address. The port, the protocol, and an HTTP request's path and headers
//! distinguish their probes. What they do not distinguish belongs to the pod that was attached first.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::overlap::{self, Overlap, REFERER};
use crate::base::flags::Flags;
use crate::host::hostnet::HostNet;
use crate::host::sys::Namespace;
use crate::kube::{Cluster, PodView, Probe, ProbeRequest};
use crate::ovs::{Interface, Ovs};
use crate::pod::attachments::pod_of;
use crate::pod::plug::desired::DesiredInterface;
use crate::pod::plug::{ATTACHED, IF_NAME, NETNS, Plugger, sandbox};
use crate::routing::prefixes;
use crate::routing::probes::is_isolated;

/// A pod in a custom VPC that has a sandbox and probes.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) pod: Arc<PodView>,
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

/// The oldest pod that gets requests on a port. It also gets those that follow redirects.
pub(super) fn owner(pods: &[Target], port: u16) -> Option<&Target> {
    pods.iter().find(|pod| pod.probes(port).any(|probe| probe.request != ProbeRequest::Tcp))
}

/// Which of the pods with the same address, oldest first, gets a request.
pub(super) fn recipient<'a>(pods: &'a [Target], port: u16, request: &ProbeRequest) -> Option<&'a Target> {
    let ProbeRequest::Http { headers, .. } = request else {
        return pods.iter().find(|pod| pod.expects(port, request));
    };
    if headers.iter().any(|(name, _)| name == REFERER) {
        return owner(pods, port);
    }
    let may_cause = |probe: &Probe| probe.request == *request || !overlap::is_literal(&probe.request);
    let pod = pods.iter().find(|pod| pod.probes(port).any(may_cause));
    // The kubelet repeats an HTTPS hook without TLS if the pod answers in plain HTTP.
    let falls_back = |probe: &Probe| probe.hook && probe.request == ProbeRequest::Https;
    pod.or_else(|| owner(pods, port).filter(|pod| pod.probes(port).any(falls_back)))
}

/// Whether a request would run a hook of `recipient`, such as its shutdown, although it may be meant for another pod.
pub(super) fn is_doubtful_hook(
    pods: &[Target],
    recipient: &Target,
    port: u16,
    request: &ProbeRequest,
) -> bool {
    matches!(request, ProbeRequest::Http { .. })
        && !recipient.pod.deleting
        && recipient.expects(port, request)
        && recipient.probes(port).all(|probe| probe.hook || probe.request != *request)
        && pods.iter().any(|other| other.pod.uid != recipient.pod.uid && other.expects(port, request))
}

/// Looks pods up in the daemon's caches.
pub(crate) struct Targets<'a> {
    pub(super) node: &'a str,
    cluster: &'a Cluster,
    ovs: &'a Ovs,
    host: &'a HostNet,
    flags: &'a Flags,
    api_server: Option<IpAddr>,
}

impl<'a> Targets<'a> {
    pub(super) fn new(plugger: &'a Plugger, flags: &'a Flags) -> Self {
        Self::of(&plugger.node, &plugger.cluster, &plugger.ovs, &plugger.host, flags)
    }

    pub(crate) fn of(
        node: &'a str,
        cluster: &'a Cluster,
        ovs: &'a Ovs,
        host: &'a HostNet,
        flags: &'a Flags,
    ) -> Self {
        let api_server = std::env::var("KUBERNETES_SERVICE_HOST").ok().and_then(|host| host.parse().ok());
        Self { node, cluster, ovs, host, flags, api_server }
    }

    pub(super) fn is_proxied(&self) -> bool {
        self.flags.proxies_probes()
    }

    /// Waits until the caches have the node's pods.
    pub(crate) async fn loaded(&self) {
        let Cluster { pods, ips, subnets, nodes, .. } = self.cluster;
        let mut objects = self.cluster.objects();
        while !(pods.synced() && ips.synced() && subnets.synced() && nodes.synced()) {
            objects.changed().await;
        }
    }

    /// The pods that are probed at an address, oldest first.
    pub(super) fn at(&self, ip: IpAddr) -> Vec<Target> {
        let mut found = self.all();
        // Ports outlive their sandboxes when the node reboots.
        let is_gone = |pod: &Target| {
            matches!(sandbox::of(&pod.interface, &self.host.namespace), Err(sandbox::Absent::Gone))
        };
        found.retain(|pod| pod.addresses.contains(&ip) && !is_gone(pod));
        if !found.is_empty() && self.other_use(ip).is_some() {
            found.clear();
        }
        found
    }

    /// Whether several sandboxes have an address. That of a deleted pod counts, since the kubelet still runs its hooks.
    pub(super) fn is_shared(&self, ip: IpAddr) -> bool {
        let has_it = |interface: &Interface| {
            let mut addresses = interface.external_id("ip").unwrap_or_default().split(',');
            interface.external_id(NETNS).is_some() && addresses.any(|text| text.parse() == Ok(ip))
        };
        self.ovs.view().interfaces().filter(has_it).count() > 1
    }

    /// Where the probes of a pod that is being attached could harm another pod.
    pub(super) fn taken(&self, pod: &PodView, wanted: &DesiredInterface) -> Option<SocketAddr> {
        if wanted.if_name != "eth0" || pod.probes.is_empty() {
            return None;
        }
        let ip = self.probed(&Vec::from_iter(wanted.addresses.iter().map(|net| net.addr())))?;
        let others = self.at(ip);
        let older =
            others.iter().filter(|other| other.pod.uid != pod.uid).flat_map(|other| &other.pod.probes);
        let probe =
            pod.probes.iter().find(|probe| overlap::of(probe, older.clone()) == Some(Overlap::Harmful))?;
        Some(SocketAddr::new(ip, probe.port))
    }

    /// The address of a pod that the kubelet probes: the one in the node's primary family.
    fn probed(&self, addresses: &[IpAddr]) -> Option<IpAddr> {
        let node = self.cluster.nodes.object(&self.node.into());
        let primary = node.and_then(|node| node.internal_ips.first().map(IpAddr::is_ipv4));
        addresses.iter().find(|ip| Some(ip.is_ipv4()) == primary).or(addresses.first()).copied()
    }

    /// A pod's network namespace, unless it is gone.
    pub(super) fn namespace(&self, pod: &Target) -> Option<Namespace> {
        sandbox::of(&pod.interface, &self.host.namespace).ok()
    }

    /// All pods, oldest first. Ages, addresses and subnets come from ports and IP objects, because pod authors can write
    /// annotations, and can create a pod long before they choose its node and address.
    fn all(&self) -> Vec<Target> {
        let (cluster, view) = (self.cluster, self.ovs.view());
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
            // A pod can leave out one of its addresses, and must not be probed there.
            let configured = prefixes(interface.external_id("ip")?);
            let mut addresses = ip.addresses.clone();
            addresses.retain(|ip| configured.contains(&(*ip).into()));
            (primary && is_isolated(&subnet, &self.flags.cluster_router)).then_some(Target {
                pod,
                interface,
                addresses,
            })
        };
        let mut all: Vec<Target> = view.interfaces().filter_map(target).collect();
        // Ports without a time are from an earlier release. OVS numbers ports in ascending order.
        all.sort_by_cached_key(|Target { interface, .. }| {
            (interface.external_id(ATTACHED).and_then(|time| time.parse::<i64>().ok()), interface.ofport())
        });
        all
    }

    /// What else the node reaches at an address. A pod must not take such connections over.
    fn other_use(&self, ip: IpAddr) -> Option<String> {
        let cluster = self.cluster;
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
        let all = self.all();
        let mut warnings = Vec::new();
        for target in &all {
            let Some(ip) = self.probed(&target.addresses) else { continue };
            let mut warn = |reason, message| warnings.push((target.pod.clone(), reason, message));
            if !self.is_proxied() {
                let message = "The kubelet cannot reach a pod in a custom VPC, so its HTTP, TCP and gRPC probes and \
                    HTTP hooks fail. Remove --enable-tproxy=false from the daemon, or use exec probes";
                warn("ProbeUnreachable", message.to_owned());
            } else if let Some(other) = self.other_use(ip) {
                let message = format!(
                    "Probes and HTTP hooks go to {other}, which also uses {ip}, instead of to this pod. \
                     Give the pod another address, or use exec probes"
                );
                warn("ProbeUnreachable", message);
            } else {
                let older = all.iter().take_while(|other| other.pod.uid != target.pod.uid);
                let older =
                    older.filter(|other| other.addresses.contains(&ip)).flat_map(|other| &other.pod.probes);
                for probe in
                    target.pod.probes.iter().filter(|probe| overlap::of(probe, older.clone()).is_some())
                {
                    let message = format!(
                        "An older pod of another VPC on this node is also probed at {}, so this pod's probes and \
                         hooks on that port may not reach it. Use another port or address, or HTTP probes with \
                         different paths or headers",
                        SocketAddr::new(ip, probe.port)
                    );
                    warn("ProbeConflict", message);
                }
            }
        }
        warnings
    }
}
