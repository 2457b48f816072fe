//! A packet that fills the outside network's MTU arrives, or its sender learns the MTU and the next one does.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::servers::{self, eventually, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, Source};
use lab::plan::HOST_OUTSIDE;
use serde_json::json;

use crate::nat::{addresses, external, with_host};

/// The name of the namespace and of most objects.
const NAME: &str = "full-size";
const OUTSIDE_MTU: usize = 1500;
const ECHO: u16 = 7007;
const NODE_PORT: u16 = 30707;

struct Path<'a> {
    name: &'static str,
    client: &'a Host,
    server: &'a Host,
    /// What the client sends to, in each family.
    addresses: Vec<IpAddr>,
    port: u16,
}

fn bind(host: &Host, peer: IpAddr, port: u16) -> Result<UdpSocket> {
    let any: IpAddr = if peer.is_ipv4() { "0.0.0.0" } else { "::" }.parse()?;
    let socket = host.run(|| Ok(UdpSocket::bind((any, port))?))?;
    socket.set_read_timeout(Some(Duration::from_millis(500)))?;
    Ok(socket)
}

/// Waits until a datagram of this size gets to the server and back.
fn echo(path: &Path<'_>, to: SocketAddr, size: usize) -> Result<()> {
    let client = bind(path.client, to.ip(), 0)?;
    let server = bind(path.server, to.ip(), ECHO)?;
    let datagram = vec![b'x'; size];
    let mut buffer = [0; 8192];

    eventually(&format!("an echo of {size} bytes from {to} ({})", path.name), || {
        client.send_to(&datagram, to)?;
        let (received, sender) = server.recv_from(&mut buffer)?;
        server.send_to(&buffer[..received], sender)?;
        let returned = client.recv(&mut buffer)?;
        ensure!(returned == size, "{returned} bytes returned");
        Ok(())
    })
}

/// Connects a VPC to the outside host's network, with an OvnEip for each kind of NAT rule.
fn connect_vpc(cluster: &Cluster, made: &mut Made<'_>, cidr: &str) -> Result<()> {
    made.object("ProviderNetwork", "provider-networks", NAME, json!({ "defaultInterface": "eth2" }))?;
    made.object("Vlan", "vlans", NAME, json!({ "id": 0, "provider": NAME }))?;
    let mut wan = external(cluster, "ovn");
    wan["vlan"] = json!(NAME);
    made.subnet("full-size-wan", wan)?;

    let default_routes: Vec<_> = addresses(cluster, HOST_OUTSIDE)
        .iter()
        .map(|hop| json!({ "cidr": if hop.is_ipv4() { "0.0.0.0/0" } else { "::/0" }, "nextHopIP": hop }))
        .collect();
    made.vpc(
        "full-size-vpc",
        json!({ "extraExternalSubnets": ["full-size-wan"], "staticRoutes": default_routes }),
    )?;
    made.subnet(NAME, json!({ "vpc": "full-size-vpc", "cidrBlock": cidr }))?;

    for (name, host) in [("full-size-fip", 140), ("full-size-dnat", 141), ("full-size-snat", 142)] {
        let spec = with_host(cluster, json!({ "externalSubnet": "full-size-wan" }), ["v4Ip", "v6Ip"], host);
        made.object("OvnEip", "ovn-eips", name, spec)?;
    }
    Ok(())
}

fn check_paths(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let mut made = Made::new(cluster);
    connect_vpc(cluster, &mut made, &lab.plan.family.join("10.147.0.0/24", "fd00:10:147::/64"))?;

    let namespace = Namespace::create(cluster, NAME)?;
    let in_vpc = json!({ crds::keys::LOGICAL_SWITCH: NAME });
    let pods = [("floating", "n1", in_vpc.clone()), ("shared", "n2", in_vpc), ("plain", "n2", json!({}))];
    let [floating, shared, plain] = start(&namespace, pods)?;
    let ports = json!([{ "protocol": "UDP", "port": ECHO, "nodePort": NODE_PORT }]);
    servers::service(cluster, &namespace, "plain", json!({ "type": "NodePort", "ports": ports }))?;

    let mut rules = Made::new(cluster);
    let fip = json!({ "ovnEip": "full-size-fip", "ipName": "floating.full-size" });
    rules.object("OvnFip", "ovn-fips", NAME, fip)?;
    let dnat = json!({
        "ovnEip": "full-size-dnat", "ipName": "shared.full-size",
        "protocol": "udp", "externalPort": "7", "internalPort": ECHO.to_string(),
    });
    rules.object("OvnDnatRule", "ovn-dnat-rules", NAME, dnat)?;
    let snat = json!({ "ovnEip": "full-size-snat", "vpcSubnet": NAME });
    rules.object("OvnSnatRule", "ovn-snat-rules", NAME, snat)?;

    let outside = Host::lab(cluster, "out")?;
    let floating = Host::pod(cluster, &floating)?;
    let shared = Host::pod(cluster, &shared)?;
    let plain = Host::pod(cluster, &plain)?;
    let node = lab.node("n1")?;
    let families = lab.plan.family.select(true, false);
    let of_node = families.into_iter().map(|v4| probe::node_address(lab, &node, v4)).collect();
    // The manual names IPv6 through an OvnSnatRule as a limit.
    let behind_snat = addresses(cluster, HOST_OUTSIDE).into_iter().filter(IpAddr::is_ipv4).collect();
    let path = |name, client, server, addresses, port| Path { name, client, server, addresses, port };
    let paths = [
        path("OvnFip", &outside, &floating, addresses(cluster, 140), ECHO),
        path("OvnDnatRule", &outside, &shared, addresses(cluster, 141), 7),
        path("OvnSnatRule", &shared, &outside, behind_snat, ECHO),
        path("NodePort", &outside, &plain, of_node, NODE_PORT),
        path("natOutgoing", &plain, &outside, lab::outside::addresses(lab), ECHO),
    ];

    for path in &paths {
        for ip in &path.addresses {
            let headers = if ip.is_ipv4() { 28 } else { 48 };
            // The outside host must not know the MTU from an earlier path.
            Source::Outside.shell(lab, "ip route flush cache; ip -6 route flush cache")?;
            for size in [1, OUTSIDE_MTU - headers, 4000] {
                echo(path, SocketAddr::new(*ip, path.port), size)?;
            }
        }
    }
    Ok(())
}

#[apply(cluster_test)]
fn datagrams_of_any_size_pass_address_translation(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["label", "node", "n1", "--overwrite", "ovn.kubernetes.io/external-gw=true"])?;
    let checked = check_paths(cluster);
    cluster.kubectl(&["label", "node", "n1", "ovn.kubernetes.io/external-gw-"])?;
    checked
}
