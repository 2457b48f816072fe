//! VPCs exchange routes with Debian's FRR through their gateways.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};

use anyhow::{Context, Result, ensure};
use crds::keys::BGP_GATEWAY;
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::load_balancer::{self, expect_page, expect_warning, patch};
use e2e::manifest::Manifest;
use e2e::servers::{blocked, eventually, start};
use e2e::sockets::Host;
use e2e::vpc_bgp::{self, BLUE, FILTERED, GATEWAYS, RED, SUBNETS, expect_sessions};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::example;
use lab::checks::probe::{self, Source};
use serde_json::json;

#[apply(cluster_test)]
fn two_tenants_with_one_cidr(cluster: &Cluster) -> Result<()> {
    let (_red, blue) = (RED.route(cluster, None)?, BLUE.route(cluster, None)?);
    let _example = vpc_bgp::apply(cluster, &["1-red", "2-blue"])?;
    for (tenant, other) in [(RED, BLUE), (BLUE, RED)] {
        expect_sessions(cluster, &format!("veg/{}", tenant.name), "True")?;
        tenant.expect_announced(cluster, &SUBNETS)?;
        tenant.expect_learned(cluster, &tenant.site)?;
        tenant.expect_traffic(cluster)?;
        blocked(cluster, &tenant.pod(cluster)?, &other.servers()?[..1], 80)?;
    }
    eventually("the sessions' metrics", || {
        let mut metrics = String::new();
        for node in cluster.nodes()? {
            let url = probe::url(probe::node_address(&cluster.lab, &node, true), 10665, "/metrics");
            metrics += &probe::fetch(&cluster.lab, &Source::Outside, &url)?;
        }
        let up = metrics
            .lines()
            .filter(|line| line.starts_with("weir_gateway_bgp_peer_up{") && line.ends_with(" 1"));
        ensure!(up.count() == 4, "{metrics}");
        Ok(())
    })?;

    drop(blue);
    let message = expect_sessions(cluster, "veg/blue", "False")?;
    ensure!(message.contains("neighbor "), "{message}");
    let status = ko(cluster, "status")?;
    let has = |words: [&str; 2]| status.lines().any(|line| words.iter().all(|word| line.contains(word)));
    ensure!(has(["pod gateways/red-", "2/2 sessions"]) && has(["pod gateways/blue-", "FAILED"]), "{status}");
    BLUE.expect_learned(cluster, &[])?;
    RED.expect_traffic(cluster)
}

#[apply(cluster_test)]
fn edits_keep_the_pod_and_its_sessions(cluster: &Cluster) -> Result<()> {
    let (site, _example) = (RED.route(cluster, None)?, vpc_bgp::apply(cluster, &["1-red"])?);
    RED.expect_traffic(cluster)?;
    let neighbors = || {
        let all = site.router.show("bgp neighbors")?;
        anyhow::Ok(Vec::from_iter(
            all.as_object().into_iter().flatten().map(|(_, it)| it["portForeign"].to_string()),
        ))
    };
    let (pods, ports) = (vpc_bgp::pods(cluster)?, neighbors()?);
    let edit = |change| patch(cluster, "default", "bgp-conf/red", &change);

    // Without a filter, the VPC's own subnet is still refused.
    edit(json!({"spec": {"routeFilters": null}}))?;
    RED.expect_learned(cluster, &[FILTERED, RED.site[0], RED.site[1]])?;
    let sources = json!([{"subnets": ["red-net"]}, {"ipBlocks": ["10.99.0.0/16"]}]);
    patch(cluster, GATEWAYS, "veg/red", &json!({"spec": {"policies": sources}}))?;
    expect_warning(cluster, GATEWAYS, "red", "in no subnet of Vpc red: 10.99.0.0/16")?;
    edit(json!({"metadata": {"annotations": {crds::keys::BGP_EXPORT: "10.0.0.0/8"}}}))?;
    RED.expect_announced(cluster, &SUBNETS[..1])?;
    let typo = json!({"metadata": {"annotations": {crds::keys::BGP_EXPORT: null}}, "spec": {"neighbours": ["typo"]}});
    lab::api::unchecked(|| edit(typo))?;
    expect_warning(cluster, "default", "red", "not a unicast IP address")?;
    RED.expect_traffic(cluster)?;
    ensure!(ports.len() == 2 && neighbors()? == ports, "a session was reset");

    edit(json!({"spec": {"localASN": 65011, "neighbours": [RED.vlan.host(true)]}}))?;
    eventually("the new AS number", || {
        let all = site.router.show("bgp neighbors")?;
        ensure!(all[RED.vlan.address(true, 120).to_string()]["remoteAs"] == 65011, "{all}");
        RED.expect_announced(cluster, &SUBNETS[..1])
    })?;
    edit(json!({"spec": {"access": {"vpcs": ["blue"]}}}))?;
    RED.expect_announced(cluster, &[])?;
    RED.expect_learned(cluster, &[])?;
    ensure!(vpc_bgp::pods(cluster)? == pods, "the gateway's pod has restarted");
    Ok(())
}

