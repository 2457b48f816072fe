//! Computes what a node does with connections to each address of a Service.
//!
//! How each feature of a Service is served:
//!
//! - ClusterIP: For the node's own processes, and for any other packet that reaches the node, such as from a subnet
//!   with `enableLb: false`. A port that the Service lacks is refused.
//! - NodePort: On the node's InternalIPs and ExternalIPs or, with `--nodeport-addresses`, on every local address in
//!   those CIDRs, such as a VIP. Never on localhost.
//! - LoadBalancer IPs, `externalIPs`: For external hosts, nodes and pods. An ingress with `ipMode: Proxy` is left to
//!   its load balancer.
//! - `externalTrafficPolicy: Cluster`: Any endpoint. The connection is masqueraded, so a pod sees the node's join
//!   address.
//! - `externalTrafficPolicy: Local`: External clients reach only this node's endpoints and keep their address; without
//!   one, their packets are dropped. The node itself reaches any endpoint, and so do overlay pods, except through a
//!   NodePort. A node that calls another node's NodePort translates the connection itself, to keep its address too.
//! - `internalTrafficPolicy: Local`: The ClusterIP leads to this node's endpoints; without one, packets are dropped.
//! - `trafficDistribution`, topology hints: The endpoints for this node, else those for its zone, else all. A `Local`
//!   policy goes first.
//! - Terminating endpoints: Used while they still serve, if the policy leaves no ready one.
//! - No endpoints: Connections are refused at once.
//! - `loadBalancerSourceRanges`: Other clients' packets to the LoadBalancer IPs are dropped, including those of pods
//!   and nodes. A family without a range admits nobody.
//! - `sessionAffinity: ClientIP`: Per node, with the Service's timeout. It survives a restart of the daemon. Beyond
//!   262,144 clients in a family, new ones get none.
//! - UDP: When a backend stops serving or the first one comes, the flows' conntrack entries are deleted, so they move.
//!
//! TCP, UDP and SCTP are served in each family in which the node has an address. Services labelled
//! `service.kubernetes.io/service-proxy-name` or `service.kubernetes.io/headless` are skipped, and so are
//! EndpointSlices of type `FQDN`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use std::sync::Arc;

use crds::hints;
use ipnet::IpNet;

use crate::kube::NodeView;
use crate::kube::services::{EndpointSlice, Port, Protocol, ProxiedService};

/// The node that the proxy runs on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) zone: String,
    /// The addresses in its status. Only their families are served.
    pub(super) addresses: Vec<IpAddr>,
    /// The addresses that have NodePorts.
    pub(super) node_ports: Vec<IpAddr>,
}

/// What clients connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Address {
    pub(super) ip: IpAddr,
    pub(super) protocol: Protocol,
    pub(super) port: u16,
}

/// Where an address comes from. If Services share one, the first kind wins, since users choose only the last freely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    ClusterIp,
    NodePort,
    /// See [`peer_frontends`].
    PeerNodePort,
    LoadBalancer,
    ExternalIp,
}

/// How one address is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frontend {
    pub(super) kind: Kind,
    /// The Service's creation time. Within a kind, the oldest Service wins.
    pub(super) created: i64,
    /// The Service has a usable endpoint on some node.
    pub(super) has_endpoints: bool,
    /// The backends of connections to which `local_backends` does not apply.
    pub(super) backends: Box<[SocketAddr]>,
    /// With `externalTrafficPolicy: Local`, the backends of external clients, which keep their address.
    pub(super) local_backends: Option<Box<[SocketAddr]>>,
    /// For UDP, every endpoint that still serves, and so keeps its flows.
    pub(super) serving: Box<[SocketAddr]>,
    /// The allowed clients, if they are restricted.
    pub(super) sources: Option<Box<[IpNet]>>,
    /// The affinity timeout in seconds.
    pub(super) affinity: Option<u64>,
}

/// The addresses of a Service on this node, each with its kind and the Service's port.
pub(super) fn addresses<'a>(service: &'a ProxiedService, node: &Node) -> Vec<(Address, Kind, &'a Port)> {
    let has_family = |ips: &[IpAddr], ip: &IpAddr| ips.iter().any(|other| other.is_ipv4() == ip.is_ipv4());
    let mut found = Vec::new();
    for port in &service.ports {
        for (kind, ips, number) in [
            (Kind::ClusterIp, &*service.cluster_ips, Some(port.number)),
            (Kind::NodePort, &*node.node_ports, port.node_port),
            (Kind::LoadBalancer, &*service.ingress_ips, Some(port.number)),
            (Kind::ExternalIp, &*service.external_ips, Some(port.number)),
        ] {
            let Some(number) = number else { continue };
            let served = ips
                .iter()
                .filter(|ip| has_family(&service.cluster_ips, ip) && has_family(&node.addresses, ip));
            found.extend(
                served.map(|&ip| (Address { ip, protocol: port.protocol, port: number }, kind, port)),
            );
        }
    }
    found
}

