//! A packet that fills a physical network's MTU arrives, or its sender learns the MTU and the next one does.

mod networks;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::echo::{Place, Streams};
use e2e::load_balancer;
use e2e::network::views;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView};
use lab::plan::Net;
use lab::progress::{say, scaled};
use lab::vlan::Vlan;

use self::networks::{ECHO, NAME, NODE_PORT, SERVICE_PORT, UNDERLAY_MODES};

const PHYSICAL_MTU: usize = 1500;
/// Several segments or fragments.
const LARGE: usize = 4000;
/// A datagram is repeated, since each side and each smaller link can cost one attempt.
const ATTEMPT: Duration = Duration::from_millis(300);
const PATIENCE: Duration = Duration::from_secs(8);

/// What a client sends to.
#[derive(Clone, Copy)]
enum To {
    /// The server's own addresses.
    Server,
    /// The server's Service, in one of three ways.
    ClusterIp,
    NodePort,
    LoadBalancer,
    /// A host number on the external network, and a port.
    External(u8, u16),
}

/// A description, a client, a server, and the way there. Each end is a pod, a node or a host of the lab.
type Path = (&'static str, &'static str, &'static str, To);

const PATHS: &[Path] = &[
    ("a tunnel", "near", "overlay", To::Server),
    ("a ClusterIP", "near", "overlay", To::ClusterIp),
    ("a node to a pod", "n1", "overlay", To::Server),
    ("a node to a ClusterIP", "n1", "overlay", To::ClusterIp),
    ("a NodePort", "out", "overlay", To::NodePort),
    ("a LoadBalancer address of the nodes", "out", "overlay", To::LoadBalancer),
    ("natOutgoing", "overlay", "out", To::Server),
    ("a centralized gateway", "centralized", "out", To::Server),
    ("a route through another node", "out", "routed", To::Server),
    ("a route through the centralized gateway", "out", "centralized", To::Server),
    ("an OvnFip", "out", "floating", To::External(networks::FIP, ECHO)),
    ("a distributed OvnFip", "out", "distributed", To::External(networks::DISTRIBUTED_FIP, ECHO)),
    ("an OvnDnatRule", "out", "shared", To::External(networks::DNAT, SERVICE_PORT)),
    ("an OvnSnatRule", "snat-only", "out", To::Server),
    ("an OvnSnatRule, from a DNAT backend", "shared", "out", To::Server),
    ("a LoadBalancer address of a router", "out", "shared", To::LoadBalancer),
    ("peering", "floating", "peer", To::Server),
    ("a shared Service", "floating", "overlay", To::ClusterIp),
    ("an exported Service", "near", "shared", To::ClusterIp),
    ("a NAT gateway, inbound", "out", "peer", To::External(networks::GATEWAY_FIP, ECHO)),
    ("a NAT gateway, outbound", "peer", "out", To::Server),
    ("an egress gateway", "steered", "out", To::Server),
];

/// The paths on which the lab's gateway has a smaller MTU towards the client. Its ICMP errors must reach the backend.
const THROUGH_NARROW_HOP: &[Path] = &[
    ("a LoadBalancer address of the nodes", "vlan100", "overlay", To::LoadBalancer),
    ("a LoadBalancer address of a router", "vlan100", "shared", To::LoadBalancer),
];
const NARROW: &str = "narrow hop";

/// The paths of an underlay pod in every mode, and those through the VPC's router.
const ON_VLAN: &[Path] = &[
    ("from the VLAN", "vlan100", "underlay", To::Server),
    ("to the VLAN", "underlay", "vlan100", To::Server),
    ("to the outside", "underlay", "out", To::Server),
    ("from a node", "n1", "underlay", To::Server),
    ("a node to its ClusterIP", "n1", "underlay", To::ClusterIp),
    ("its NodePort", "out", "underlay", To::NodePort),
];
const THROUGH_ROUTER: &[Path] = &[
    ("to the overlay", "underlay", "overlay", To::Server),
    ("from the overlay", "overlay", "underlay", To::Server),
    ("to a ClusterIP of the overlay", "underlay", "overlay", To::ClusterIp),
    ("from the VLAN to the overlay", "vlan100", "routed", To::Server),
    ("from the overlay to the VLAN", "routed", "vlan100", To::Server),
];

/// Sends small, full-size and fragmented datagrams, and TCP, over every path and in each family.
#[apply(cluster_test)]
fn every_path_carries_packets_of_any_size(cluster: &Cluster) -> Result<()> {
    networks::with(cluster, |namespace| {
        let mut ends = Ends { cluster, pods: views(namespace)?, found: BTreeMap::new() };
        let mut failures = ends.check("overlay", PATHS)?;

        for mode in UNDERLAY_MODES {
            networks::with_underlay(cluster, namespace, mode, || {
                ends.pods = views(namespace)?;
                ends.found.remove("underlay");

                failures.extend(ends.check(mode.unwrap_or("underlay"), ON_VLAN)?);
                if let Some(mode) = mode {
                    failures.extend(ends.check(mode, THROUGH_ROUTER)?);
                }
                Ok(())
            })?;
        }

        // This is last, since the pods remember the MTU.
        failures.extend(networks::with_narrow_hop(cluster, || ends.check(NARROW, THROUGH_NARROW_HOP))?);

        ensure!(failures.is_empty(), "{failures:#?}");
        Ok(())
    })
}

struct Ends<'a> {
    cluster: &'a Cluster,
    pods: Vec<PodView>,
    found: BTreeMap<&'static str, Place>,
}

