//! MetalLB beside Weir's own load balancers.

use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::load_balancer::{addresses, expect_page, expect_warning, gap, patch, warnings};
use e2e::manifest::Manifest;
use e2e::servers::eventually;
use e2e::settings::{Changed, set_argument};
use e2e::sockets::Host;
use e2e::{apply, cluster_test, loss};
use lab::checks::example::{read, ready_pod};
use lab::checks::probe::Source;
use lab::plan::Net;
use lab::progress::say;
use lab::state::Node;
use lab::vlan::Vlan;
use serde_json::{Value, json};

use super::{EXAMPLE, example, service};

pub(super) const SYSTEM: &str = "metallb-system";
const UNDERLAY: &str = "example-underlay";
const OWN: &str = "example-load-balancers";

/// MetalLB and its pools, which are deleted first.
pub(super) fn install(cluster: &Cluster) -> Result<[Manifest<'_>; 2]> {
    let (plan, metallb) =
        (&cluster.lab.plan, Manifest::apply(cluster, &lab::metallb::manifest(&cluster.lab)?)?);
    // The API server has no route to pods, and so none to MetalLB's webhook.
    cluster.kubectl(&["delete", "validatingwebhookconfiguration", "metallb-webhook-configuration"])?;
    let spec = json!({"nodeName": "n1", "containers": [{"name": "controller", "args": ["--webhook-mode=disabled"]}]});
    let changes = json!({"spec": {"template": {"spec": spec}}}).to_string();
    cluster.kubectl(&["-n", SYSTEM, "patch", "deployment", "controller", "-p", &changes])?;
    for workload in ["deployment/controller", "daemonset/speaker"] {
        cluster.kubectl(&["-n", SYSTEM, "rollout", "status", "--timeout=3m", workload])?;
    }
    let ranges = |[first, last]: [Vec<IpAddr>; 2]| {
        Vec::from_iter(first.iter().zip(last).map(|(a, b)| format!("{a}-{b}")))
    };
    let nodes = ranges([220, 235].map(|host| plan.addresses(Net::Management, host)));
    let underlay =
        ranges([5, 8].map(|host| vec![Vlan::V100.address(true, host), Vlan::V100.address(false, host)]));
    let object = |kind: &str, name: &str, spec: Value| json!({"apiVersion": "metallb.io/v1beta1", "kind": kind, "metadata": {"name": name, "namespace": SYSTEM}, "spec": spec});
    let items = [
        object("IPAddressPool", "nodes", json!({"addresses": nodes, "autoAssign": false})),
        object("IPAddressPool", "underlay", json!({"addresses": underlay, "autoAssign": false})),
        object("L2Advertisement", "all", json!({})),
    ];
    Ok([
        Manifest::apply(cluster, &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?,
        metallb,
    ])
}

fn from_metallb(pool: &str) -> Value {
    json!({"metadata": {"annotations": {"metallb.io/address-pool": pool}}})
}

/// Creates Services until `node` announces one, and returns its addresses.
fn announced_by(
    cluster: &Cluster,
    node: &Node,
    web: &str,
    (name, changes): (&str, &Value),
) -> Result<Vec<IpAddr>> {
    let mac = cluster.sh(node, "cat /sys/class/net/eth0/address")?;
    for attempt in 0..16 {
        let name = format!("{name}-{attempt}");
        service(cluster, EXAMPLE, &name, changes)?;
        let ips = addresses(cluster, EXAMPLE, &name)?;
        expect_page(cluster, &Source::Outside, &ips, web)?;
        if Source::Outside.shell(&cluster.lab, &format!("ip neighbor show {}", ips[0]))?.contains(mac.trim())
        {
            return Ok(ips);
        }
    }
    bail!("{} announces none of 16 Services", node.name)
}

#[apply(cluster_test)]
fn both_survive_the_loss_of_the_announcing_node(cluster: &Cluster) -> Result<()> {
    let doomed = &cluster.nodes()?[1];
    loss::controller_elsewhere(cluster, doomed)?;
    let _metallb = install(cluster)?;
    let _example = example(cluster)?;
    let plan = &cluster.lab.plan;
    let [first, last] = [200, 219].map(|host| plan.addresses(Net::Management, host));
    let ips = Vec::from_iter(first.iter().zip(last).map(|(first, last)| format!("{first}..{last}")));
    cluster.kubectl(&["-n", EXAMPLE, "delete", "service", "web"])?;
    let pool =
        json!({"metadata": {"annotations": {crds::keys::LOAD_BALANCER_AUTO: "false"}}, "spec": {"ips": ips}});
    patch(cluster, EXAMPLE, &format!("ippool/{OWN}"), &pool)?;
    patch(cluster, EXAMPLE, "deployment/web", &json!({"spec": {"template": {"spec": {"nodeName": "n1"}}}}))?;
    cluster.kubectl(&["-n", EXAMPLE, "rollout", "status", "--timeout=2m", "deployment/web"])?;
    let web = eventually("only the new pod to run", || {
        let pods = lab::checks::probe::pods(&cluster.lab, EXAMPLE, "web")?;
        ensure!(pods.len() == 1, "{} pods", pods.len());
        Ok(pods[0].name.clone())
    })?;
    let own = json!({"spec": {"loadBalancerClass": "kubeovn.io/weir"}});
    let mut all = Vec::new();
    for (name, changes) in [("weir", &own), ("metallb", &from_metallb("nodes"))] {
        all.extend(announced_by(cluster, doomed, &web, (name, changes))?.into_iter().map(|ip| (name, ip)));
    }

    let outside = &Host::lab(cluster, "out")?;
    let gaps = loss::while_cut(cluster, doomed, &Net::ALL, || {
        let cut = Instant::now();
        std::thread::scope(|scope| {
            let threads =
                Vec::from_iter(all.iter().map(|(_, ip)| scope.spawn(move || gap(outside, *ip, cut))));
            threads
                .into_iter()
                .map(|it| it.join().ok().context("a probe panicked")?)
                .collect::<Result<Vec<_>>>()
        })
    })?;
    for ((name, ip), gap) in all.iter().zip(gaps) {
        say(format!("{name}: no connection to {ip} for {gap:.1?} (Weir's target: under 3 s, and no worse)"));
    }
    expect_page(cluster, &Source::Outside, &Vec::from_iter(all.iter().map(|(_, ip)| *ip)), &web)?;
    lab::life::wait_nodes_ready(&cluster.lab, e2e::cluster::PATIENCE)
}

#[apply(cluster_test)]
fn both_serve_underlay_pods(cluster: &Cluster) -> Result<()> {
    let _metallb = install(cluster)?;
    let _flag = Changed::arguments(cluster, ("deployment", "kube-ovn-controller"), |arguments| {
        set_argument(arguments, "enable-ovn-lb-prefer-local", "true");
    })?;
    let _underlay = Manifest::apply(cluster, &read("underlay.yaml", cluster.lab.plan.family)?)?;
    let web = ready_pod(&cluster.lab, UNDERLAY, "web")?;
    service(cluster, UNDERLAY, "through-nodes", &from_metallb("nodes"))?;
    expect_page(cluster, &Source::Outside, &addresses(cluster, UNDERLAY, "through-nodes")?, &web.name)?;

    // To answer ARP in the pods' VLAN, the node needs an interface there.
    let node = cluster.lab.node(&web.node)?;
    let add = "ovs-vsctl add-port br-example lb100 tag=100 -- set Interface lb100 type=internal";
    cluster.in_switch(&node, &Vec::from_iter(add.split(' ')))?;
    let reached =
        cluster.sh(&node, "ip link set lb100 up").and_then(|_| addresses_in_the_subnet(cluster, &web.name));
    cluster.in_switch(&node, &["ovs-vsctl", "del-port", "lb100"])?;
    reached
}

/// The node serves them, and OVN takes over once the subnet has a router port.
fn addresses_in_the_subnet(cluster: &Cluster, web: &str) -> Result<()> {
    // MetalLB joins an address's multicast group only on the interfaces that it already knows.
    eventually("MetalLB to find the interface", || {
        let log = cluster.kubectl(&["-n", SYSTEM, "logs", "--selector=component=speaker", "--tail=-1"])?;
        ensure!(
            log.lines().any(|line| line.contains("lb100") && line.contains("created NDP responder")),
            "not yet"
        );
        Ok(())
    })?;
    let edit = |spec: Value| patch(cluster, UNDERLAY, "subnet/example-underlay", &json!({ "spec": spec }));
    edit(json!({"enableExternalLBAddress": true}))?;
    let annotations = json!({
        crds::keys::LOAD_BALANCER: "layer2", crds::keys::LOAD_BALANCER_AUTO: "false", crds::keys::LOAD_BALANCER_INTERFACE: "lb100",
    });
    let pool = json!({
        "apiVersion": "kubeovn.io/v1", "kind": "IPPool", "metadata": {"name": OWN, "annotations": annotations},
        "spec": {"subnet": UNDERLAY, "ips": ["192.0.2.240", "2001:db8:100::f0"]},
    });
    let _pool = Manifest::apply(cluster, &pool.to_string())?;
    let mut ips = Vec::new();
    for (name, mut changes) in [
        ("metallb", from_metallb("underlay")),
        ("weir", json!({"spec": {"loadBalancerClass": "kubeovn.io/weir"}})),
    ] {
        changes["spec"]["externalTrafficPolicy"] = "Local".into();
        service(cluster, UNDERLAY, name, &changes)?;
        ips.extend(addresses(cluster, UNDERLAY, name)?);
    }
    let clients = [Source::Vlan(Vlan::V100), Source::Outside];
    let reach = || clients.iter().try_for_each(|from| expect_page(cluster, from, &ips, web));
    reach()?;

    edit(json!({"u2oInterconnection": true}))?;
    for node in cluster.nodes()? {
        eventually(&format!("{} to pass the addresses to OVN", node.name), || {
            let flows =
                cluster.in_switch(&node, &["ovs-ofctl", "-O", "OpenFlow14", "dump-flows", "br-example"])?;
            ensure!(ips.iter().all(|ip| flows.contains(&format!("={ip},tp_dst=80"))), "{flows}");
            Ok(())
        })?;
    }
    reach()?;
    let ports = json!({"spec": {"ports": [{"name": "sctp", "protocol": "SCTP", "port": 81}]}});
    patch(cluster, UNDERLAY, "service/metallb", &ports)?;
    expect_warning(cluster, UNDERLAY, "metallb", "81/SCTP")?;
    let messages = warnings(cluster, UNDERLAY, "metallb")?;
    ensure!(messages.matches("81/SCTP").count() == 1, "more than one node reports it: {messages}");
    cluster.kubectl(&["-n", UNDERLAY, "delete", "service", "weir"]).map(drop)
}
