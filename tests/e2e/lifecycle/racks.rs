//! The chart's underlay mode, with VLAN 100 as the rack of n1 and VLAN 200 as that of n2.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::lifecycle::with_lab;
use e2e::load_balancer::{expect_warning, patch};
use e2e::manifest::Manifest;
use e2e::routed::create;
use e2e::servers::{PORT, blocked, eventually, policy, reachable, server, service, start};
use e2e::workload::Namespace;
use lab::checks::example::ready_pod;
use lab::checks::probe::{self, PodView, Source};
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::{Family, Net};
use lab::run::{capture_with_input, command};
use lab::vlan::Vlan;
use lab::{capture, demo};
use serde_json::json;

const VALUES: [&str; 5] = [
    "networking.mode=underlay",
    "networking.underlay.interface=eth2",
    "networking.underlay.vlanID=100",
    r"networking.podCIDR=192.0.2.0/24\,2001:db8:100::/64",
    "networking.excludeIPs={192.0.2.1..192.0.2.9,2001:db8:100::1..2001:db8:100::9}",
];
const SECOND_RACK: &str = r#"
apiVersion: kubeovn.io/v1
kind: Vlan
metadata: {name: rack-2}
spec: {id: 200, provider: provider}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: rack-2}
spec:
  vlan: rack-2
  cidrBlock: 198.51.100.0/24,2001:db8:200::/64
  excludeIps: [198.51.100.1..198.51.100.9, "2001:db8:200::1..2001:db8:200::9"]
  namespaceSelectors: [{matchExpressions: [{key: kubernetes.io/metadata.name, operator: Exists}]}]
  allocation:
    nodeSelector:
      matchLabels: {kubernetes.io/hostname: n2}
"#;

fn ensure_in_own_rack(pod: &PodView) -> Result<()> {
    let prefix = if pod.node == "n1" { "192.0.2." } else { "198.51.100." };
    ensure!(pod.address(true)?.to_string().starts_with(prefix), "{pod:?} is in the wrong rack");
    Ok(())
}

fn services_and_policies_work(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    [client, web]: &[PodView; 2],
) -> Result<()> {
    let ports = json!([{ "port": 80, "targetPort": PORT, "nodePort": 30080 }]);
    let ips = service(cluster, namespace, "web", json!({ "type": "NodePort", "ports": ports }))?;
    reachable(cluster, &client.source(), &web.addresses, PORT)?;
    reachable(cluster, &client.source(), &ips, 80)?;
    for pod in [client, web] {
        eventually("the Service's name", || probe::fetch(&cluster.lab, &pod.source(), "http://web.shop/"))?;
    }

    let node = cluster.lab.plan.addresses(Net::Management, cluster.lab.node("n1")?.host());
    reachable(cluster, &Source::Outside, &node, 30080)?;
    reachable(cluster, &Source::Vlan(Vlan::V100), &web.addresses, PORT)?;

    let from_client = json!({ "from": [{ "podSelector": { "matchLabels": { "app": "client" } } }] });
    policy(namespace, "web", json!({ "ingress": [from_client] }))?;
    blocked(cluster, &Source::Vlan(Vlan::V100), &web.addresses, PORT)?;
    reachable(cluster, &client.source(), &ips, 80)
}

/// Its retained address keeps it in its rack, until scaling down releases that address.
fn a_stateful_pod_changes_racks(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    client: &PodView,
) -> Result<()> {
    let name = &namespace.name;
    let labels = json!({ "app": "db" });
    let containers = server(namespace, "db", "", &json!({}))["spec"]["containers"].take();
    let pod = json!({ "containers": containers, "terminationGracePeriodSeconds": 0 });
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    let spec = json!({ "serviceName": "db", "selector": { "matchLabels": labels }, "template": template });
    create(cluster, "StatefulSet", name, "db", spec)?;
    let first = ready_pod(&cluster.lab, name, "db")?;

    cluster.kubectl(&["cordon", &first.node])?;
    cluster.kubectl(&["-n", name, "delete", "pod", "db-0"])?;
    expect_warning(cluster, name, "db-0", "node affinity")?;

    cluster.kubectl(&["-n", name, "scale", "statefulset/db", "--replicas=0"])?;
    cluster.kubectl(&["wait", "--for=delete", &format!("ips.kubeovn.io/db-0.{name}")])?;
    cluster.kubectl(&["-n", name, "scale", "statefulset/db", "--replicas=1"])?;

    let second = ready_pod(&cluster.lab, name, "db")?;
    ensure_in_own_rack(&second)?;
    reachable(cluster, &client.source(), &second.addresses, PORT)
}

#[test]
fn pods_of_two_racks_need_no_tunnel() -> Result<()> {
    let options = Options { set: VALUES.map(String::from).into(), ..Options::default() };
    let create = |name: &str| demo::prepare(name, 2, Family::Dual, Binaries::Build, &options);

    with_lab("racks", create, |cluster| {
        let first_rack = json!({
            "namespaceSelectors": [{ "matchExpressions": [{ "key": "kubernetes.io/metadata.name", "operator": "Exists" }] }],
            "allocation": { "nodeSelector": { "matchLabels": { "kubernetes.io/hostname": "n1" } } },
        });
        patch(cluster, "default", "subnet/ovn-default", &json!({ "spec": first_rack }))?;
        let _rack = Manifest::apply(cluster, SECOND_RACK)?.ready()?;

        let namespace = Namespace::create(cluster, "shop")?;
        let pods = start(&namespace, [("client", "n1", json!({})), ("web", "n2", json!({}))])?;
        pods.iter().try_for_each(ensure_in_own_rack)?;

        // The nodes' own neighbor discovery in the join subnet still uses the tunnels.
        let lab = &cluster.lab;
        let n1 = lab.node("n1")?;
        let pcap = capture::on_port(lab, &n1, lab.tunnel_net(), "geneve and (tcp or udp)", || {
            let frames = capture::trunk(lab, &n1, || services_and_policies_work(cluster, &namespace, &pods))?;
            for ip in &pods[1].addresses {
                let is_routed = |frame: &capture::Frame| frame.destination == *ip && frame.tags == [100];
                ensure!(frames.iter().any(is_routed), "nothing for {ip} left on VLAN 100");
            }
            Ok(())
        })?;
        let tunnelled = capture_with_input(&mut command("tcpdump", ["-nr", "-"]), &pcap)?;
        ensure!(tunnelled.trim().is_empty(), "{tunnelled}");

        a_stateful_pod_changes_racks(cluster, &namespace, &pods[0])
    })
}