impl Ends<'_> {
    /// Returns the failures.
    fn check(&mut self, mode: &str, paths: &[Path]) -> Result<Vec<String>> {
        let mut failures = Vec::new();
        for (name, client, server, to) in paths {
            let (addresses, port) = self.destination(server, *to)?;
            let [client, server] = [self.place(client)?, self.place(server)?];
            networks::forget_path_mtus(self.cluster)?;

            // The manual has this limit of the userspace datapath.
            let loses_icmpv6 =
                mode == NARROW && self.cluster.lab.datapath() == lab::datapath::Datapath::Userspace;
            for ip in addresses.into_iter().filter(|ip| ip.is_ipv4() || !loses_icmpv6) {
                let outcome = exchange(&client, SocketAddr::new(ip, port), &server);
                let line = format!("{mode}: {name}, {ip}");
                say(format!("{line}: {}", if outcome.is_ok() { "ok" } else { "FAILED" }));
                failures.extend(outcome.err().map(|error| format!("{line}: {error:#}")));
            }
        }
        Ok(failures)
    }

    fn place(&mut self, name: &'static str) -> Result<Place> {
        if !self.found.contains_key(name) {
            let place = match self.pods.iter().find(|pod| pod.name == name) {
                Some(pod) => Place::pod(self.cluster, pod)?,
                None => Place::lab(self.cluster, name),
            };
            self.found.insert(name, place);
        }
        Ok(self.found[name].clone())
    }

    fn destination(&self, server: &str, to: To) -> Result<(Vec<IpAddr>, u16)> {
        let lab = &self.cluster.lab;
        Ok(match to {
            To::Server if server == "out" => (lab::outside::addresses(lab), ECHO),
            To::Server if server == "vlan100" => (networks::on_vlan(self.cluster, Vlan::V100, 2), ECHO),
            To::Server => (e2e::network::view(&self.pods, server)?.addresses.clone(), ECHO),
            To::ClusterIp => (probe::cluster_ips(lab, NAME, server)?, SERVICE_PORT),
            To::NodePort => {
                let port = if server == "overlay" { NODE_PORT } else { NODE_PORT + 1 };
                (lab.plan.addresses(Net::Management, lab.node("n1")?.host()), port)
            }
            To::LoadBalancer => (load_balancer::addresses(self.cluster, NAME, server)?, SERVICE_PORT),
            To::External(host, port) => (networks::on_vlan(self.cluster, Vlan::V200, host), port),
        })
    }
}

fn exchange(client: &Place, to: SocketAddr, server: &Place) -> Result<()> {
    let (any, headers): (IpAddr, _) =
        if to.is_ipv4() { (Ipv4Addr::UNSPECIFIED.into(), 28) } else { (Ipv6Addr::UNSPECIFIED.into(), 48) };
    let mut streams = Streams::open(client, to, server, SocketAddr::new(any, ECHO))?;

    for size in [1, PHYSICAL_MTU - headers, LARGE] {
        streams.reset_counts();
        let echoed =
            wait(&mut streams, |streams| streams.send_udp(size), |streams| streams.udp.echoed >= size);
        echoed.with_context(|| format!("UDP of {size} bytes: {:?}", streams.udp))?;
    }

    streams.send_tcp(LARGE);
    let echoed = wait(&mut streams, |_| (), |streams| streams.tcp.echoed == LARGE);
    echoed.with_context(|| format!("TCP: {:?}", streams.tcp))
}

/// Repeats an attempt until it has its effect.
fn wait(
    streams: &mut Streams,
    attempt: impl Fn(&mut Streams),
    is_done: impl Fn(&Streams) -> bool,
) -> Result<()> {
    let began = Instant::now();
    let mut next_attempt = began;

    while !is_done(streams) {
        ensure!(began.elapsed() < scaled(PATIENCE), "no echo");
        if next_attempt <= Instant::now() {
            attempt(streams);
            next_attempt = Instant::now() + ATTEMPT;
        }
        std::thread::sleep(ATTEMPT / 30);
        streams.receive();
    }
    Ok(())
}
