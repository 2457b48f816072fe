//! What the userspace datapath cannot show.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::network::{Made, outside_address, view, views};
use e2e::servers::{PORT, blocked, eventually, policy, reachable, service, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::probe::{self, PodView, Source};
use lab::checks::show;
use lab::install::{self, Options};
use lab::kube_proxy::{self, Mode};
use lab::plan::Net;
use lab::progress::{say, step};
use lab::vlan::Vlan;
use lab::{api, kernel, node};
use serde_json::json;

use super::pings::Pings;
use super::{LAB, create, ensure_no_restarts, in_pod, start_in_pod};

/// The ports of the server's echo services, and the NodePorts of HTTP and UDP.
const UDP: u16 = 9000;
const SCTP: u16 = 9001;
const HTTP_NODE_PORT: u16 = 31080;
const UDP_NODE_PORT: u16 = 31090;

pub(super) struct Stage<'a> {
    cluster: &'a Cluster,
    namespace: &'a Namespace<'a>,
    /// On n1.
    pub(super) far: PodView,
    /// Both on n2.
    pub(super) near: PodView,
    server: PodView,
    vips: Vec<IpAddr>,
}

impl<'a> Stage<'a> {
    pub(super) fn set(cluster: &'a Cluster, namespace: &'a Namespace<'a>) -> Result<Self> {
        let pods = [("far", "n1"), ("near", "n2"), ("server", "n2")];
        let [far, near, server] = start(namespace, pods.map(|(name, node)| (name, node, json!({}))))?;
        let ports = json!([
            {"name": "http", "port": 80, "targetPort": PORT, "nodePort": HTTP_NODE_PORT},
            {"name": "udp", "port": UDP, "protocol": "UDP", "nodePort": UDP_NODE_PORT},
            {"name": "sctp", "port": SCTP, "protocol": "SCTP"},
        ]);
        let vips = service(cluster, namespace, "server", json!({"type": "NodePort", "ports": ports}))?;
        start_in_pod(cluster, &server, &format!("socat -b 65000 UDP6-RECVFROM:{UDP},fork PIPE"))?;
        start_in_pod(cluster, &server, &format!("socat -b 65000 SCTP6-LISTEN:{SCTP},fork,reuseaddr PIPE"))?;
        reachable(cluster, &far.source(), &vips, 80)?;
        Ok(Self { cluster, namespace, far, near, server, vips })
    }

    /// Sends a message of three times the MTU, and waits for its echo.
    fn echo(&self, from: &PodView, protocol: &str, to: IpAddr, port: u16) -> Result<()> {
        let to = SocketAddr::new(to, port);
        let script =
            format!("printf %4000s | socat -T 5 -b 65000 -,ignoreeof {protocol}:{to},readbytes=4000 | wc -c");
        eventually(&format!("{} to get a {protocol} echo from {to}", from.name), || {
            let count = in_pod(self.cluster, from, &script)?;
            ensure!(count.trim() == "4000", "{count} bytes");
            Ok(())
        })
    }

    fn sctp_and_fragments(&self) -> Result<()> {
        for vip in &self.vips {
            for from in [&self.far, &self.near, &self.server] {
                self.echo(from, "UDP", *vip, UDP)?;
            }
            self.echo(&self.far, "SCTP", *vip, SCTP)?;
            self.echo(&self.near, "SCTP", *vip, SCTP)?;
        }
        let ports = json!([{"port": UDP, "protocol": "UDP"}, {"port": SCTP, "protocol": "SCTP"}]);
        let from = json!([{"podSelector": {"matchLabels": {"app": "far"}}}]);
        policy(self.namespace, "server", json!({"ingress": [{"from": from, "ports": ports}]}))?;
        blocked(self.cluster, &self.far.source(), &self.vips, 80)?;
        for vip in &self.vips {
            self.echo(&self.far, "UDP", *vip, UDP)?;
            self.echo(&self.far, "SCTP", *vip, SCTP)?;
        }
        self.cluster.kubectl(&["-n", &self.namespace.name, "delete", "networkpolicy", "server"])?;
        reachable(self.cluster, &self.far.source(), &self.vips, 80)
    }

