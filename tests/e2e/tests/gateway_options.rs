//! Gateways with `bfd` and `observability`. The external network is the untagged one on eth2.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::flow::Flow;
use e2e::network::{Made, wait_condition};
use e2e::servers::{self, eventually};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, databases, loss};
use lab::checks::probe::{self, PodView};
use lab::plan::{HOST_OUTSIDE, Net};
use lab::progress::say;
use lab::secondary;
use serde_json::{Value, json};

use crate::nat::{addresses, attachment, expect_source, external, with_host};

/// The name of the namespace, the Vpc and the gateway.
const NAME: &str = "watched";
const SUBNET: &str = "watched-net";

fn bfd() -> Value {
    json!({ "enabled": true, "minRX": 100, "minTX": 100 })
}

/// A VPC with a client on the first node. Its address selects the egress gateway's replica on the second node.
fn tenant(made: &mut Made<'_>, namespace: &Namespace<'_>, cluster: &Cluster) -> Result<PodView> {
    let family = cluster.lab.plan.family;
    let ipam = json!({ "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock", "provider": "wan.watched" });
    attachment(
        namespace,
        &json!({ "cniVersion": "1.0.0", "type": "macvlan", "master": "eth2", "ipam": ipam }),
    )?;
    made.subnet("watched-wan", external(cluster, "wan.watched"))?;
    made.vpc(NAME, json!({}))?;
    made.subnet(
        SUBNET,
        json!({ "vpc": NAME, "cidrBlock": family.join("10.223.0.0/24", "fd00:10:223::/64") }),
    )?;
    let address = family.join("10.223.0.84", "fd00:10:223::54");
    let annotations = json!({ crds::keys::LOGICAL_SWITCH: SUBNET, crds::keys::IP_ADDRESS: address });
    let [client] = servers::start(namespace, [("client", "n1", annotations)])?;
    Ok(client)
}

/// The replicas on the first and the second node, once their session is up.
fn replicas(cluster: &Cluster, app: &str) -> Result<[PodView; 2]> {
    eventually("two replicas with a session", || {
        let mut pods = probe::pods(&cluster.lab, NAME, app)?;
        pods.sort_by(|a, b| a.node.cmp(&b.node));
        for pod in &pods {
            let log = cluster.kubectl(&["-n", NAME, "logs", &pod.name])?;
            let last = log.lines().rfind(|line| line.contains("BFD sessions"));
            ensure!(pod.ready && last.is_some_and(|line| !line.ends_with("{}")), "{}: {log}", pod.name);
        }
        pods.try_into().ok().context("there are not two")
    })
}

/// Cuts the second node off while no controller runs, and prints how long the client's pings fail.
fn fail_over(
    cluster: &Cluster,
    client: &PodView,
    during: impl Fn() -> Result<()>,
    after: impl Fn() -> Result<()>,
) -> Result<()> {
    cluster.scale_controller(0)?;
    let node = cluster.lab.node("n2")?;
    let outside = addresses(cluster, HOST_OUTSIDE);
    let flows = outside.iter().map(|to| Flow::start(cluster, client, *to)).collect::<Result<Vec<_>>>()?;
    flows.iter().try_for_each(Flow::wait_alive)?;
    loss::while_cut(cluster, &node, &Net::ALL, || {
        during()?;
        for (flow, to) in flows.into_iter().zip(&outside) {
            say(format!(
                "a replica's node is cut off: no answer from {to} for {:.2?} (target 1 s)",
                flow.end()?.outage
            ));
        }
        Ok(())
    })?;
    after()?;
    cluster.scale_controller(1)
}

fn expect_replica(cluster: &Cluster, client: &PodView, replica: &PodView) -> Result<()> {
    let own = servers::shell(cluster, replica, "ip -brief address show net1")?;
    addresses(cluster, HOST_OUTSIDE).into_iter().try_for_each(|to| {
        eventually(&format!("the client to leave through {}", replica.node), || {
            let seen = probe::outside(&cluster.lab, &client.source(), to)?;
            ensure!(own.contains(&format!(" {seen}/")), "it is seen as {seen}");
            Ok(())
        })
    })
}

#[apply(cluster_test)]
fn an_egress_gateway_reports_and_fails_over_without_the_controller(cluster: &Cluster) -> Result<()> {
    let _attachments = secondary::enable(&cluster.lab)?;
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, NAME)?;
    let client = tenant(&mut made, &namespace, cluster)?;
    let log = json!({ "enabled": true, "filters": { "include": [{ "protocols": ["TCP"] }] } });
    namespace.apply(&[json!({
        "apiVersion": "kubeovn.io/v1", "kind": "VpcEgressGateway", "metadata": { "name": NAME, "namespace": NAME },
        "spec": {
            "vpc": NAME, "internalSubnet": SUBNET, "externalSubnet": "watched-wan", "replicas": 2, "bfd": bfd(),
            "policies": [{ "snat": true, "subnets": [SUBNET] }],
            "observability": {
                "interfaceMetrics": { "enabled": true }, "conntrack": { "metrics": { "enabled": true }, "log": log },
            },
        },
    })])?;
    let [first, second] = replicas(cluster, "vpc-egress-gateway")?;
    expect_replica(cluster, &client, &second)?;
    reports(cluster, &client, &second)?;
    let outside = addresses(cluster, HOST_OUTSIDE)[0];
    let trace = databases::ko(cluster, &format!("trace {NAME}/client {outside} tcp 80 --brief"))?;
    ensure!(trace.starts_with("leaves through VpcEgressGateway"), "{trace}");
    fail_over(
        cluster,
        &client,
        || expect_replica(cluster, &client, &first),
        || expect_replica(cluster, &client, &second),
    )?;
    cluster.kubectl(&["-n", NAME, "delete", "veg", NAME, "--cascade=foreground"])?;
    namespace.delete_pods(true)
}

