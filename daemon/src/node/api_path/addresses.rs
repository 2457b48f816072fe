//! Lists the addresses that this node must keep reaching, and the networks that it is attached to.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crds::protected::{Protected, Role, unusable};
use ipnet::IpNet;

use crate::host::netlink::{self, MAIN_TABLE};
use crate::node::IPVS_LINK;
use crate::node::context::NodeContext;
use crate::ovs::OVN0;

const LOOKUP: Duration = Duration::from_secs(3);

/// The last addresses of each `HOST:PORT`. They stay while DNS fails.
#[derive(Default)]
pub(super) struct Names(HashMap<String, Vec<SocketAddr>>);

impl Names {
    async fn resolve(&mut self, server: &str) -> Vec<SocketAddr> {
        if let Ok(Ok(found)) = tokio::time::timeout(LOOKUP, tokio::net::lookup_host(server)).await {
            self.0.insert(server.into(), found.collect());
        }
        self.0.get(server).cloned().unwrap_or_default()
    }
}

fn host_and_port(url: &str) -> Option<String> {
    let url: hyper::Uri = url.parse().ok()?;
    Some(format!("{}:{}", url.host()?, url.port_u16().unwrap_or(443)))
}

fn databases(context: &NodeContext) -> Vec<String> {
    let view = context.ovs.view();
    let remotes = view.root_external_id("ovn-remote").unwrap_or_default().split(',');
    let servers = remotes.filter_map(|remote| remote.strip_prefix("tcp:").or(remote.strip_prefix("ssl:")));
    // OVS also accepts brackets around IPv4 addresses and names.
    servers
        .map(|server| if server.contains('.') { server.replace(['[', ']'], "") } else { server.into() })
        .collect()
}

fn resolvers() -> Vec<IpAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    text.lines()
        .filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok())
        .collect()
}

pub(super) struct Gathered {
    pub(super) addresses: BTreeSet<Protected>,
    pub(super) networks: BTreeSet<IpNet>,
}

/// The network of one of the node's addresses, if other hosts can be in it.
fn network(address: IpNet) -> Option<IpNet> {
    // DHCPv6 assigns single addresses of a /64.
    let length = if address.addr().is_ipv6() { address.prefix_len().min(64) } else { address.prefix_len() };
    let network = IpNet::new(address.addr(), length).ok()?.trunc();
    (length < network.max_prefix_len() && unusable(network).is_none()).then_some(network)
}

/// `servers` are the URLs of the API server.
pub(super) async fn gather(
    context: &NodeContext,
    servers: &[String],
    names: &mut Names,
) -> netlink::Result<Gathered> {
    let mut all = BTreeSet::from_iter(resolvers().into_iter().map(|ip| Protected::new(Role::Resolver, ip)));
    let api = Vec::from_iter(servers.iter().filter_map(|url| host_and_port(url)));
    for (role, servers) in [(Role::Api, api), (Role::Database, databases(context))] {
        for server in servers {
            all.extend(
                names.resolve(&server).await.into_iter().map(|address| Protected::server(role, address)),
            );
        }
    }
    let host = &context.host.netlink;
    let addresses = host.addresses(None).await?;
    let virtual_links =
        [host.link(OVN0).await?, host.link(IPVS_LINK).await?].map(|link| link.map(|it| it.index));
    let own = addresses.iter().filter(|address| !virtual_links.contains(&Some(address.index)));
    let networks = own.clone().filter_map(|address| network(address.net)).collect();
    all.extend(own.map(|address| Protected::new(Role::Own, address.net.addr())));
    let defaults =
        host.routes().await?.into_iter().filter(|route| route.table == MAIN_TABLE && route.is_default());
    all.extend(defaults.flat_map(gateways).map(|ip| Protected::new(Role::Gateway, ip)));
    all.retain(|address| unusable(address.ip.into()).is_none());
    Ok(Gathered { addresses: all, networks })
}

/// A route with several next hops has no `gateway` of its own.
fn gateways(route: netlink::Route) -> impl Iterator<Item = IpAddr> {
    route.gateway.into_iter().chain(route.multipath.into_iter().filter_map(|(gateway, ..)| gateway))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_networks_with_room_for_neighbors_count() {
        let addresses = ["192.0.2.9/25", "192.0.2.9/32", "2001:db8::9/128", "127.0.0.1/8", "fe80::9/64"];
        let networks = addresses.into_iter().filter_map(|text| network(text.parse().unwrap()));
        assert_eq!(
            networks.map(|net| net.to_string()).collect::<Vec<_>>(),
            ["192.0.2.0/25", "2001:db8::/64"]
        );
    }

    #[test]
    fn every_next_hop_is_a_gateway() {
        let hops: [IpAddr; 2] = [[192, 0, 2, 1].into(), [198, 51, 100, 1].into()];
        let single = netlink::Route::default_via(hops[0]);
        let multipath = hops.iter().map(|hop| (Some(*hop), 2, 0)).collect();
        let balanced = netlink::Route { gateway: None, multipath, ..single.clone() };

        assert_eq!(Vec::from_iter(gateways(single)), hops[..1]);
        assert_eq!(Vec::from_iter(gateways(balanced)), hops);
    }
}