/// All frontends of a Service.
pub(super) fn frontends(
    service: &ProxiedService,
    slices: &[&EndpointSlice],
    node: &Node,
) -> Vec<(Address, Frontend)> {
    let frontend = |(address, kind, port): (Address, Kind, &Port)| {
        let (all, internal) =
            (backends(slices, port, address.ip, Scope::Near(node)), kind == Kind::ClusterIp);
        let local = || backends(slices, port, address.ip, Scope::On(&node.name));
        let ranges = service.source_ranges.as_deref().filter(|_| kind == Kind::LoadBalancer);
        let frontend = Frontend {
            kind,
            created: service.created,
            has_endpoints: !all.is_empty(),
            backends: if internal && service.internal_local { local() } else { all },
            local_backends: (!internal && service.external_local).then(local),
            serving: serving(slices, port, address.ip),
            sources: ranges.map(|ranges| sources(ranges, address.ip, node)),
            affinity: service.affinity,
        };
        (address, frontend)
    };
    addresses(service, node).into_iter().map(frontend).collect()
}

/// Other nodes, by name.
pub(super) type Peers = Arc<BTreeMap<Arc<str>, Arc<NodeView>>>;

/// With `externalTrafficPolicy: Local`, the NodePorts of other nodes that have endpoints, for this node's own clients.
///
/// OVN routes a pod's reply straight to the client's node. The client therefore keeps its address only if its own node
/// translates the connection.
pub(super) fn peer_frontends(
    service: &ProxiedService,
    slices: &[&EndpointSlice],
    node: &Node,
    peers: &Peers,
) -> Vec<(Address, Frontend)> {
    let endpoints = slices.iter().filter(|_| service.external_local).flat_map(|slice| &slice.endpoints);
    let names: BTreeSet<&str> =
        endpoints.map(|endpoint| &*endpoint.node).filter(|name| *name != node.name).collect();
    let mut found = Vec::new();
    for peer in names.into_iter().filter_map(|name| peers.get(name)) {
        for (own, _, port) in addresses(service, node)
            .into_iter()
            .filter(|(own, kind, _)| *kind == Kind::NodePort && node.addresses.contains(&own.ip))
        {
            let backends = backends(slices, port, own.ip, Scope::On(&peer.name));
            // An endpoint on the host network replies through its own node.
            if backends.iter().all(|backend| peer.internal_ips.contains(&backend.ip())) {
                continue;
            }
            let frontend = Frontend {
                kind: Kind::PeerNodePort,
                created: service.created,
                has_endpoints: true,
                backends,
                local_backends: None,
                serving: serving(slices, port, own.ip),
                sources: None,
                affinity: service.affinity,
            };
            let ips = peer.internal_ips.iter().filter(|ip| ip.is_ipv4() == own.ip.is_ipv4());
            found.extend(ips.map(|&ip| (Address { ip, ..own }, frontend.clone())));
        }
    }
    found
}

/// Which endpoints are used.
#[derive(Clone, Copy)]
enum Scope<'a> {
    /// Those on a node.
    On(&'a str),
    /// All, or those that topology hints assign to a node.
    Near(&'a Node),
}

/// The ready endpoints of a port in the family of `like`, or else the terminating ones.
fn backends(slices: &[&EndpointSlice], port: &Port, like: IpAddr, scope: Scope<'_>) -> Box<[SocketAddr]> {
    let all = slices.iter().flat_map(|slice| slice.backends(port, like));
    let all = all.filter(|(endpoint, _)| !matches!(scope, Scope::On(node) if *endpoint.node != *node));
    let (mut ready, terminating): (Vec<_>, Vec<_>) = all.partition(|(endpoint, _)| endpoint.ready);
    if let Scope::Near(node) = scope {
        hints::retain_closest(&mut ready, |(endpoint, _)| endpoint.hints.as_deref(), &node.name, &node.zone);
    }
    let chosen = if ready.is_empty() { terminating } else { ready };
    chosen.into_iter().map(|(_, address)| address).collect::<BTreeSet<_>>().into_iter().collect()
}

fn serving(slices: &[&EndpointSlice], port: &Port, like: IpAddr) -> Box<[SocketAddr]> {
    let slices = slices.iter().filter(|_| port.protocol == Protocol::Udp);
    slices.flat_map(|slice| slice.backends(port, like)).map(|(_, address)| address).collect()
}

/// The source ranges of one load balancer address, without overlaps.
fn sources(ranges: &[IpNet], ip: IpAddr, node: &Node) -> Box<[IpNet]> {
    let mut ranges: Vec<IpNet> =
        ranges.iter().copied().filter(|net| net.addr().is_ipv4() == ip.is_ipv4()).collect();
    // A node that holds the address itself also uses it as the source.
    if ranges.iter().any(|net| node.addresses.iter().any(|own| net.contains(own))) {
        ranges.push(ip.into());
    }
    IpNet::aggregate(&ranges).into()
}

/// The number of ready endpoints on this node, counting a dual-stack pod once.
pub(super) fn local_endpoints(slices: &[&EndpointSlice], node: &Node) -> usize {
    let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    let local = endpoints.filter(|endpoint| endpoint.ready && *endpoint.node == *node.name);
    let (v4, v6): (BTreeSet<_>, BTreeSet<_>) = local.map(|endpoint| endpoint.ip).partition(IpAddr::is_ipv4);
    v4.len().max(v6.len())
}
