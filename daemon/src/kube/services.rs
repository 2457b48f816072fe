//! Services and their endpoints, for the Service proxy and for moving UDP flows.

use std::net::{IpAddr, SocketAddr};

use crds::hints::{Hints, ZONE_LABEL};
use ipnet::IpNet;
use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::cluster::resource;
use super::reflect::Reflector;
use super::views::{list, named, text};

/// Leaves out the Services and EndpointSlices that another proxy serves, or that need none.
const SELECTOR: &str = "!service.kubernetes.io/service-proxy-name,!service.kubernetes.io/headless";
/// Kubernetes' default and maximum affinity timeouts, in seconds.
const AFFINITY: (u64, u64) = (10_800, 86_400);

/// The protocol of a Service port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// The name in nftables.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }

    /// The number in the IP header.
    pub(crate) fn ip_number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
            Self::Sctp => 132,
        }
    }
}

/// A port of a Service or an EndpointSlice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) name: Box<str>,
    pub(crate) protocol: Protocol,
    pub(crate) number: u16,
    pub(crate) node_port: Option<u16>,
}

/// A Service. One that is headless or an ExternalName has no ClusterIPs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProxiedService {
    pub(crate) uid: Box<str>,
    /// Creation time in seconds since the Unix epoch.
    pub(crate) created: i64,
    pub(crate) cluster_ips: Box<[IpAddr]>,
    pub(crate) external_ips: Box<[IpAddr]>,
    /// Load balancer addresses that packets still carry when they reach a node.
    pub(crate) ingress_ips: Box<[IpAddr]>,
    /// The valid `loadBalancerSourceRanges`, if there are any at all.
    pub(crate) source_ranges: Option<Box<[IpNet]>>,
    pub(crate) ports: Box<[Port]>,
    pub(crate) internal_local: bool,
    pub(crate) external_local: bool,
    pub(crate) health_port: Option<u16>,
    /// The timeout of `sessionAffinity: ClientIP`, in seconds.
    pub(crate) affinity: Option<u64>,
}

/// An endpoint that is ready, or terminating but still serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) ip: IpAddr,
    pub(crate) ready: bool,
    pub(crate) node: Box<str>,
    pub(crate) hints: Option<Box<Hints>>,
}

/// An EndpointSlice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EndpointSlice {
    /// The name of its Service.
    pub(crate) service: Box<str>,
    pub(crate) ports: Box<[Port]>,
    pub(crate) endpoints: Box<[Endpoint]>,
}

/// This node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProxyNode {
    /// Its InternalIPs and ExternalIPs.
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) zone: String,
    /// It is about to be deleted, so load balancers should drain it.
    pub(crate) draining: bool,
}

fn port_number(value: &Value) -> Option<u16> {
    value.as_u64().and_then(|number| number.try_into().ok()).filter(|number| *number != 0)
}

fn ports(values: &[Value]) -> Box<[Port]> {
    let port = |port: &Value| {
        let protocol = match port["protocol"].as_str() {
            None | Some("TCP") => Protocol::Tcp,
            Some("UDP") => Protocol::Udp,
            Some("SCTP") => Protocol::Sctp,
            Some(_) => return None,
        };
        let (number, node_port) = (port_number(&port["port"])?, port_number(&port["nodePort"]));
        Some(Port { name: text(port, "/name").into(), protocol, number, node_port })
    };
    values.iter().filter_map(port).collect()
}

fn parsed<'a, T: std::str::FromStr>(values: impl IntoIterator<Item = &'a Value>) -> Box<[T]> {
    values.into_iter().filter_map(|value| value.as_str()?.trim().parse().ok()).collect()
}

impl ProxiedService {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        let spec = &value["spec"];
        let ingress = list(value, "/status/loadBalancer/ingress").iter();
        let ingress = ingress.filter(|one| spec["type"] == "LoadBalancer" && one["ipMode"] != "Proxy");
        let ranges = list(spec, "/loadBalancerSourceRanges");
        let timeout = spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"].as_u64();
        Ok(Self {
            uid: text(value, "/metadata/uid").into(),
            created: text(value, "/metadata/creationTimestamp").parse().map_or(0, jiff::Timestamp::as_second),
            cluster_ips: parsed(list(spec, "/clusterIPs")),
            external_ips: parsed(list(spec, "/externalIPs")),
            ingress_ips: parsed(ingress.map(|one| &one["ip"])),
            source_ranges: (!ranges.is_empty()).then(|| parsed(ranges)),
            ports: ports(list(spec, "/ports")),
            internal_local: spec["internalTrafficPolicy"] == "Local",
            external_local: spec["externalTrafficPolicy"] == "Local",
            health_port: port_number(&spec["healthCheckNodePort"]),
            affinity: (spec["sessionAffinity"] == "ClientIP")
                .then(|| timeout.unwrap_or(AFFINITY.0).clamp(1, AFFINITY.1)),
        })
    }
}

