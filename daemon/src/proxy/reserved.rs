//! The ports of nodes that the cluster depends on, which no Service may take with an external or load balancer IP.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use crds::keys::PROTECTED_IPS;
use crds::protected::Protected;

use super::frontend::{Address, Kind, Node, Peers};
use crate::base::flags::Flags;
use crate::kube::services::{EndpointSlice, Protocol};
use crate::kube::{Snapshot, node_networks};
use crate::ovs::Ovs;
use crate::routing::KUBELET_PORT;

/// The usual ports of etcd, the API server and the kubelet.
const KUBERNETES: [(u16, u16); 3] = [(2379, 2380), (6443, 6443), (KUBELET_PORT, KUBELET_PORT)];

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Reserved {
    nodes: BTreeSet<IpAddr>,
    tcp: Vec<(u16, u16)>,
    udp: Vec<(u16, u16)>,
    /// The endpoints of the Service `kubernetes`, whatever their port.
    api_servers: BTreeSet<SocketAddr>,
    /// Where the nodes reach the API server and the OVN databases, which may be a load balancer.
    needed: BTreeSet<SocketAddr>,
}

impl Reserved {
    pub(super) fn new(
        flags: &Flags,
        node: &Node,
        peers: &Peers,
        slices: &Snapshot<EndpointSlice>,
        ovs: Option<&Ovs>,
    ) -> Self {
        let mut nodes = node.addresses.clone();
        for peer in peers.values() {
            nodes.extend(&peer.internal_ips);
            nodes.extend(node_networks(Some(peer)).into_values());
        }
        // With `--iface`, only OVS knows the addresses of tunnels.
        if let Some(view) = ovs.map(Ovs::view) {
            let own = view.root_external_id("ovn-encap-ip").unwrap_or_default().split(',');
            nodes.extend(own.filter_map(|ip| ip.parse().ok()).chain(view.tunnel_peers()));
        }
        let mut api_servers = BTreeSet::new();
        if let Some(slice) = slices.objects.get(&("default".into(), "kubernetes".into())) {
            for port in &slice.ports {
                api_servers
                    .extend(slice.endpoints.iter().map(|endpoint| SocketAddr::new(endpoint.ip, port.number)));
            }
        }
        let protected =
            peers.values().filter_map(|peer| peer.annotation(PROTECTED_IPS)).flat_map(Protected::parse_list);
        Self {
            needed: protected.filter_map(|it| Some(SocketAddr::new(it.ip, it.port?))).collect(),
            nodes: nodes.into_iter().collect(),
            tcp: [flags.refused_tcp().as_slice(), &KUBERNETES].concat(),
            udp: flags.refused_udp(),
            api_servers,
        }
    }

    /// Whether an address of this kind must not be served.
    pub(super) fn forbids(&self, Address { ip, protocol, port }: Address, kind: Kind) -> bool {
        if kind == Kind::ExternalIp
            && protocol == Protocol::Tcp
            && self.needed.contains(&SocketAddr::new(ip, port))
        {
            return true;
        }
        let within =
            |ranges: &[(u16, u16)]| ranges.iter().any(|&(first, last)| (first..=last).contains(&port));
        matches!(kind, Kind::LoadBalancer | Kind::ExternalIp)
            && self.nodes.contains(&ip)
            && match protocol {
                Protocol::Tcp => within(&self.tcp) || self.api_servers.contains(&SocketAddr::new(ip, port)),
                Protocol::Udp => within(&self.udp),
                Protocol::Sctp => false,
            }
    }
}
