//! A tenant fails closed, reaches only what it is given, and cannot use up its node.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::flood::Sender;
use e2e::load_balancer::expect_warning;
use e2e::network::Made;
use e2e::routed::{create, edit, pod_spec, service_spec, start, with_class};
use e2e::servers::{self, eventually};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::example::ready_pod;
use lab::checks::probe;
use lab::checks::routed::CLIENTS;
use lab::datapath::Datapath;
use lab::vlan::Vlan;
use serde_json::json;

use crate::service_links::{closed, host, says};

const PORT: u16 = 7007;

fn at_port(addresses: &[IpAddr]) -> Vec<SocketAddr> {
    addresses.iter().map(|ip| SocketAddr::new(*ip, PORT)).collect()
}

#[apply(cluster_test)]
fn pods_wait_until_the_labels_are_right(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let _namespace = Namespace::create(cluster, "mislabelled")?;
        let label = |labels: &str| {
            let line = format!("label --overwrite namespace mislabelled {labels}");
            cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
        };
        let [old, platform] = start(cluster, [["mislabelled", "old", "n1"], [CLIENTS, "platform", "n1"]])?;

        label("tenant-class=teams pod-security.kubernetes.io/enforce=baseline")?;
        says(cluster, "status", &["Namespace mislabelled", "is not restricted"])?;
        create(cluster, "Pod", "mislabelled", "new", pod_spec("n1", "exec sleep 3600"))?;
        expect_warning(cluster, "mislabelled", "new", "ovn.kubernetes.io/isolation=restricted")?;

        label("tenant-class=team ovn.kubernetes.io/isolation=restricted")?;
        expect_warning(cluster, "mislabelled", "new", "no TenantNetworkClass selects")?;

        label("tenant-class=teams")?;
        let new = ready_pod(&cluster.lab, "mislabelled", "new")?;
        says(cluster, "status", &["Pod mislabelled/old", "not isolated"])?;
        host(cluster, CLIENTS, "platform")?.serving(&[PORT])?;
        Host::pod(cluster, &old)?.expect((platform.addresses[0], PORT), Some("infra/platform"))?;
        closed(&Host::pod(cluster, &new)?, &at_port(&platform.addresses))
    })
}

#[apply(cluster_test)]
fn the_nodes_network_is_closed_until_the_class_lists_it(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        start(cluster, [["team-a", "a", "n1"]])?;
        let client = host(cluster, "team-a", "a")?;
        let on_lan = lab::outside::addresses(&cluster.lab);
        let server = Host::lab(cluster, "out")?.serving(&[PORT])?;
        Host::lab(cluster, "vlan100")?.serving(&[PORT])?;

        for ip in &on_lan {
            client.expect((Vlan::V100.host(ip.is_ipv4()), PORT), Some("vlan100"))?;
        }
        closed(&client, &at_port(&on_lan))?;

        edit(cluster, json!({ "privateCIDRs": on_lan }))?;
        on_lan.iter().try_for_each(|ip| client.expect((*ip, PORT), Some("out")))?;
        let mut open = Conversation::open(&client, &server, (on_lan[0], PORT + 1))?;

        edit(cluster, json!({ "privateCIDRs": [] }))?;
        cluster.settle_flows()?;
        ensure!(open.say().is_err(), "a connection outlasts its entry");
        Ok(())
    })
}

#[apply(cluster_test)]
fn a_connection_ends_when_its_service_is_no_longer_shared(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        start(cluster, [["team-a", "a", "n1"], [CLIENTS, "kept", "n2"], [CLIENTS, "removed", "n2"]])?;
        let client = host(cluster, "team-a", "a")?;
        edit(cluster, json!({ "sharedServices": ["infra/kept", "infra/removed"] }))?;

        let connect = |name: &str| {
            let listener = host(cluster, CLIENTS, name)?.run(|| Ok(TcpListener::bind(("::", PORT))?))?;
            create(cluster, "Service", CLIENTS, name, service_spec(name, PORT))?;
            let vip = at_port(&probe::cluster_ips(&cluster.lab, CLIENTS, name)?)[0];
            let near = eventually(name, || {
                client.run(|| Ok(TcpStream::connect_timeout(&vip, Duration::from_secs(2))?))
            })?;

            let far = listener.accept()?.0;
            far.set_read_timeout(Some(Duration::from_secs(2)))?;
            anyhow::Ok(move || (&near).write_all(b"!").and_then(|()| (&far).read_exact(&mut [0])).is_ok())
        };
        let (kept, removed) = (connect("kept")?, connect("removed")?);
        ensure!(kept() && removed(), "a shared Service does not answer");

        edit(cluster, json!({ "sharedServices": ["infra/kept"] }))?;
        cluster.settle_flows()?;
        ensure!(kept(), "the connection to the remaining Service was cut");
        ensure!(!removed(), "the connection to the removed Service goes on");
        Ok(())
    })
}

