//! LoadBalancers, HostFirewalls, routed classes, domain names and flow records, with kube-proxy in IPVS mode.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::exposed::{Echo, Exposed, NAME, object, restart};
use e2e::load_balancer::{addresses, expect_client_address, patch};
use e2e::manifest::Manifest;
use e2e::network::node_addresses;
use e2e::routed;
use e2e::servers::{PORT, blocked, eventually, reachable};
use e2e::sockets::Host;
use e2e::zone::{Zone, name_of};
use lab::checks::example;
use lab::checks::probe::{self, Source};
use lab::install::Options;
use lab::kube_proxy;
use lab::plan::{Family, Net};
use lab::progress::{say, step};
use serde_json::json;

use super::with_nodes;

fn pod(name: &str) -> Source {
    Source::Pod(NAME.into(), name.into())
}

fn load_balancers(stage: &Exposed<'_>) -> Result<()> {
    stage.every_client_reaches(&["overlay", "centralized", "host"], &["client", "overlay"])?;
    expect_client_address(stage.cluster, &addresses(stage.cluster, NAME, "overlay-local")?)
}

fn host_firewall(stage: &Exposed<'_>) -> Result<()> {
    let cluster = stage.cluster;
    let n2 = cluster.lab.plan.addresses(Net::Management, cluster.lab.node("n2")?.host());
    // IPVS makes a Service's address local, so the node's own servers answer on its other ports.
    let local = [stage.service("overlay-local", "Local")?, n2.clone()].concat();
    let _firewall = Manifest::apply(cluster, &object("HostFirewall", "ipvs", json!({})).to_string())?;
    blocked(cluster, &Source::Outside, &local, PORT)?;
    stage.every_client_reaches(&["overlay", "host"], &["client"])?;
    let (nodes, port) = stage.node_port("host-cluster")?;
    reachable(cluster, &Source::Outside, &nodes, port)?;

    stage.edit("hfw/ipvs", json!({"nodePorts": true}))?;
    blocked(cluster, &Source::Outside, &nodes, port)?;
    stage.every_client_reaches(&["overlay", "host"], &["client"])?;
    let open = [Echo::open(cluster, local[0])?];
    cluster.sh(&cluster.lab.node("n2")?, "nft flush table inet weir-host")?;
    blocked(cluster, &Source::Outside, &n2, PORT)?;
    Echo::survive(&open, "a restart of the daemons", || restart(cluster, "kube-ovn-cni"))
}

fn flow_records(stage: &Exposed<'_>) -> Result<()> {
    let cluster = stage.cluster;
    let ips = probe::cluster_ips(&cluster.lab, NAME, "overlay-cluster")?;
    eventually("a flow record", || {
        reachable(cluster, &pod("client"), &ips, 80)?;
        let flows = ko(cluster, &format!("flows --no-follow -n {NAME}"))?;
        ensure!(flows.lines().any(|line| line.contains("client") && line.contains("overlay")), "{flows}");
        Ok(())
    })?;
    let policies = ko(cluster, &format!("flows suggest -n {NAME} --enforce"))?;
    println!("{policies}");
    let _policies = Manifest::apply(cluster, &policies)?;
    blocked(cluster, &pod("client"), &ips, e2e::exposed::ECHO)?;
    reachable(cluster, &pod("client"), &ips, 80)
}

fn domain_names(stage: &Exposed<'_>) -> Result<()> {
    let cluster = stage.cluster;
    let _example = Manifest::apply(cluster, &example::read("domain-names.yaml", Family::Dual)?)?;
    let zone = Zone::start(cluster)?;
    let client = example::ready_pod(&cluster.lab, "example-domains", "client")?.source();
    let fetch = |from: &Source, spare, domain| {
        probe::fetch(&cluster.lab, from, &format!("http://{}./", name_of(zone.spare(spare), domain)))
    };
    eventually("a pod without the policy to get through", || fetch(&pod("client"), 1, "example.com"))?;
    blocked(cluster, &client, &[zone.spare(0)], 80)?;
    eventually("an allowed name to work", || fetch(&client, 0, "cdn.example.com"))?;
    ensure!(fetch(&client, 1, "example.com").is_err(), "another name is allowed");
    Ok(())
}

