//! Ways into another tenant's network, and past an administrator's rules.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::databases::ko;
use e2e::flow::Flow;
use e2e::network::Made;
use e2e::servers::{self, PORT, blocked, eventually, policy, reachable, server, service, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, Source};
use serde_json::{Value, json};

use super::{patch, warned};

fn in_subnet(name: &str) -> Value {
    json!({ "ovn.kubernetes.io/logical_switch": name })
}

fn cidr(cluster: &Cluster, number: u8) -> String {
    cluster.lab.plan.family.join(&format!("10.75.{number}.0/24"), &format!("fd00:75:{number}::/112"))
}

#[apply(cluster_test)]
fn a_vpc_admits_only_its_namespaces(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("owner", json!({ "namespaces": ["owner"] }))?;
    made.subnet(
        "owner-net",
        json!({ "vpc": "owner", "cidrBlock": cidr(cluster, 1), "namespaces": ["owner"] }),
    )?;
    let (owner, stranger) = (Namespace::create(cluster, "owner")?, Namespace::create(cluster, "stranger")?);
    let visitor = || ("visitor", "n2", in_subnet("owner-net"));
    let pods = [visitor(), ("joiner", "n2", in_subnet("join"))];
    stranger.apply(&pods.map(|(name, node, annotations)| server(&stranger, name, node, &annotations)))?;
    let [web] = start(&owner, [("web", "n1", json!({}))])?;
    warned(cluster, &stranger, "visitor", "not in spec.namespaces of Vpc owner")?;
    warned(cluster, &stranger, "joiner", "reserved for nodes")?;
    let ips = cluster.kubectl(&["get", "ips", "-o", "name"])?;
    ensure!(!ips.contains(".stranger"), "{ips}");

    cluster.kubectl(&["-n", "stranger", "delete", "pod", "joiner"])?;
    patch(cluster, "vpc/owner", &json!({ "spec": { "namespaces": ["owner", "stranger"] } }))?;
    let [visitor] = start(&stranger, [visitor()])?;
    reachable(cluster, &visitor.source(), &web.addresses, PORT)?;

    let flow = Flow::start(cluster, &visitor, web.addresses[0])?;
    patch(cluster, "vpc/owner", &json!({ "spec": { "namespaces": ["owner"] } }))?;
    warned(cluster, &stranger, "visitor", "keeps its port")?;
    let status = ko(cluster, "status")?;
    ensure!(status.contains("Pod stranger/visitor"), "{status}");
    let loss = flow.end()?;
    ensure!(loss.lost == 0, "{loss:?}");
    Ok(())
}

/// A Service without a selector, and its slice with one address. Returns the ClusterIP.
fn alias(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    kind: &str,
    to: IpAddr,
    port: u16,
) -> Result<Vec<IpAddr>> {
    let name = kind.to_lowercase();
    let metadata = json!({ "name": name, "namespace": namespace.name, "labels": { "kubernetes.io/service-name": name } });
    let affinity = if kind == "FQDN" { "None" } else { "ClientIP" };
    namespace.apply(&[
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
            "addressType": kind, "ports": [{ "name": "", "port": port }], "endpoints": [{ "addresses": [to] }],
        }),
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": metadata,
            "spec": { "sessionAffinity": affinity, "ports": [{ "port": 80 }] },
        }),
    ])?;
    let vips = probe::cluster_ips(&cluster.lab, &namespace.name, &name)?;
    eventually("the Service to be in OVN", || {
        let rows = cluster.in_central(&["ovn-nbctl", "lb-list"])?;
        ensure!(rows.contains(&std::net::SocketAddr::new(vips[0], 80).to_string()), "{rows}");
        Ok(())
    })?;
    cluster.settle_flows()?;
    Ok(vips)
}

#[apply(cluster_test)]
fn endpoints_affect_only_their_own_service(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "shadowed")?;
    let vips = service(cluster, &namespace, "web", json!({}))?;
    let [client] = start(&namespace, [("client", "n1", json!({}))])?;
    alias(cluster, &namespace, if vips[0].is_ipv4() { "IPv4" } else { "IPv6" }, vips[0], 80)?;
    // Of two equal flows the older stays in effect, so the Service's own must change.
    let [web] = start(&namespace, [("web", "n2", json!({}))])?;
    reachable(cluster, &client.source(), &vips, 80)?;
    // Four numbers are a valid host name.
    let Ok(name) = web.address(true) else { return Ok(()) };
    blocked(cluster, &client.source(), &alias(cluster, &namespace, "FQDN", name, PORT)?, 80)
}

#[apply(cluster_test)]
fn its_own_node_leads_an_isolated_pod_nowhere(cluster: &Cluster) -> Result<()> {
    const FORWARDED: [u16; 2] = [30480, 18480];
    const KUBELET: u16 = 10250;
    let namespace = Namespace::create(cluster, "jail")?;
    let ports = json!([{ "port": 80, "targetPort": "http", "nodePort": FORWARDED[0] }]);
    service(cluster, &namespace, "web", json!({ "type": "NodePort", "ports": ports }))?;
    let mut web = server(&namespace, "web", "n2", &json!({}));
    web["spec"]["containers"][0]["ports"][0]["hostPort"] = FORWARDED[1].into();
    namespace.apply(&[web])?;
    let [jailed] = start(&namespace, [("jailed", "n2", json!({}))])?;
    let (from, node) = (jailed.source(), cluster.lab.node("n2")?);
    let own: Vec<_> =
        jailed.addresses.iter().map(|ip| probe::node_address(&cluster.lab, &node, ip.is_ipv4())).collect();
    FORWARDED.iter().try_for_each(|port| reachable(cluster, &from, &own, *port))?;

    policy(&namespace, "jailed", json!({ "policyTypes": ["Egress"] }))?;
    FORWARDED.iter().try_for_each(|port| blocked(cluster, &from, &own, *port))?;
    ensure!(
        probe::open_ports(&cluster.lab, &from, own[0], &[KUBELET])? == [KUBELET],
        "the node is unreachable"
    );

    let block = |ip: &IpAddr| json!({ "ipBlock": { "cidr": format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 }) } });
    let to: Vec<_> = own.iter().map(block).collect();
    policy(&namespace, "jailed", json!({ "policyTypes": ["Egress"], "egress": [{ "to": to }] }))?;
    FORWARDED.iter().try_for_each(|port| reachable(cluster, &from, &own, *port))
}

