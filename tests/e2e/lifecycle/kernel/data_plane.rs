//! `make bench-data-plane`: what traffic between two kernel nodes costs, in the guests' instruction-counted time.

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::manifest::Manifest;
use e2e::servers::{eventually, start};
use e2e::settings::{Changed, set_argument};
use e2e::workload::Namespace;
use lab::checks::probe::PodView;
use lab::plan::Net;
use lab::progress::say;
use serde_json::json;

use super::{LAB, create, in_pod, start_in_pod};

/// Each client's command, its work in megabits, requests or connections, and its rounds. Among many short rounds,
/// one misses the node's periodic work.
const LOADS: [(&str, f64, usize); 3] = [
    ("iperf3 --client SERVER --bytes 62500000", 500.0, 2),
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

#[test]
fn beside_plain_routing_and_plain_ovs() -> Result<()> {
    with_lab(LAB, create, |cluster| {
        cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/coredns", "--replicas=0"])?;
        let _vlan = Manifest::apply(cluster, VLAN)?.ready()?;
        let namespace = Namespace::create(cluster, "load")?;
        let on_vlan = || json!({ crds::keys::LOGICAL_SWITCH: "load" });
        let underlay =
            start(&namespace, [("vlan-client", "n1", on_vlan()), ("vlan-server", "n2", on_vlan())])?;
        let pods = start(&namespace, [("client", "n1", json!({})), ("server", "n2", json!({}))])?;
        let mut rows = Vec::new();
        for (path, ends) in [
            ("Plain routing", routed(cluster, &pods)?),
            ("Plain OVS with Geneve", bridged(cluster, &pods)?),
            ("Weir on an underlay subnet", underlay),
            ("Weir", pods.clone()),
        ] {
            in_pod(cluster, &ends[1], &format!("echo '{NGINX}' > /run/nginx.conf"))?;
            start_in_pod(cluster, &ends[1], "nginx -c /run/nginx.conf")?;
            start_in_pod(cluster, &ends[1], "iperf3 --server")?;
            rows.push(measure(cluster, path, &ends)?);
        }
        let _flag = Changed::arguments(cluster, ("deployment", "kube-ovn-controller"), |arguments| {
            set_argument(arguments, "enable-stateless-pods", "true");
        })?;
        eventually("the datapath to skip conntrack", || {
            ensure!(lookups(cluster, &pods)? == 0, "it does not");
            Ok(())
        })?;
        rows.push(measure(cluster, "Weir with `--enable-stateless-pods`", &pods)?);
        println!("\n| path | Mbit | requests | connections |\n|---|---|---|---|\n{}", rows.join("\n"));
        Ok(())
    })
}

/// The datapath flows for the pods' addresses that use conntrack, on both nodes.
fn lookups(cluster: &Cluster, [client, server]: &[PodView; 2]) -> Result<usize> {
    let address = server.address(true)?;
    let matches = [address, client.address(true)?].map(|ip| format!("={ip},"));
    let mut count = 0;
    for node in cluster.nodes()? {
        in_pod(cluster, client, &format!("ab -q http://{address}/"))?;
        let dump = cluster.in_switch(&node, &["ovs-appctl", "dpctl/dump-flows"])?;
        let flows =
            Vec::from_iter(dump.lines().filter(|flow| matches.iter().any(|text| flow.contains(text))));
        ensure!(!flows.is_empty(), "{dump}");
        count += flows.iter().filter(|flow| flow.contains("ct(")).count();
    }
    Ok(count)
}

/// A row of the table: the work per second of the client's node's CPU, in the best round.
fn measure(cluster: &Cluster, path: &str, [client, server]: &[PodView; 2]) -> Result<String> {
    let address = server.address(true)?.to_string();
    eventually("the server", || in_pod(cluster, client, &format!("ab -q -s 5 http://{address}/")))?;
    let mut row = format!("| {path} |");
    for (command, work, count) in LOADS {
        let round = format!("{} > /dev/null; {BUSY}\n", command.replace("SERVER", &address));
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

fn node_address(cluster: &Cluster, pod: &PodView) -> Result<std::net::IpAddr> {
    Ok(cluster.lab.plan.primary(Net::Management, cluster.lab.node(&pod.node)?.host()))
}

fn routed(cluster: &Cluster, pods: &[PodView; 2]) -> Result<[PodView; 2]> {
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