/// IPVS sends a client's packets on through the output hook, past the forward hook.
fn routed_class(stage: &Exposed<'_>) -> Result<()> {
    const NODE_PORT: u16 = 30_701;
    let cluster = stage.cluster;
    routed::with_class(cluster, || {
        let server = routed::pod_spec("n1", &format!("exec nc -ll -p {PORT} -e echo -n guarded"));
        routed::create(cluster, "Pod", "team-a", "guarded", server)?;
        example::ready_pod(&cluster.lab, "team-a", "guarded")?;

        let mut spec = routed::service_spec("guarded", PORT);
        spec["type"] = "NodePort".into();
        (0..2).for_each(|index| spec["ports"][index]["nodePort"] = NODE_PORT.into());
        routed::create(cluster, "Service", "team-a", "guarded", spec)?;

        let nodes = [node_addresses(cluster, "n1")?, node_addresses(cluster, "n2")?].concat();
        let outside = Host::lab(cluster, "out")?;
        let expect = |clients: Vec<IpAddr>, answer| {
            routed::edit(cluster, json!({"clients": {"hostNetwork": true}, "externalClients": clients}))?;
            nodes.iter().try_for_each(|ip| outside.expect((*ip, NODE_PORT), answer))
        };
        expect(lab::outside::addresses(&cluster.lab), Some("guarded"))?;
        blocked(cluster, &pod("client"), &nodes, NODE_PORT)?;
        expect(Vec::new(), None)?;

        let cluster_ips = probe::cluster_ips(&cluster.lab, "team-a", "guarded")?;
        for ip in cluster_ips {
            let connect = format!("busybox nc -w 5 {ip} {PORT} </dev/null | grep guarded");
            eventually("a node to reach the ClusterIP", || {
                Source::Node("n2".into()).shell(&cluster.lab, &connect)
            })?;
        }
        Ok(())
    })
}

/// The kubelet and the daemon keep running.
fn without_open_vswitch(stage: &Exposed<'_>) -> Result<()> {
    let cluster = stage.cluster;
    let ip = stage.service("client", "Local")?[0];
    stage.expect_order("client", &["n1"])?;
    stage.edit(
        "service/client",
        json!({"externalTrafficPolicy": "Cluster", "selector": {"app": "overlay"}}),
    )?;
    stage.expect_order("client", &["n1", "n2"])?;
    let run_only_on = |node: Option<&str>| {
        let template = json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": node}}});
        let spec =
            json!({"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}, "template": template});
        patch(cluster, SYSTEM, "daemonset/ovs-ovn", &json!({ "spec": spec }))
    };
    cluster.scale_controller(0)?;
    run_only_on(Some("n2"))?;
    eventually("n2 to take over without the controller", || {
        ensure!(stage.answering(ip)?.name == "n2", "n1 answers");
        Ok(())
    })?;
    cluster.scale_controller(1)?;
    stage.expect_order("client", &["n2"])?;
    Echo::survive(&[Echo::open(cluster, ip)?], "the return of Open vSwitch", || {
        run_only_on(None)?;
        stage.expect_order("client", &["n2", "n1"])
    })
}

fn run(cluster: &Cluster) -> Result<()> {
    type Check = fn(&Exposed<'_>) -> Result<()>;
    lab::policy_crds::install(&cluster.lab)?;
    kube_proxy::set(&cluster.lab, kube_proxy::Mode::Ipvs)?;
    for node in cluster.nodes()? {
        eventually("IPVS", || cluster.sh(&node, "ipvsadm -Ln | grep :443"))?;
    }
    let stage = Exposed::create(cluster)?;
    stage.start(&[
        ("overlay", "n2", "ovn-default"),
        ("centralized", "n2", "centralized"),
        ("host", "n2", "host"),
        ("client", "n1", "ovn-default"),
    ])?;
    let checks: [(&str, Check); 6] = [
        ("LoadBalancers", load_balancers),
        ("a HostFirewall", host_firewall),
        ("flow records", flow_records),
        ("domain names", domain_names),
        ("a routed class", routed_class),
        ("a node without Open vSwitch", without_open_vswitch),
    ];
    // The lab takes minutes to start, so one failure does not end the others.
    let mut failed = Vec::new();
    for (name, check) in checks {
        if let Err(error) = step(name, || check(&stage)) {
            say(format!("{error:#}"));
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "failed: {failed:?}");
    Ok(())
}

#[test]
fn services_firewalls_and_policies_work() -> Result<()> {
    let options = Options { set: vec!["flows.enabled=true".into()], ..Options::default() };
    with_nodes(&[("ipvsadm", "ipvsadm"), ("ipset", "ipset")], &options, run)
}
