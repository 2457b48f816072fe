//! Pods on the lab's VLANs, in each gateway mode.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::{Made, shell_pod};
use e2e::servers::{PORT, blocked, eventually, policy, reachable, service, shell, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView, Source};
use lab::vlan::Vlan;
use lab::{api, capture};
use serde_json::{Value, json};

const HOST: Source = Source::Vlan(Vlan::V100);

fn per_family<T>(cluster: &Cluster, value: impl Fn(bool) -> T) -> Vec<T> {
    cluster.lab.plan.family.select(value(true), value(false))
}

/// Subnet `lan` on VLAN 100. The first nine addresses are left to the lab's hosts.
pub(crate) fn lan(cluster: &Cluster, mut spec: Value) -> Result<Made<'_>> {
    let mut made = Made::new(cluster);
    made.object("ProviderNetwork", "provider-networks", "trunk", json!({ "defaultInterface": "eth2" }))?;
    made.object("Vlan", "vlans", "lan", json!({ "id": 100, "provider": "trunk" }))?;
    spec["vlan"] = json!("lan");
    spec["cidrBlock"] = json!(per_family(cluster, |v4| Vlan::V100.cidr(v4)).join(","));
    spec["excludeIps"] = json!(per_family(cluster, |v4| format!(
        "{}..{}",
        Vlan::V100.address(v4, 1),
        Vlan::V100.address(v4, 9)
    )));
    made.subnet("lan", spec)?;
    cluster.kubectl(&[
        "wait",
        "provider-networks/trunk",
        "--for=jsonpath={.status.ready}=true",
        "--timeout=60s",
    ])?;
    Ok(made)
}

fn on_lan() -> Value {
    json!({ "ovn.kubernetes.io/logical_switch": "lan" })
}

fn patch(cluster: &Cluster, object: &str, spec: Value) -> Result<()> {
    cluster.kubectl(&["patch", object, "--type=merge", "-p", &json!({ "spec": spec }).to_string()])?;
    cluster.settle_flows()
}

/// Both pods reach each other, directly and through their Services.
fn connected(cluster: &Cluster, namespace: &Namespace<'_>, a: &PodView, b: &PodView) -> Result<()> {
    for (from, to) in [(a, b), (b, a)] {
        reachable(cluster, &from.source(), &to.addresses, PORT)?;
        reachable(cluster, &from.source(), &service(cluster, namespace, &to.name, json!({}))?, 80)?;
    }
    Ok(())
}

/// The pod and the hosts of these VLANs exchange large bodies, without NAT.
fn connected_to_hosts(cluster: &Cluster, pod: &PodView, vlans: &[Vlan]) -> Result<()> {
    for vlan in vlans {
        for ip in &pod.addresses {
            let host = vlan.host(ip.is_ipv4());
            let seen = eventually(&format!("{} to reach {host}", pod.name), || {
                probe::outside(&cluster.lab, &pod.source(), host)
            })?;
            ensure!(seen == *ip, "{host} sees {seen}");
        }
        reachable(cluster, &Source::Vlan(*vlan), &pod.addresses, PORT)?;
    }
    Ok(())
}

fn connected_to_nodes(cluster: &Cluster, pod: &PodView) -> Result<()> {
    for node in cluster.nodes()? {
        reachable(cluster, &Source::Node(node.name.clone()), &pod.addresses, PORT)?;
        for ip in per_family(cluster, |v4| probe::node_address(&cluster.lab, &node, v4)) {
            eventually("a ping to the node", || probe::ping(&cluster.lab, &pod.source(), ip))?;
        }
    }
    Ok(())
}