    fn no_userspace_workarounds(&self) -> Result<()> {
        let cluster = self.cluster;
        let vips = service(cluster, self.namespace, "near", json!({"sessionAffinity": "ClientIP"}))?;
        let balancers = eventually("the Service's backend", || {
            let listed =
                cluster.in_central(&["ovn-nbctl", "--columns=name,vips", "list", "Load_Balancer"])?;
            ensure!(listed.contains(&format!("{}:{PORT}", self.near.address(true)?)), "{listed}");
            Ok(listed)
        })?;
        ensure!(!balancers.contains("-retransmits"), "{balancers}");
        cluster.in_central(&["ovn-nbctl", "--wait=hv", "--timeout=300", "sync"])?;
        for vip in vips {
            // No retries: the connection that starts the session must work too.
            let url = probe::url(vip, 80, "/");
            ensure!(in_pod(cluster, &self.far, &format!("curl -gsS -m 30 {url}"))?.trim() == "near");
        }
        let offloads = in_pod(cluster, &self.far, "ethtool -k eth0")?;
        ensure!(offloads.contains("tx-checksumming: on"), "{offloads}");
        let host = cluster.sh(&cluster.lab.node("n1")?, "ip -o link; stat -f -c %T /sys/fs/cgroup")?;
        ensure!(
            host.contains("genev_sys_6081") && !host.contains("br-phy") && host.contains("cgroup2fs"),
            "{host}"
        );
        Ok(())
    }

    /// Traffic through the nodes' own addresses, their tunnels and their NAT.
    pub(super) fn check_nodes(&self) -> Result<()> {
        let (cluster, lab) = (self.cluster, &self.cluster.lab);
        for node in cluster.nodes()? {
            let addresses = [true, false].map(|v4| probe::node_address(lab, &node, v4));
            reachable(cluster, &Source::Outside, &addresses, HTTP_NODE_PORT)?;
            reachable(cluster, &Source::Node(node.name.clone()), &self.vips, 80)?;
            self.echo(&self.far, "UDP", addresses[0], UDP_NODE_PORT)?;
        }
        reachable(cluster, &self.far.source(), &self.vips, 80)?;
        eventually("NAT", || probe::outside(lab, &self.near.source(), outside_address(cluster, true)?))
            .map(drop)
    }

    /// Runs `check` while a ProviderNetwork has taken a NIC of both nodes, and again after its deletion.
    pub(super) fn with_provider(
        &self,
        mut spec: serde_json::Value,
        check: impl Fn(bool) -> Result<()>,
    ) -> Result<()> {
        let (cluster, mut made) = (self.cluster, Made::new(self.cluster));
        let bridged = |wanted: bool| {
            cluster.nodes()?.iter().try_for_each(|node| {
                eventually(&format!("the bridge of {}", node.name), || {
                    let labels = api::get(&cluster.lab, &format!("/api/v1/nodes/{}", node.name))?["metadata"]
                        ["labels"]
                        .take();
                    ensure!(
                        (labels["own.provider-network.kubernetes.io/ready"] == "true") == wanted,
                        "{labels}"
                    );
                    ensure!(
                        cluster.sh(node, "ip -o link")?.contains("br-own:") == wanted,
                        "the link differs"
                    );
                    Ok(())
                })
            })
        };
        spec["excludeNodes"] = json!([kernel::CENTRAL]);
        made.object("ProviderNetwork", "provider-networks", "own", spec)?;
        bridged(true)?;
        check(true)?;
        drop(made);
        bridged(false)?;
        check(false)
    }