#[apply(cluster_test)]
fn the_password_stays_in_its_secret(cluster: &Cluster) -> Result<()> {
    let _site = RED.route(cluster, None)?;
    let _example = vpc_bgp::apply(cluster, &["1-red"])?;
    expect_sessions(cluster, "veg/red", "True")?;
    let generated = cluster.kubectl(&["-n", GATEWAYS, "get", "configmaps,deployments,pods", "-o", "json"])?;
    ensure!(generated.contains("red-bgp") && !generated.contains("change-me"), "{generated}");

    patch(cluster, "default", "bgp-conf/red", &json!({"spec": {"passwordSecretRef": {"name": "absent"}}}))?;
    eventually("the condition names the Secret", || {
        let message = expect_sessions(cluster, "veg/red", "False")?;
        ensure!(message.contains("Secret absent is missing"), "{message}");
        Ok(())
    })?;
    RED.expect_announced(cluster, &[])
}

#[apply(cluster_test)]
fn a_pod_of_another_namespace_cannot_report_sessions(cluster: &Cluster) -> Result<()> {
    let (site, _example) = (RED.route(cluster, None)?, vpc_bgp::apply(cluster, &["1-red"])?);
    expect_sessions(cluster, "veg/red", "True")?;
    let pods = api::list(&cluster.lab, &format!("/api/v1/namespaces/{GATEWAYS}/pods"))?;
    let gateway = pods.first().context("the gateway has no pod")?;
    let mark = gateway["metadata"]["annotations"][BGP_GATEWAY].as_str().context("its pod is not marked")?;
    let namespace = Namespace::create(cluster, "impostor")?;
    let node = api::text(gateway, "/spec/nodeName");
    let [impostor] = start(&namespace, [("impostor", node, json!({ BGP_GATEWAY: mark }))])?;
    let address = SocketAddr::from_abstract_name(crds::bgp::SOCKET)?;
    let listener = Host::pod(cluster, &impostor)?.run(|| Ok(UnixListener::bind_addr(&address)?))?;
    listener.set_nonblocking(true)?;

    // The node has asked its gateways again when it reports this change.
    drop(site);
    expect_sessions(cluster, "veg/red", "False")?;
    ensure!(listener.accept().is_err(), "the node asked the impostor");
    Ok(())
}

const ADDRESSES: &str = r#"
apiVersion: kubeovn.io/v1
kind: VpcNatGateway
metadata: {name: red}
spec:
  vpc: red
  subnet: red-net
  lanIp: 10.230.0.254
  externalSubnets: [red-external]
  bgpSpeaker: {enabled: true, asn: 65012, remoteAsn: 65001, neighbors: [192.0.2.2], password: change-me}
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: announced, annotations: {ovn.kubernetes.io/bgp: "true"}}
spec: {natGwDp: red, externalSubnet: red-external, v4ip: 192.0.2.110}
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata: {name: silent}
spec: {natGwDp: red, externalSubnet: red-external, v4ip: 192.0.2.111}
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata: {name: red, annotations: {ovn.kubernetes.io/bgp: "true"}}
spec: {externalSubnet: red-external, v4Ip: 192.0.2.100, v6Ip: "2001:db8:100::100"}
---
apiVersion: kubeovn.io/v1
kind: OvnDnatRule
metadata: {name: red}
spec: {ovnEip: red, protocol: tcp, externalPort: "80", internalPort: "80", vpc: red, v4Ip: 10.230.0.100, v6Ip: "fd00:10:230::100"}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: red}
spec: {type: LoadBalancer, loadBalancerIP: 192.0.2.105, selector: {app: web}, ports: [{port: 80}]}
"#;

