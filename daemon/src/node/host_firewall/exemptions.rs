//! What the cluster needs open on this node beyond the built-in ports.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use crds::keys;

use super::{HostFirewall, distribution};
use crate::host::netlink::{Netlink, Result};
use crate::kube::services::ProxyWatches;
use crate::node::IPVS_LINK;

/// The link on which NodeLocal DNSCache listens.
const DNS_CACHE_LINK: &str = "nodelocaldns";

/// An address with a port, and the number of a protocol.
pub(super) type Target = (SocketAddr, u8);

/// The addresses on this node's links.
#[derive(Default)]
pub(super) struct LocalAddresses {
    own: BTreeSet<IpAddr>,
    ipvs: BTreeSet<IpAddr>,
    dns_caches: BTreeSet<IpAddr>,
}

impl LocalAddresses {
    pub(super) async fn read(netlink: &Netlink) -> Result<Self> {
        let ipvs = netlink.link(IPVS_LINK).await?.map(|link| link.index);
        let dns_cache = netlink.link(DNS_CACHE_LINK).await?.map(|link| link.index);
        let mut all = Self::default();
        for address in netlink.addresses(None).await? {
            let set = match Some(address.index) {
                link if link == ipvs => &mut all.ipvs,
                link if link == dns_cache => &mut all.dns_caches,
                _ if address.net.addr() == distribution::TALOS_RESOLVER => &mut all.dns_caches,
                _ => &mut all.own,
            };
            set.insert(address.net.addr());
        }
        Ok(all)
    }
}

#[derive(Default)]
pub(super) struct Exemptions {
    /// The API servers' ports, each on one address or on all. None is forgotten: an API server that restarts leaves its
    /// EndpointSlice, and the daemon may need the port to learn of its return.
    pub(super) api_servers: BTreeSet<(Option<IpAddr>, u16)>,
    pub(super) dns_caches: BTreeSet<IpAddr>,
    pub(super) of_distribution: &'static [distribution::Port],
    /// The ports of the Services whose addresses IPVS has made local.
    pub(super) ipvs_services: BTreeSet<Target>,
    /// The hostNetwork pods on this node behind NodePorts and external addresses.
    pub(super) backends: BTreeSet<Target>,
    /// The addresses from which nodes forward to those.
    pub(super) nodes: BTreeSet<IpAddr>,
}

impl Exemptions {
    pub(super) fn update(&mut self, firewall: &HostFirewall, local: &LocalAddresses) {
        let variable = |name| std::env::var(name).unwrap_or_default();
        let configured =
            configured_api_server(&variable("KUBERNETES_SERVICE_HOST"), &variable("KUBERNETES_SERVICE_PORT"));
        self.api_servers.extend(configured);
        self.dns_caches = local.dns_caches.iter().chain(&firewall.dns_caches).copied().collect();
        self.of_distribution = distribution::ports(distribution::NODE_ROOT.as_ref());
        self.ipvs_services = ipvs_services(&firewall.services, local);
        self.read_endpoints(&firewall.services, &firewall.context.node, local);
        self.nodes.clear();
        for node in firewall.context.cluster.nodes.get().objects.values() {
            let lists =
                [keys::IP_ADDRESS, keys::TUNNEL_IPS].into_iter().filter_map(|key| node.annotation(key));
            self.nodes.extend(lists.flat_map(|list| list.split(',')).flat_map(str::parse::<IpAddr>));
            self.nodes.extend(&node.internal_ips);
        }
    }

    fn read_endpoints(&mut self, watches: &ProxyWatches, node: &str, local: &LocalAddresses) {
        self.backends.clear();
        for ((namespace, _), slice) in watches.slices.get().objects.iter() {
            if &**namespace == "default" && &*slice.service == "kubernetes" {
                for endpoint in &slice.endpoints {
                    let address = if local.own.contains(&endpoint.ip) { None } else { Some(endpoint.ip) };
                    self.api_servers.extend(slice.ports.iter().map(|port| (address, port.number)));
                }
            }
            for endpoint in
                slice.endpoints.iter().filter(|it| &*it.node == node && local.own.contains(&it.ip))
            {
                let Some(service) = watches.services.object(&(namespace.clone(), (*slice.service).into()))
                else {
                    break;
                };
                let external = !service.ingress_ips.is_empty() || !service.external_ips.is_empty();
                for port in service.ports.iter().filter(|port| external || port.node_port.is_some()) {
                    let own = slice.backends(port, endpoint.ip).filter(|(other, _)| *other == endpoint);
                    self.backends.extend(own.map(|(_, address)| (address, port.protocol.ip_number())));
                }
            }
        }
    }
}

/// The chart's `apiServer`, or else the Service `kubernetes`. Port 443 opens only on that address, since it is also
/// the Service's port and that of any web server.
fn configured_api_server(host: &str, port: &str) -> Option<(Option<IpAddr>, u16)> {
    let port = port.parse().ok()?;
    Some((if port == 443 { host.parse().ok() } else { None }, port))
}

fn ipvs_services(watches: &ProxyWatches, local: &LocalAddresses) -> BTreeSet<Target> {
    let mut targets = BTreeSet::new();
    for service in watches.services.get().objects.values() {
        let ips = service.cluster_ips.iter().chain(&service.ingress_ips).chain(&service.external_ips);
        for ip in ips.filter(|ip| local.ipvs.contains(ip) && !local.own.contains(ip)) {
            targets.extend(
                service
                    .ports
                    .iter()
                    .map(|port| (SocketAddr::new(*ip, port.number), port.protocol.ip_number())),
            );
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configured_api_server_stays_open_on_any_port() {
        assert_eq!(configured_api_server("192.0.2.1", "8443"), Some((None, 8443)));
        assert_eq!(configured_api_server("192.0.2.1", "443"), Some((Some([192, 0, 2, 1].into()), 443)));
        assert_eq!(configured_api_server("api.example.com", "443"), Some((None, 443)));
    }
}