    fn vlan_links(&self) -> Result<()> {
        let (cluster, nodes) = (self.cluster, self.cluster.nodes()?);
        let address = |node: &lab::state::Node| Vlan::V200.address(true, 100 + node.number);
        for node in &nodes {
            let link = "ip link add link eth2 name eth2.200 up type vlan id 200";
            cluster.sh(node, &format!("{link} && ip address add {}/24 dev eth2.200", address(node)))?;
        }
        self.with_provider(json!({"defaultInterface": "eth2", "preserveVlanInterfaces": true}), |bridged| {
            let link = if bridged { "br-own-vlan200" } else { "eth2.200" };
            nodes.iter().try_for_each(|node| {
                eventually(&format!("{link} of {}", node.name), || {
                    ensure!(
                        cluster
                            .sh(node, &format!("ip -4 -o address show {link}"))?
                            .contains(&address(node).to_string())
                    );
                    probe::ping(&cluster.lab, &Source::Vlan(Vlan::V200), address(node)).map(drop)
                })
            })
        })?;
        nodes.iter().try_for_each(|node| cluster.sh(node, "ip link delete eth2.200").map(drop))
    }

    /// eth0 carries the kubelet, the databases and the tunnels.
    fn provider_on_the_only_nic(&self) -> Result<()> {
        self.with_provider(json!({"defaultInterface": "eth0"}), |_| self.check_nodes())
    }

    fn ipvs(&self) -> Result<()> {
        kube_proxy::set(&self.cluster.lab, Mode::Ipvs)?;
        for node in self.cluster.nodes()? {
            eventually("IPVS", || self.cluster.sh(&node, &format!("ipvsadm -Ln | grep :{HTTP_NODE_PORT}")))?;
        }
        self.check_nodes()
    }

    fn replacement(&self) -> Result<()> {
        // In the order of the manual.
        let set = vec!["agent.kubeProxyReplacement=true".into()];
        install::install(&self.cluster.lab, &Options { set, ..Options::default() })?;
        kube_proxy::set(&self.cluster.lab, Mode::None)?;
        for node in self.cluster.nodes()? {
            self.cluster.sh(&node, "! pgrep --exact kube-proxy && ! ipvsadm -Ln | grep TCP && ! ipset list -n | grep KUBE-CLUSTER-IP")?;
        }
        self.check_nodes()
    }

    fn restart_ovs(&self) -> Result<()> {
        let (cluster, node) = (self.cluster, self.cluster.lab.node("n2")?);
        // Only ovs-vswitchd can answer ARP. This makes the host ask for the join gateway during the restart.
        cluster.sh(&node, "sysctl net.ipv4.neigh.ovn0.base_reachable_time_ms=2000")?;
        let targets = [self.server.address(true)?, self.far.address(true)?, outside_address(cluster, true)?];
        let streams: Vec<_> =
            targets.iter().map(|to| Pings::start(cluster, &self.near, *to)).collect::<Result<_>>()?;
        cluster.kubectl(&[
            "-n",
            SYSTEM,
            "delete",
            "pod",
            "--selector=app=ovs",
            "--field-selector=spec.nodeName=n2",
        ])?;
        cluster.wait_system("ovs", 2)?;
        cluster.in_central(&["ovn-nbctl", "--wait=hv", "--timeout=300", "sync"])?;
        let mut lost = 0;
        for (stream, to) in streams.into_iter().zip(targets) {
            let loss = stream.end()?;
            say(format!("restart of ovs-ovn, to {to}: {loss}"));
            lost += loss.lost;
        }
        ensure!(lost == 0, "the restart lost {lost} pings");
        let neighbours = cluster.sh(
            &node,
            "sysctl -q net.ipv4.neigh.ovn0.base_reachable_time_ms=30000; ip neighbour show dev ovn0",
        )?;
        ensure!(!neighbours.contains("PERMANENT"), "{neighbours}");
        self.check_nodes()
    }