fn reports(cluster: &Cluster, client: &PodView, replica: &PodView) -> Result<()> {
    let outside = addresses(cluster, HOST_OUTSIDE)[0];
    let record = eventually("a record of the client's connection", || {
        probe::outside(&cluster.lab, &client.source(), outside)?;
        let log = cluster.kubectl(&["-n", NAME, "logs", &replica.name, "-c", "observability"])?;
        let mut records = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        records.rfind(|record| record["original"]["destinationIP"] == json!(outside)).context(log)
    })?;
    ensure!(record["original"]["sourceIP"] == json!(client.addresses[0]), "{record}");
    ensure!(record["natType"] == json!(["snat"]) && record["node"] == replica.node, "{record}");
    let metrics =
        probe::fetch(&cluster.lab, &client.source(), &probe::url(replica.addresses[0], 10666, "/metrics"))?;
    for name in
        ["interface_tx_bytes_total", "conntrack_nat_flows_started_total", "conntrack_nat_flows_active"]
    {
        let series = format!("kube_ovn_vpc_egress_gateway_{name}{{namespace=\"{NAME}\"");
        ensure!(
            metrics.lines().any(|line| line.starts_with(&series) && !line.ends_with(" 0")),
            "{name}: {metrics}"
        );
    }
    let seen: IpAddr = serde_json::from_value(record["translated"]["sourceIP"].clone())?;
    ensure!(
        probe::open_ports(&cluster.lab, &probe::Source::Outside, seen, &[10666])?.is_empty(),
        "metrics are public"
    );
    Ok(())
}

#[apply(cluster_test)]
fn a_nat_gateway_fails_over_without_the_controller(cluster: &Cluster) -> Result<()> {
    let _attachments = secondary::enable(&cluster.lab)?;
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, NAME)?;
    let client = tenant(&mut made, &namespace, cluster)?;
    let gateway = json!({
        "vpc": NAME, "subnet": SUBNET, "externalSubnets": ["watched-wan"], "namespace": NAME,
        "replicas": 2, "internalSubnets": [SUBNET], "bfd": bfd(),
    });
    let mut made_gateway = Made::new(cluster);
    made_gateway.object("VpcNatGateway", "vpc-nat-gateways", NAME, gateway)?;
    let eip = json!({ "natGwDp": NAME, "externalSubnet": "watched-wan" });
    made_gateway.object(
        "IptablesEIP",
        "iptables-eips",
        NAME,
        with_host(cluster, eip, ["v4ip", "v6ip"], 130),
    )?;
    let sources = cluster.lab.plan.family.join("10.223.0.0/24", "fd00:10:223::/64");
    made_gateway.object(
        "IptablesSnatRule",
        "iptables-snat-rules",
        NAME,
        json!({ "eip": NAME, "internalCIDR": sources }),
    )?;
    wait_condition(cluster, "iptables-snat-rules", NAME, "Ready", "True")?;

    let eip = addresses(cluster, 130)[0];
    let expect_holder = |pods: &[PodView; 2], holder: usize| {
        eventually(&format!("only {} to have the EIP", pods[holder].node), || {
            for (index, pod) in pods.iter().enumerate() {
                let has = servers::shell(cluster, pod, "ip address show net1")?.contains(&format!(" {eip}/"));
                ensure!(has == (index == holder), "it is {has} that {} has it", pod.node);
            }
            Ok(())
        })?;
        expect_source(cluster, &client, 130)
    };
    // The oldest replica is the active one.
    let [first, _] = replicas(cluster, "vpc-nat-gw-watched")?;
    cluster.kubectl(&["-n", NAME, "delete", "pod", &first.name])?;
    let pods = replicas(cluster, "vpc-nat-gw-watched")?;
    expect_holder(&pods, 1)?;

    // A policy ends the session, but the active replica still answers.
    servers::policy(
        &namespace,
        "vpc-nat-gw-watched",
        json!({ "ingress": [{ "ports": [{ "protocol": "TCP" }] }] }),
    )?;
    let log = eventually("the session to end", || {
        let log = cluster.kubectl(&["-n", NAME, "logs", &pods[0].name])?;
        ensure!(log.contains("BFD sessions are up with {}"), "{log}");
        Ok(log)
    })?;
    expect_source(cluster, &client, 130)?;
    cluster.kubectl(&["-n", NAME, "delete", "networkpolicies", "--all"])?;
    replicas(cluster, "vpc-nat-gw-watched")?;
    let log = log + &cluster.kubectl(&["-n", NAME, "logs", &pods[0].name])?;
    ensure!(!log.contains("added the EIP"), "the standby took over: {log}");

    fail_over(cluster, &client, || expect_source(cluster, &client, 130), || expect_holder(&pods, 1))?;
    drop(made_gateway);
    namespace.delete_pods(true)
}
