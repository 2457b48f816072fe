//! `make bench-data-plane`: what traffic between two kernel nodes costs, in the guests' instruction-counted time.

use std::net::IpAddr;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::manifest::Manifest;
use e2e::routed;
use e2e::servers::{eventually, policy, service, start};
use e2e::workload::Namespace;
use lab::checks::probe::PodView;
use lab::cilium;
use lab::plan::Net;
use lab::progress::say;
use serde_json::json;

use super::{LAB, create, in_pod, start_in_pod};

/// Each client's command, its work in megabits, requests or connections, and its rounds. Among many short rounds,
/// one misses the node's periodic work, and finds the emulated NIC keeping up.
const LOADS: [(&str, f64, usize); 3] = [
    ("iperf3 --client SERVER --bytes 31250000", 250.0, 9),
    ("ab -q -k -n 2000 -c 4 http://SERVER/", 2000.0, 7),
    ("ab -q -n 500 -c 4 http://SERVER/", 500.0, 7),
];
const NGINX: &str = "master_process off; pid /dev/null; events {} \
    http { access_log off; keepalive_requests 100000; server { listen 80; return 200 ok; } }";
/// Pauses the guest's kubelet until the script ends, since its probes would cost as much as the traffic.
const QUIET: &str = "trap 'pkill -CONT -x kubelet' EXIT; pkill -STOP -x kubelet; sleep 1";
/// Prints the CPU's busy time in ticks of 10 ms.
const BUSY: &str = "busybox awk '{ print int(($1 - $2) * 100) }' /proc/uptime";
/// With the MTU of the other paths.
const VLAN: &str = "
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata: {name: load}
spec: {defaultInterface: eth2, excludeNodes: [central]}
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: load}
spec: {id: 100, provider: load}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: load}
spec: {vlan: load, cidrBlock: 192.0.2.0/24, excludeIps: [192.0.2.1..192.0.2.9], mtu: 1400}
";
const HEADING: &str = "\n| path | Mbit | requests | connections |\n|---|---|---|---|";

#[test]
fn beside_plain_routing_and_plain_ovs() -> Result<()> {
    with_lab(LAB, create, |cluster| {
        let _vlan = Manifest::apply(cluster, VLAN)?.ready()?;
        let namespace = Namespace::create(cluster, "load")?;
        let on_vlan = || json!({ crds::keys::LOGICAL_SWITCH: "load" });
        let underlay =
            start(&namespace, [("vlan-client", "n1", on_vlan()), ("vlan-server", "n2", on_vlan())])?;
        let pods = start(&namespace, [("client", "n1", json!({})), ("server", "n2", json!({}))])?;

        let mut in_tenant = String::new();
        routed::with_class(cluster, || {
            let ends = routed::start(cluster, [["team-a", "client", "n1"], ["team-a", "server", "n2"]])?;
            cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/coredns", "--replicas=0"])?;
            in_tenant = serve_and_measure(cluster, "Weir in a routed tenant", &ends)?;
            Ok(())
        })?;

        let mut rows = vec![
            serve_and_measure(cluster, "Plain routing", &plainly_routed(cluster, &pods)?)?,
            serve_and_measure(cluster, "Plain OVS with Geneve", &bridged(cluster, &pods)?)?,
            serve_and_measure(cluster, "Weir on an underlay subnet", &underlay)?,
        ];
        rows.extend(measure_plugin(cluster, "Weir", &namespace, &pods)?);
        println!("{HEADING}\n{}\n{in_tenant}", rows.join("\n"));
        Ok(())
    })
}

/// Cilium has its defaults: VXLAN tunnels, and kube-proxy for Services.
#[test]
fn cilium_on_equal_guests() -> Result<()> {
    with_lab("only-cilium", cilium::lab_without_weir, |cluster| {
        let namespace = Namespace::create(cluster, "load")?;
        let pods = start(&namespace, [("client", "n1", json!({})), ("server", "n2", json!({}))])?;
        println!("{HEADING}\n{}", measure_plugin(cluster, "Cilium", &namespace, &pods)?.join("\n"));
        Ok(())
    })
}