#[apply(cluster_test)]
fn physical_gateway(cluster: &Cluster) -> Result<()> {
    let _made = lan(cluster, json!({}))?;
    let namespace = Namespace::create(cluster, "physical")?;
    let mut internal = on_lan();
    internal["ovn.kubernetes.io/pod_nic_type"] = json!("internal-port");
    let [a, b, c] = start(&namespace, [("a", "n1", on_lan()), ("b", "n2", internal), ("c", "n1", on_lan())])?;
    for other in [&a, &b, &c] {
        connected(cluster, &namespace, &a, other)?;
    }
    connected_to_hosts(cluster, &b, &Vlan::ALL)?;
    connected_to_nodes(cluster, &a)?;

    policy(&namespace, "a", json!({ "ingress": [{ "from": [{ "podSelector": {} }] }] }))?;
    blocked(cluster, &HOST, &a.addresses, PORT)?;
    connected(cluster, &namespace, &a, &b)?;
    reachable(cluster, &Source::Node("n1".into()), &a.addresses, PORT)?;

    cluster.kubectl(&["-n", "physical", "annotate", "pod", "c", "ovn.kubernetes.io/egress_rate=5"])?;
    eventually("the rate limit", || shell(cluster, &c, "tc qdisc show dev eth0 | grep 'rate 5Mbit'"))?;

    for (id, tags) in [(200, &[200][..]), (0, &[]), (100, &[100])] {
        patch(cluster, "vlans/lan", json!({ "id": id }))?;
        eventually(&format!("frames with tags {tags:?}"), || {
            let mut frames = capture::trunk(&cluster.lab, &cluster.master()?, || {
                reachable(cluster, &b.source(), &c.addresses, PORT)
            })?;
            frames.retain(|frame| c.addresses.contains(&frame.source));
            ensure!(!frames.is_empty() && frames.iter().all(|frame| frame.tags == tags), "{frames:?}");
            Ok(())
        })?;
    }
    reachable(cluster, &HOST, &c.addresses, PORT)
}