/// The conntrack table of `n1`. That of the userspace datapath is small until this is dropped. The kernel's keeps its
/// size, which is also that of the machine's.
struct Table<'a> {
    cluster: &'a Cluster,
    size: usize,
    /// How many connections a flood opens.
    flood: usize,
    former_size: Option<String>,
}

impl<'a> Table<'a> {
    const SMALL: usize = 4000;

    fn appctl(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
        cluster.in_switch(&cluster.lab.node("n1")?, &[&["ovs-appctl"], arguments].concat())
    }

    fn prepare(cluster: &'a Cluster) -> Result<Self> {
        if cluster.lab.datapath() == Datapath::Kernel {
            let size = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_max")?.trim().parse()?;
            return Ok(Self { cluster, size, flood: size / 2, former_size: None });
        }

        let former = Self::appctl(cluster, &["dpctl/ct-get-maxconns"])?.trim().to_owned();
        Self::appctl(cluster, &["dpctl/ct-set-maxconns", &Self::SMALL.to_string()])?;
        Ok(Self { cluster, size: Self::SMALL, flood: 2 * Self::SMALL, former_size: Some(former) })
    }

    fn expect_limit(&self, limit: usize) -> Result<()> {
        let node = self.cluster.lab.node("n1")?;
        eventually("the share to follow the table", || {
            let limits = self
                .cluster
                .in_switch(&node, &["ovs-vsctl", "--bare", "--columns=limit", "list", "CT_Zone"])?;
            ensure!(limits.lines().any(|line| line == limit.to_string()), "{limits}");
            Ok(())
        })
    }

    /// In the kernel, such a limit would slow every new connection.
    fn expect_lifted(&self, limit: usize) -> Result<()> {
        eventually("the daemon to take the limit out of the kernel", || {
            let limits = Self::appctl(self.cluster, &["dpctl/ct-get-limits"])?;
            let is_enforced = |limit| limits.contains(&format!("limit={limit},"));
            ensure!(!is_enforced(limit) && !is_enforced(1), "{limits}");
            Ok(())
        })
    }
}

impl Drop for Table<'_> {
    fn drop(&mut self) {
        let Some(size) = &self.former_size else { return };
        if let Err(error) = Self::appctl(self.cluster, &["dpctl/ct-set-maxconns", size]) {
            eprintln!("failed to restore the size of the conntrack table: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn a_flood_of_connections_leaves_room_for_other_tenants(cluster: &Cluster) -> Result<()> {
    /// Each socket sends to this many. OVN needs a datapath flow for each destination port, so more would slow the flood.
    const PORTS: u16 = 50;

    with_class(cluster, || {
        let pods = [
            ["team-a", "noisy", "n1"],
            ["team-a", "sink", "n2"],
            ["team-b", "client", "n1"],
            ["team-b", "server", "n1"],
        ];
        let [noisy, sink, client, server] = start(cluster, pods)?;
        Host::pod(cluster, &server)?.serving(&[PORT])?;
        Host::pod(cluster, &sink)?.serving(&[PORT])?;
        let table = Table::prepare(cluster)?;

        let any = if sink.addresses[0].is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let flood = || {
            for _ in 0..table.flood / usize::from(PORTS) {
                let socket = UdpSocket::bind(any)?;
                for port in 1..=PORTS {
                    socket.send_to(b"x", (sink.addresses[0], port))?;
                }
            }
            Ok(())
        };

        let share = table.size / 4;
        let flooder = Host::pod(cluster, &noisy)?;
        let expect_room = || {
            if cluster.lab.datapath() == Datapath::Kernel {
                table.expect_lifted(share)?;
            }
            flooder.expect((sink.addresses[0], PORT), Some("sink"))
        };
        table.expect_limit(share)?;
        expect_room()?;

        eventually("the flood to use up its share", || {
            flooder.run(flood)?;
            closed(&flooder, &at_port(&sink.addresses[..1]))
        })?;
        Host::pod(cluster, &client)?.ask((server.addresses[0], PORT))?;

        // The flood's entries expire.
        expect_room()
    })
}

#[apply(cluster_test)]
fn a_flood_to_a_closed_service_leaves_other_tenants_their_rejections(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        start(cluster, [["team-a", "a", "n1"], ["team-b", "a", "n1"]])?;
        let sender = |namespace| {
            create(cluster, "Service", namespace, "closed", service_spec("none", PORT))?;
            let closed = at_port(&probe::cluster_ips(&cluster.lab, namespace, "closed")?)[0];
            let sender = Sender::new(&host(cluster, namespace, "a")?, closed)?;
            eventually("a rejection", || sender.is_rejected().then_some(()).context("none came"))?;
            anyhow::Ok(sender)
        };
        let (noisy, quiet) = (sender("team-a")?, sender("team-b")?);

        eventually("five seconds of flood without a lost rejection", || {
            let lost = noisy.flood(&quiet, Duration::from_secs(5));
            ensure!(lost.is_empty(), "the neighbor lost rejections after {lost:.1?}");
            Ok(())
        })?;
        let meters = ["ovs-ofctl", "-OOpenFlow15", "meter-stats", "br-int", "meter=70000"];
        let stats = cluster.in_switch(&cluster.lab.node("n1")?, &meters)?;
        ensure!(
            stats.contains("0: packet_count:") && !stats.contains("0: packet_count:0 "),
            "the flood is not limited: {stats}"
        );
        Ok(())
    })
}