/// The rows for two pods: directly, through a Service, and directly under policies at both ends.
fn measure_plugin(
    cluster: &Cluster,
    plugin: &str,
    namespace: &Namespace<'_>,
    pods: &[PodView; 2],
) -> Result<[String; 3]> {
    let [client, server] = pods;
    let direct = serve_and_measure(cluster, plugin, pods)?;

    let ports = [80, 5201].map(|port| json!({ "name": format!("p{port}"), "port": port }));
    let vips = service(cluster, namespace, "server", json!({ "ports": ports }))?;
    let vip = *vips.iter().find(|ip| ip.is_ipv4()).context("the Service has no IPv4 address")?;
    let balanced = measure(cluster, &format!("{plugin} through a Service"), client, vip)?;

    let peer = |app| json!([{ "podSelector": { "matchLabels": { "app": app } } }]);
    policy(namespace, "client", json!({ "policyTypes": ["Egress"], "egress": [{ "to": peer("server") }] }))?;
    policy(namespace, "server", json!({ "ingress": [{ "from": peer("client") }] }))?;
    let guarded = measure(cluster, &format!("{plugin} under policies"), client, server.address(true)?)?;
    Ok([direct, balanced, guarded])
}

fn serve_and_measure(cluster: &Cluster, path: &str, [client, server]: &[PodView; 2]) -> Result<String> {
    in_pod(cluster, server, &format!("echo '{NGINX}' > /run/nginx.conf"))?;
    start_in_pod(cluster, server, "nginx -c /run/nginx.conf")?;
    start_in_pod(cluster, server, "iperf3 --server")?;
    measure(cluster, path, client, server.address(true)?)
}

/// A row of the table: the work per second of the client's node's CPU, in the best round.
fn measure(cluster: &Cluster, path: &str, client: &PodView, server: IpAddr) -> Result<String> {
    eventually("the server", || in_pod(cluster, client, &format!("ab -q -s 5 http://{server}/")))?;

    let mut row = format!("| {path} |");
    for (command, work, count) in LOADS {
        let round = format!("{} > /dev/null; {BUSY}\n", command.replace("SERVER", &server.to_string()));
        let output = in_pod(cluster, client, &format!("{QUIET}; {BUSY}\n{}", round.repeat(count)))?;
        let ticks = output.lines().map(str::parse).collect::<Result<Vec<i32>, _>>()?;
        let rounds = Vec::from_iter(ticks.windows(2).map(|pair| pair[1] - pair[0]));
        say(format!("{path}: {command}: {rounds:?} ticks"));
        row += &format!(" {:.0} |", work * 100.0 / f64::from(*rounds.iter().min().context("no round")?));
    }
    Ok(row)
}

/// Adds a network namespace with a veth beside a pod. The node's end has the same name.
fn add_namespace(cluster: &Cluster, beside: &PodView, name: &str, address: &str) -> Result<PodView> {
    let script = format!(
        "set -e; ip netns add {name}; ip link add {name} up mtu 1400 type veth peer name eth0 mtu 1400 netns {name}
         ip -n {name} link set eth0 up; ip -n {name} address add {address}/24 dev eth0"
    );
    cluster.sh(&cluster.lab.node(&beside.node)?, &script)?;
    Ok(PodView { addresses: vec![address.parse()?], ..beside.clone() })
}

fn node_address(cluster: &Cluster, pod: &PodView) -> Result<IpAddr> {
    Ok(cluster.lab.plan.primary(Net::Management, cluster.lab.node(&pod.node)?.host()))
}

fn plainly_routed(cluster: &Cluster, pods: &[PodView; 2]) -> Result<[PodView; 2]> {
    let side = |own: usize, other: usize| {
        let end = add_namespace(cluster, &pods[own], "routed", &format!("172.30.{own}.2"))?;
        let script = format!(
            "set -e; ip address add 172.30.{own}.1/24 dev routed; ip -n routed route add default via 172.30.{own}.1
             ip route add 172.30.{other}.0/24 via {}
             iptables -t raw -I PREROUTING -s 172.30.0.0/23 -j NOTRACK
             for table in filter mangle; do iptables -t $table -I FORWARD -s 172.30.0.0/23 -j ACCEPT; done",
            node_address(cluster, &pods[other])?
        );
        cluster.sh(&cluster.lab.node(&end.node)?, &script).map(|_| end)
    };
    Ok([side(0, 1)?, side(1, 0)?])
}

fn bridged(cluster: &Cluster, pods: &[PodView; 2]) -> Result<[PodView; 2]> {
    let side = |own: usize, other: usize| {
        let end = add_namespace(cluster, &pods[own], "bridged", &format!("172.30.2.{}", own + 1))?;
        let line = format!(
            "ovs-vsctl add-br plain -- add-port plain bridged -- add-port plain tunnel \
             -- set Interface tunnel type=geneve options:key=16000000 options:csum=true options:remote_ip={} options:local_ip={}",
            node_address(cluster, &pods[other])?,
            node_address(cluster, &pods[own])?
        );
        cluster.in_switch(&cluster.lab.node(&end.node)?, &Vec::from_iter(line.split(' '))).map(|_| end)
    };
    Ok([side(0, 1)?, side(1, 0)?])
}