#[apply(cluster_test)]
fn eips_and_load_balancers_are_announced(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["label", "nodes", "--all", "--overwrite", "ovn.kubernetes.io/external-gw=true"])?;
    let checked = announce_addresses(cluster);
    cluster.kubectl(&["label", "nodes", "--all", "ovn.kubernetes.io/external-gw-"]).and(checked)
}

fn announce_addresses(cluster: &Cluster) -> Result<()> {
    let (_site, _example) = (RED.route(cluster, None)?, vpc_bgp::apply(cluster, &["1-red"])?);
    patch(cluster, "default", "vpc/red", &json!({"spec": {"extraExternalSubnets": ["red-external"]}}))?;
    cluster.kubectl(&[
        "annotate",
        "subnet",
        "red-external",
        &format!("{}=router", crds::keys::LOAD_BALANCER),
    ])?;
    let addresses = Manifest::apply(cluster, ADDRESSES)?;
    expect_sessions(cluster, "vpc-nat-gw/red", "True")?;
    let all = [SUBNETS[0], "192.0.2.100", "192.0.2.105", "192.0.2.110", "2001:db8:100::100", SUBNETS[1]];
    RED.expect_announced(cluster, &all)?;
    let mut served = load_balancer::addresses(cluster, "red", "web")?;
    served.extend([all[1].parse::<std::net::IpAddr>()?, all[4].parse()?]);
    expect_page(cluster, &Source::Vlan(RED.vlan), &served, "red")?;
    drop(addresses);
    RED.expect_announced(cluster, &SUBNETS)
}

/// Turns EVPN on, changes its VNI and its route target, and deletes it, all in one pod.
#[apply(cluster_test)]
fn evpn_carries_packets(cluster: &Cluster) -> Result<()> {
    let (site, _example) = (RED.route(cluster, Some(1016))?, vpc_bgp::apply(cluster, &["1-red"])?);
    let pod = RED.pod(cluster)?;
    eventually("the gateway to start", || RED.in_gateway(cluster, "pidof bgpd"))?;
    let before = vpc_bgp::pods(cluster)?;
    let evpn = Manifest::apply(cluster, &example::read("evpn.yaml", cluster.lab.plan.family)?)?;
    patch(cluster, GATEWAYS, "veg/red", &json!({"spec": {"evpnConf": "red"}}))?;
    expect_sessions(cluster, "veg/red", "True")?;
    let tunnelled = || {
        RED.expect_learned(cluster, &RED.site)?;
        RED.expect_traffic(cluster)?;
        let bytes = || {
            anyhow::Ok(
                RED.on_router(cluster, "cat /sys/class/net/vni/statistics/tx_bytes")?
                    .trim()
                    .parse::<u64>()?,
            )
        };
        for server in RED.servers()? {
            let sent = bytes()?;
            let page = eventually("a large page", || {
                probe::fetch(&cluster.lab, &pod, &probe::url(server, 80, "/blob?20000"))
            })?;
            ensure!(
                page.len() >= 20_000 && bytes()? > sent + 20_000,
                "the page did not come through the tunnel"
            );
        }
        Ok(())
    };
    tunnelled()?;

    drop(site);
    let _site = RED.route(cluster, Some(2016))?;
    patch(cluster, "default", "evpn-conf/red", &json!({"spec": {"vni": 2016}}))?;
    tunnelled()?;
    patch(cluster, "default", "evpn-conf/red", &json!({"spec": {"routeTargets": ["65001:7"]}}))?;
    RED.expect_learned(cluster, &[])?;
    RED.expect_announced(cluster, &[])?;

    // Without the VPN, nothing may leave through the external network itself.
    drop(evpn);
    expect_sessions(cluster, "veg/red", "False")?;
    RED.on_router(
        cluster,
        &format!("ip route add {} via {} proto bgp", SUBNETS[0], RED.vlan.address(true, 120)),
    )?;
    blocked(cluster, &pod, &[RED.vlan.host(true)], 80)?;
    blocked(cluster, &Source::Vlan(RED.vlan), &vpc_bgp::web()?[..1], 80)?;
    ensure!(vpc_bgp::pods(cluster)? == before, "the gateway's pod has restarted");
    Ok(())
}