#[apply(cluster_test)]
fn packets_for_a_tenants_network_stay_off_the_physical_one(cluster: &Cluster) -> Result<()> {
    // A host behind the nodes' router has an address of the class's range.
    let family = cluster.lab.plan.family;
    let twin = Vlan::V100.host(family.v4());
    let cidr = Vlan::V100.cidr(family.v4());
    Host::lab(cluster, "vlan100")?.serving(&[PORT])?;

    let mut made = Made::new(cluster);
    let spec =
        json!({ "namespaceSelector": { "matchLabels": { "class": "twins" } }, "allowedCIDRs": [cidr] });
    made.object("TenantNetworkClass", "tenant-network-classes", "twins", spec)?;
    let (tenant, platform) = (Namespace::create(cluster, "twin")?, Namespace::create(cluster, "dialling")?);
    let [client] = servers::start(&platform, [("client", "n1", json!({}))])?;
    let client = Host::pod(cluster, &client)?;
    client.expect((twin, PORT), Some("vlan100"))?;

    let labels = [
        "class=twins",
        "ovn.kubernetes.io/isolation=restricted",
        "pod-security.kubernetes.io/enforce=baseline",
    ];
    cluster.kubectl(&[&["label", "namespace", "twin"], &labels[..]].concat())?;
    let network = json!({
        "apiVersion": crds::API_VERSION, "kind": "TenantNetwork", "metadata": { "name": "main", "namespace": "twin" },
        "spec": { "cidr": cidr, "dns": false },
    });
    eventually("the network", || tenant.apply(std::slice::from_ref(&network)))?;
    client.expect((twin, PORT), None)?;

    cluster.kubectl(&["-n", "twin", "delete", "tenant-network", "main"])?;
    client.expect((twin, PORT), Some("vlan100"))
}

#[apply(cluster_test)]
fn seventy_policies_of_a_trusted_namespace_are_enforced(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "many-policies")?;
    let [last, client] = servers::start(&namespace, [("p70", "n1", json!({})), ("client", "n2", json!({}))])?;
    let rule = json!({ "from": [{ "namespaceSelector": {} }], "ports": [{ "port": servers::PORT }] });
    for number in 1..=70 {
        servers::policy(&namespace, &format!("p{number}"), json!({ "ingress": [rule] }))?;
    }
    cluster.settle_flows()?;

    Host::pod(cluster, &last)?.serving(&[PORT])?;
    closed(&Host::pod(cluster, &client)?, &at_port(&last.addresses))?;
    servers::reachable(cluster, &client.source(), &last.addresses, servers::PORT)?;
    says(cluster, "status", &["Namespace many-policies", "they are enforced"])
}