impl EndpointSlice {
    /// The endpoints of a Service's port in the family of `like`, each with its address and port.
    pub(crate) fn backends(
        &self,
        port: &Port,
        like: IpAddr,
    ) -> impl Iterator<Item = (&Endpoint, SocketAddr)> {
        let target =
            self.ports.iter().find(|other| other.name == port.name && other.protocol == port.protocol);
        let endpoints = self.endpoints.iter().filter(move |endpoint| endpoint.ip.is_ipv4() == like.is_ipv4());
        endpoints.filter_map(move |endpoint| Some((endpoint, SocketAddr::new(endpoint.ip, target?.number))))
    }

    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        // A name can look like an address, even one that the API server forbids as an endpoint.
        let has_ips = value["addressType"] == "IPv4" || value["addressType"] == "IPv6";
        let endpoint = |endpoint: &Value| {
            let conditions = &endpoint["conditions"];
            let ready = conditions["ready"] != false;
            let usable = ready || (conditions["serving"] != false && conditions["terminating"] == true);
            let ip = text(endpoint, "/addresses/0").parse().ok().filter(|_| has_ips && usable)?;
            Some(Endpoint {
                ip,
                ready,
                node: text(endpoint, "/nodeName").into(),
                hints: Hints::of(&endpoint["hints"]),
            })
        };
        Ok(Self {
            service: text(value, "/metadata/labels/kubernetes.io~1service-name").into(),
            ports: ports(list(value, "/ports")),
            endpoints: list(value, "/endpoints").iter().filter_map(endpoint).collect(),
        })
    }
}

impl ProxyNode {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        let addresses = list(value, "/status/addresses").iter();
        let addresses = addresses.filter(|one| one["type"] == "InternalIP" || one["type"] == "ExternalIP");
        let mut taints = list(value, "/spec/taints").iter();
        Ok(Self {
            addresses: parsed(addresses.map(|one| &one["address"])).into(),
            zone: value["metadata"]["labels"][ZONE_LABEL].as_str().unwrap_or_default().into(),
            draining: value.pointer("/metadata/deletionTimestamp").is_some()
                || taints.any(|taint| taint["key"] == "ToBeDeletedByClusterAutoscaler"),
        })
    }
}

/// The watches of the Service proxy.
pub(crate) struct ProxyWatches {
    pub(crate) services: Reflector<ProxiedService>,
    pub(crate) slices: Reflector<EndpointSlice>,
    pub(crate) node: Reflector<ProxyNode>,
}

impl ProxyWatches {
    pub(crate) fn new() -> Self {
        Self {
            services: Reflector::new("services"),
            slices: Reflector::new("endpointslices"),
            node: Reflector::new("own-node"),
        }
    }

    /// For a node that does not serve Services itself: keeps only the endpoints of UDP, and those that the host
    /// firewall needs, which are the node's own and the API servers.
    pub(crate) fn reduced(self, node: &str) -> Self {
        let reduce = |slice: &mut EndpointSlice, node: &str| {
            if &*slice.service == "kubernetes"
                || slice.ports.iter().any(|port| port.protocol == Protocol::Udp)
            {
                return;
            }
            slice.endpoints =
                slice.endpoints.iter().filter(|endpoint| &*endpoint.node == node).cloned().collect();
            if slice.endpoints.is_empty() {
                (slice.service, slice.ports) = Default::default();
            }
        };
        let slices = self.slices.optional().edited(reduce, node);
        Self { services: self.services.optional(), slices, ..self }
    }

    /// Follows the watches until cancelled. Only the proxy needs a node.
    pub(crate) async fn follow(&self, client: &Client, node: Option<&str>, cancel: &CancellationToken) {
        let services = Api::all_with(client.clone(), &resource("", "v1", "Service", "services"));
        let slices = resource("discovery.k8s.io", "v1", "EndpointSlice", "endpointslices");
        let slices = Api::all_with(client.clone(), &slices);
        let nodes = Api::all_with(client.clone(), &resource("", "v1", "Node", "nodes"));
        let proxied = Config::default().labels(SELECTOR);
        tokio::join!(
            self.services.follow(services, proxied.clone(), cancel.clone()),
            self.slices.follow(slices, proxied, cancel.clone()),
            async {
                if let Some(node) = node {
                    let own = Config::default().fields(&format!("metadata.name={node}"));
                    self.node.follow(nodes, own, cancel.clone()).await;
                }
            },
        );
    }
}