    pub(super) fn reboot(&self) -> Result<()> {
        let (cluster, lab) = (self.cluster, &self.cluster.lab);
        let node = lab.node("n2")?;
        let boot = || anyhow::Ok(api::get(lab, "/api/v1/nodes/n2")?["status"]["nodeInfo"]["bootID"].take());
        let before = boot()?;
        node::stop(lab, &node, false)?;
        node::start(lab, &node)?;
        lab::progress::wait_for("the server to run again", PATIENCE, || {
            ensure!(boot()? != before, "the kubelet has not reported");
            let pod = api::get(lab, &format!("/api/v1/namespaces/{}/pods/server", self.namespace.name))?;
            ensure!(
                pod["status"]["containerStatuses"][0]["restartCount"] != 0
                    && api::condition(&pod, "Ready") == "True"
            );
            Ok(lab::progress::Look::Ready(()))
        })?;
        self.namespace.wait_ready(3, PATIENCE)?;
        ensure!(
            view(&views(self.namespace)?, "server")?.addresses == self.server.addresses,
            "the addresses changed"
        );
        start_in_pod(cluster, &self.server, &format!("socat -b 65000 UDP6-RECVFROM:{UDP},fork PIPE"))?;
        self.check_nodes()
    }
}

#[test]
fn the_charts_defaults_work() -> Result<()> {
    with_lab(LAB, create, |cluster| {
        let restarts = cluster.restarts()?;
        show::pass(&cluster.lab)?;
        // The kubelet's probes would keep the guests busy, and confirm the entry that `restart_ovs` lets expire.
        cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/coredns", "--replicas=0"])?;
        cluster.kubectl(&["delete", "namespace", show::NAMESPACE, "--wait=false"])?;

        let namespace = Namespace::create(cluster, "datapath")?;
        let stage = Stage::set(cluster, &namespace)?;
        step("SCTP and fragments", || stage.sctp_and_fragments())?;
        step("no workarounds for the userspace datapath", || stage.no_userspace_workarounds())?;
        step("kube-proxy with iptables", || stage.check_nodes())?;
        step("a restart of ovs-ovn", || stage.restart_ovs())?;
        step("VLAN links", || stage.vlan_links())?;
        step("a provider network on the only NIC", || stage.provider_on_the_only_nic())?;
        step("kube-proxy with IPVS", || stage.ipvs())?;
        step("the kube-proxy replacement", || stage.replacement())?;
        ensure_no_restarts(cluster, &restarts)?;
        step("a reboot", || stage.reboot())
    })
}

#[test]
fn flow_based_tunnels_carry_pods_and_admit_only_nodes() -> Result<()> {
    with_lab(LAB, create, |cluster| {
        let namespace = Namespace::create(cluster, "tunnels")?;
        let [client, server] = start(&namespace, [("client", "n1", json!({})), ("server", "n2", json!({}))])?;
        let set = vec!["networking.flowBasedTunnels=true".into()];
        install::install(&cluster.lab, &Options { set, ..Options::default() })?;
        for node in cluster.nodes()? {
            eventually("one tunnel port", || {
                let ports = cluster.in_switch(&node, &["ovs-vsctl", "show"])?;
                ensure!(ports.contains("remote_ip=flow"), "{ports}");
                Ok(())
            })?;
        }
        reachable(cluster, &client.source(), &server.addresses, PORT)?;

        // This counter comes after Weir's rules.
        let target = cluster.lab.node("n2")?;
        let counter =
            "table inet test { chain input { type filter hook input priority 99; udp length 13 counter; }; }";
        cluster.sh(&target, &format!("nft '{counter}'"))?;
        let address = cluster.lab.plan.primary(Net::Management, target.host());
        let send = format!("printf hello | socat -u - UDP-SENDTO:{address}:6081");
        Host::lab(cluster, "out")?
            .run(|| Ok(UdpSocket::bind("0.0.0.0:0")?.send_to(b"hello", (address, 6081))?))?;
        in_pod(cluster, &client, &send)?;
        in_pod(cluster, &server, &send)?;
        let count = || cluster.sh(&target, "nft list table inet test");
        ensure!(count()?.contains("packets 0 "), "a packet of a pod or another host reached the tunnel port");
        cluster.sh(&cluster.lab.node("n1")?, &send)?;
        ensure!(count()?.contains("packets 1 "), "a node's packet was not counted");
        Ok(())
    })
}