#[apply(cluster_test)]
fn a_private_subnet_admits_no_node_past_a_policy(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.subnet(
        "walled",
        json!({ "cidrBlock": cidr(cluster, 2), "private": true, "namespaces": ["walled"] }),
    )?;
    let namespace = Namespace::create(cluster, "walled")?;
    let [web] = start(&namespace, [("web", "n1", json!({}))])?;
    let [own, other] = ["n1", "n2"].map(|node| Source::Node(node.into()));
    reachable(cluster, &other, &web.addresses, PORT)?;
    policy(&namespace, "web", json!({}))?;
    blocked(cluster, &other, &web.addresses, PORT)?;
    reachable(cluster, &own, &web.addresses, PORT)
}

#[apply(cluster_test)]
fn port_vips_do_not_widen_a_security_group(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.object("SecurityGroup", "security-groups", "members", json!({ "allowSameGroupTraffic": true }))?;
    let namespace = Namespace::create(cluster, "widened")?;
    let member =
        |vips| json!({ "ovn.kubernetes.io/security_groups": "members", "ovn.kubernetes.io/port_vips": vips });
    let pods = [
        ("web", "n1", member("")),
        ("router", "n1", member("0.0.0.0/0,::/0")),
        ("outsider", "n2", json!({})),
    ];
    let [web, router, outsider] = start(&namespace, pods)?;
    reachable(cluster, &router.source(), &web.addresses, PORT)?;
    blocked(cluster, &outsider.source(), &web.addresses, PORT)
}

#[apply(cluster_test)]
fn a_restricted_namespace_opens_nothing(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.subnet(
        "leased",
        json!({ "cidrBlock": cidr(cluster, 3), "private": true, "namespaces": ["leased"] }),
    )?;
    let (tenant, others) = (Namespace::create(cluster, "leased")?, Namespace::create(cluster, "passing")?);
    policy(&tenant, "web", json!({ "ingress": [{}] }))?;
    let vips = service(cluster, &tenant, "web", json!({}))?;
    let insecure = json!({ "ovn.kubernetes.io/port_security": "false" });
    let [web, peer] = start(&tenant, [("web", "n1", json!({})), ("peer", "n2", insecure)])?;
    let [outsider] = start(&others, [("outsider", "n2", json!({}))])?;
    let (borrowed, flags) = if web.addresses[0].is_ipv4() {
        ("10.75.3.99", "")
    } else {
        ("fd00:75:3::99", "nodad preferred_lft 0")
    };
    servers::shell(cluster, &peer, &format!("ip address add {borrowed} dev eth0 {flags}"))?;
    let spoof =
        || servers::shell(cluster, &peer, &format!("ping -c 1 -W 1 -I {borrowed} {}", web.addresses[0]));
    eventually("a ping from another address", spoof)?;
    reachable(cluster, &outsider.source(), &web.addresses, PORT)?;

    let flow = Flow::start(cluster, &web, peer.addresses[0])?;
    cluster.kubectl(&["label", "namespace", "leased", "ovn.kubernetes.io/isolation=restricted"])?;
    blocked(cluster, &outsider.source(), &web.addresses, PORT)?;
    let loss = flow.end()?;
    ensure!(loss.lost == 0, "{loss:?}");
    ensure!(spoof().is_err(), "port security is off");
    for from in [peer.source(), web.source()] {
        reachable(cluster, &from, &vips, 80)?;
    }
    reachable(cluster, &Source::Node("n1".into()), &web.addresses, PORT)?;
    let trace = ko(cluster, &format!("trace passing/outsider {} tcp {PORT} --brief", web.addresses[0]))?;
    ensure!(trace.contains("it is private"), "{trace}");
    let status = ko(cluster, "status")?;
    ensure!(status.contains("pod-security.kubernetes.io/enforce"), "{status}");
    cluster.kubectl(&["label", "namespace", "leased", "pod-security.kubernetes.io/enforce=baseline"])?;

    let acl =
        json!({ "direction": "to-lport", "priority": 1500, "match": "tcp.dst == 8080", "action": "drop" });
    patch(cluster, "subnet/leased", &json!({ "spec": { "private": false, "acls": [acl] } }))?;
    blocked(cluster, &peer.source(), &web.addresses, PORT)?;
    let away = server(&tenant, "away", "n1", &in_subnet("ovn-default"));
    eventually("admission to see the label", || tenant.apply(std::slice::from_ref(&away)))?;
    warned(cluster, &tenant, "away", "is not granted")?;

    cluster.kubectl(&["label", "namespace", "leased", "ovn.kubernetes.io/isolation-"])?;
    reachable(cluster, &outsider.source(), &web.addresses, PORT)?;
    tenant.wait_ready(3, PATIENCE)?;
    ko(cluster, "verify").map(drop)
}