#[apply(cluster_test)]
fn u2o_interconnection(cluster: &Cluster) -> Result<()> {
    let _made = lan(cluster, json!({ "u2oInterconnection": true }))?;
    let namespace = Namespace::create(cluster, "u2o")?;
    let [a, b, overlay] =
        start(&namespace, [("a", "n1", on_lan()), ("b", "n2", on_lan()), ("overlay", "n2", json!({}))])?;
    for spec in [
        json!({}),
        json!({ "u2oFeatures": { "overlayOnlyRouting": true } }),
        json!({ "u2oFeatures": null, "enableLb": false }),
    ] {
        lab::progress::say(format!("u2o with {spec}"));
        patch(cluster, "subnets/lan", spec)?;
        connected(cluster, &namespace, &a, &b)?;
        for pod in [&a, &b] {
            connected(cluster, &namespace, pod, &overlay)?;
            connected_to_hosts(cluster, pod, &Vlan::ALL)?;
        }
        connected_to_nodes(cluster, &a)?;
        eventually("DNS", || a.source().shell(&cluster.lab, "nslookup overlay.u2o.svc.cluster.local"))?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn u2o_in_a_custom_vpc(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("site", json!({}))?;
    let cidr = cluster.lab.plan.family.join("10.75.0.0/16", "fd00:75::/48");
    made.subnet("site-pods", json!({ "vpc": "site", "cidrBlock": cidr, "namespaces": ["site"] }))?;
    let _lan = lan(cluster, json!({ "vpc": "site", "u2oInterconnection": true }))?;
    let namespace = Namespace::create(cluster, "site")?;
    let [a, overlay] = start(&namespace, [("a", "n1", on_lan()), ("overlay", "n2", json!({}))])?;
    connected(cluster, &namespace, &a, &overlay)?;
    connected_to_hosts(cluster, &a, &Vlan::ALL)
}

#[apply(cluster_test)]
fn logical_gateway(cluster: &Cluster) -> Result<()> {
    let gateway = per_family(cluster, |v4| Vlan::V100.address(v4, 9).to_string()).join(",");
    let _made = lan(cluster, json!({ "logicalGateway": true, "gateway": gateway, "natOutgoing": true }))?;
    let namespace = Namespace::create(cluster, "logical")?;
    let [a, b, overlay] =
        start(&namespace, [("a", "n1", on_lan()), ("b", "n2", on_lan()), ("overlay", "n2", json!({}))])?;
    connected(cluster, &namespace, &a, &b)?;
    connected(cluster, &namespace, &a, &overlay)?;
    connected_to_hosts(cluster, &a, &[Vlan::V100])?;
    connected_to_nodes(cluster, &a)?;
    a.addresses
        .iter()
        .try_for_each(|ip| e2e::network::wait_seen_as(cluster, &a.source(), ip.is_ipv4(), &cluster.master()?))
}

#[apply(cluster_test)]
fn an_address_of_another_host_is_refused(cluster: &Cluster) -> Result<()> {
    let _made = lan(cluster, json!({}))?;
    let namespace = Namespace::create(cluster, "duplicate")?;
    for (index, ip) in per_family(cluster, |v4| Vlan::V100.host(v4)).into_iter().enumerate() {
        let mut annotations = on_lan();
        annotations["ovn.kubernetes.io/ip_address"] = json!(ip);
        namespace.apply(&[shell_pod(&namespace, &format!("p{index}"), "", &annotations)])?;
        eventually("an event about the conflict", || {
            let events = cluster.kubectl(&["-n", "duplicate", "get", "events"])?;
            ensure!(events.contains(&format!("{ip} has already been used")), "{events}");
            Ok(())
        })?;
    }
    ensure!(namespace.pods()?.iter().all(|pod| api::condition(pod, "Ready") != "True"));
    Ok(())
}

#[apply(cluster_test)]
fn second_interfaces_with_allocated_and_dhcp_addresses(cluster: &Cluster) -> Result<()> {
    let _networks = lab::secondary::enable(&cluster.lab)?;
    let mut made = lan(cluster, json!({ "provider": "lan.second.ovn" }))?;
    made.object("Vlan", "vlans", "dhcp", json!({ "id": 200, "provider": "trunk" }))?;
    made.subnet("dhcp", json!({ "vlan": "dhcp", "provider": "dhcp.second.ovn" }))?;
    let namespace = Namespace::create(cluster, "second")?;
    let config = |network: &str| {
        json!({
            "cniVersion": "1.0.0", "name": network, "type": "kube-ovn", "provider": format!("{network}.second.ovn"),
            "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
        })
    };
    namespace.apply(&["lan", "dhcp"].map(|network| json!({
        "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
        "metadata": { "name": network, "namespace": "second" }, "spec": { "config": config(network).to_string() },
    })))?;
    let [pod] = start(&namespace, [("a", "n1", json!({ "k8s.v1.cni.cncf.io/networks": "lan,dhcp" }))])?;
    let object = namespace.pods()?.remove(0);
    let allocated = api::text(&object, "/metadata/annotations/lan.second.ovn.kubernetes.io~1ip_address");
    let allocated: Vec<IpAddr> = allocated.split(',').map(str::parse).collect::<Result<_, _>>()?;
    reachable(cluster, &HOST, &allocated, PORT)?;

    if cluster.lab.plan.family.v4() {
        let (server, offered) = (Source::Vlan(Vlan::V200), Vlan::V200.address(true, 77));
        let serve = format!(
            "printf 'interface eth0\\nstart {offered}\\nend {offered}\\nlease_file /dev/null\\n' \
             | timeout 12 busybox udhcpd -f -a 100 /dev/stdin >/dev/null 2>&1 &"
        );
        server.shell(&cluster.lab, &serve)?;
        let lease = shell(cluster, &pod, "busybox udhcpc -i net2 -n -q -t 10 -T 1 -s /bin/true 2>&1")?;
        ensure!(lease.contains(&format!("lease of {offered} obtained")), "{lease}");
        shell(cluster, &pod, &format!("ip address add {offered}/24 dev net2"))?;
        reachable(cluster, &server, &[offered], PORT)?;
    }
    namespace.delete_pods(true)
}
