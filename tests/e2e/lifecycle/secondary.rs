//! Weir as a secondary CNI, beside a primary network of `bridge` and `host-local`.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use crds::keys;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flow::Flow;
use e2e::lifecycle::with_lab;
use e2e::network::{Made, wait_condition};
use e2e::servers::{PORT, blocked, eventually, policy, reachable, service, start};
use e2e::workload::Namespace;
use lab::checks::probe::{self, PodView, Source, url};
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::plan::{Family, Net};
use lab::progress::{say, step};
use lab::state::Lab;
use lab::vlan::Vlan;
use lab::{api, capture, demo, life, secondary, workspace_folder};
use serde_json::json;

/// The address of both tenants' pods `web`.
const WEB: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 213, 0, 10));
const SUBNET: &str = "example-green-lan";
const PROVIDER: &str = "lan.example-green.ovn";

fn create(name: &str) -> Result<Lab> {
    create_with(name, secondary::turn_on)
}

/// A lab without Weir, with a primary network and Multus.
pub(crate) fn create_with(name: &str, install_multus: fn(&Lab) -> Result<()>) -> Result<Lab> {
    let lab = demo::prepare_bare(name, 2, Family::Ipv4, Binaries::Build)?;
    secondary::install_bridge_network(&lab)?;
    install_multus(&lab)?;
    life::wait_nodes_ready(&lab, PATIENCE)?;
    Ok(lab)
}

fn example(cluster: &Cluster, verb: &str) -> Result<()> {
    let file = workspace_folder().join("examples/secondary-networks.yaml");
    cluster.kubectl(&[verb, "-f", &file.to_string_lossy()]).map(drop)
}

/// What the primary network consists of on the nodes.
fn primary_state(cluster: &Cluster) -> Result<String> {
    let script = "cd /etc/cni/net.d; md5sum *; ip route | grep -E '^default|10.244'; iptables-save | grep -E '10.244.0.0/16 -j MASQ|ovn40services' || true";
    let mut state = cluster.kubectl(&["get", "nodes", "--output=jsonpath={..conditions[*].type}"])?;
    for node in cluster.nodes()? {
        state += &cluster.sh(&node, script)?;
    }
    Ok(state)
}

/// Pings between two pods of the primary network.
pub(crate) fn primary_flow(cluster: &Cluster, from: &PodView, to: &PodView) -> Result<Flow> {
    let node = cluster.lab.node(&from.node)?;
    let find = format!(
        "for ns in /run/netns/*; do if nsenter --net=$ns ip address | grep -q ' {}/'; then echo $ns; fi; done",
        from.addresses[0]
    );
    Flow::start_in(cluster, &node, cluster.sh(&node, &find)?.trim(), to.addresses[0])
}

/// Makes a change while pods of the primary network ping each other.
fn undisturbed(
    cluster: &Cluster,
    [a, b]: &[PodView; 2],
    what: &str,
    change: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let before = primary_state(cluster)?;
    let flow = primary_flow(cluster, a, b)?;
    step(what, change)?;
    let (loss, after) = (flow.end()?, primary_state(cluster)?);
    say(format!("{what}: {loss}"));
    ensure!(loss.lost == 0 && before == after, "{loss}\nbefore: {before}\nafter: {after}");
    Ok(())
}

fn expect_page(cluster: &Cluster, from: &Source, url: &str, expected: &str) -> Result<()> {
    eventually(&format!("{from:?} to get {expected} from {url}"), || {
        let page = probe::fetch(&cluster.lab, from, url)?;
        ensure!(page.trim() == expected, "it got {page}");
        Ok(())
    })
}

fn tenants(cluster: &Cluster) -> Result<()> {
    example(cluster, "apply")?;
    for tenant in ["green", "amber"] {
        let client = Source::Pod(format!("example-{tenant}"), "client".into());
        expect_page(cluster, &client, &url(WEB, PORT, "/"), tenant)?;
    }
    let ips = cluster.kubectl(&["get", "ips", "--output=name"])?;
    ensure!(ips.lines().all(|ip| ip.ends_with(".ovn") || ip.contains("/node-")), "{ips}");
    let trace = cluster.kubectl(&["ko", "trace", "example-green/client", "example-green/web", "--brief"])?;
    ensure!(trace.starts_with("delivered to Pod example-green/web"), "{trace}");
    cluster.kubectl(&["ko", "status", "--wait"]).map(drop)
}

/// Returns a client in the tenant's network, with a route to VLAN 100 through it.
fn services_and_policies(cluster: &Cluster, green: &Namespace<'_>, primary: &PodView) -> Result<PodView> {
    let vips = service(cluster, green, "web", json!({"ports": [{"port": 80, "targetPort": PORT}]}))?;
    let routes = json!([{"dst": format!("{}/32", vips[0]), "gw": "10.213.0.1"}, {"dst": "192.0.2.0/24", "gw": "10.213.0.1"}]);
    let routed = json!({keys::NETWORKS: "lan", keys::pod_key(PROVIDER, "routes"): routes.to_string()});
    let [near, far] = start(green, [("near", "n1", routed.clone()), ("far", "n2", routed)])?;
    for from in [&near, &far, primary] {
        expect_page(cluster, &from.source(), &url(vips[0], 80, "/"), "green")?;
    }
    policy(
        green,
        "web",
        json!({"ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "near"}}}]}]}),
    )?;
    blocked(cluster, &far.source(), &[WEB], PORT)?;
    blocked(cluster, &far.source(), &vips, 80)?;
    expect_page(cluster, &near.source(), &url(vips[0], 80, "/"), "green")?;
    cluster.kubectl(&["-n", &green.name, "delete", "networkpolicy", "web"])?;
    expect_page(cluster, &far.source(), &url(WEB, PORT, "/"), "green")?;

    let mut made = Made::new(cluster);
    made.object("SecurityGroup", "security-groups", "closed", json!({}))?;
    let groups = keys::pod_key(PROVIDER, "security_groups");
    cluster.kubectl(&["-n", &green.name, "annotate", "pod", "web", &format!("{groups}=closed")])?;
    blocked(cluster, &far.source(), &[WEB], PORT)?;
    cluster.kubectl(&["-n", &green.name, "annotate", "pod", "web", &format!("{groups}-")])?;
    Ok(far)
}

fn nat_gateway_and_dns(cluster: &Cluster, client: &PodView) -> Result<()> {
    let files =
        ["0-network.yaml", "1-dns.yaml"].map(|file| workspace_folder().join("examples/tenants").join(file));
    let ipv4 = std::fs::read_to_string(&files[0])?
        .replace(",2001:db8:100::/64", "")
        .replace(",2001:db8:100::1\n", "\n")
        .replace(", \"2001:db8:100::1..2001:db8:100::9\"", "");
    api::apply(&cluster.lab, &ipv4)?;
    api::apply(&cluster.lab, &std::fs::read_to_string(&files[1])?)?;
    let mut made = Made::new(cluster);
    let (vpc, eip) = ("example-green", IpAddr::from([192, 0, 2, 110]));
    let gateway = json!({
        "vpc": vpc, "subnet": SUBNET, "lanIp": "10.213.0.2", "externalSubnets": ["tenants-external"],
        "internalSubnets": [SUBNET],
    });
    made.object("VpcNatGateway", "vpc-nat-gateways", "green", gateway)?;
    let address = json!({"natGwDp": "green", "externalSubnet": "tenants-external", "v4ip": eip});
    made.object("IptablesEIP", "iptables-eips", "green", address)?;
    let snat = json!({"eip": "green", "internalCIDR": "10.213.0.0/24"});
    made.object("IptablesSnatRule", "iptables-snat-rules", "green", snat)?;
    made.object("VpcDns", "vpc-dnses", "green", json!({"vpc": vpc, "subnet": SUBNET, "replicas": 1}))?;
    wait_condition(cluster, "iptables-snat-rules", "green", "Ready", "True")?;
    expect_page(cluster, &client.source(), "http://192.0.2.2/", &eip.to_string())?;
    let own = cluster.kubectl(&[
        "-n",
        "kube-system",
        "get",
        "pod",
        "vpc-nat-gw-green-0",
        "-o=jsonpath={.status.podIP}",
    ])?;
    ensure!(own.starts_with("10.244."), "the gateway's eth0 has {own}");

    let fip = json!({"eip": "green-client", "internalIp": attached_address(cluster, client)?});
    let address = json!({"natGwDp": "green", "externalSubnet": "tenants-external", "v4ip": "192.0.2.111"});
    made.object("IptablesEIP", "iptables-eips", "green-client", address)?;
    made.object("IptablesFIPRule", "iptables-fip-rules", "green", fip)?;
    reachable(cluster, &Source::Vlan(Vlan::V100), &[IpAddr::from([192, 0, 2, 111])], PORT)?;

    wait_condition(cluster, "vpc-dnses", "green", "Ready", "True")?;
    let dns = cluster.kubectl(&[
        "ko",
        "trace",
        &format!("{vpc}/{}", client.name),
        "10.96.0.10",
        "udp",
        "53",
        "--brief",
    ])?;
    ensure!(dns.starts_with("delivered to Pod kube-system/vpc-dns-green"), "{dns}");
    Ok(())
}

fn attached_address(cluster: &Cluster, pod: &PodView) -> Result<String> {
    let name = crds::names::pod_port(&pod.name, &pod.namespace, PROVIDER);
    cluster.kubectl(&["get", "ip", &name, "--output=jsonpath={.spec.ipAddress}"])
}

/// Masqueraded, a pod's packet would pass for its node's.
fn tunnels_are_closed(cluster: &Cluster, pod: &PodView) -> Result<()> {
    let (lab, peer) = (&cluster.lab, cluster.lab.node("n2")?);
    let address = probe::node_address(lab, &peer, true);
    let send = |port| {
        pod.source()
            .shell(lab, &format!("timeout 1 nslookup -port={port} probe{port}.test {address} || true"))
    };
    let packets =
        capture::on_port(lab, &peer, Net::Management, "udp", || send(6081).and(send(6082)).map(drop))?;
    let text = String::from_utf8_lossy(&packets);
    ensure!(text.contains("probe6082") && !text.contains("probe6081"), "a pod reached the tunnel port");
    Ok(())
}

#[test]
fn tenants_use_attachments_and_the_primary_network_is_left_alone() -> Result<()> {
    with_lab("secondary", create, |cluster| {
        let namespace = Namespace::create(cluster, "primary")?;
        let pods = start(&namespace, [("a", "n1", json!({})), ("b", "n2", json!({}))])?;
        undisturbed(cluster, &pods, "install Weir", || {
            let set = vec!["networking.secondary=true".into()];
            install::install(&cluster.lab, &Options { set, ..Options::default() })
        })?;
        step("two tenants with one CIDR", || tenants(cluster))?;
        step("the tunnel port", || tunnels_are_closed(cluster, &pods[0]))?;
        let green = Namespace::create(cluster, "example-green")?;
        let client = step("Services and policies", || services_and_policies(cluster, &green, &pods[0]))?;
        step("a NAT gateway and DNS", || nat_gateway_and_dns(cluster, &client))?;
        example(cluster, "delete")?;
        undisturbed(cluster, &pods, "uninstall Weir", || {
            install::helm(&cluster.lab, ["uninstall", install::RELEASE]).map(drop)
        })?;
        for node in cluster.nodes()? {
            ensure!(
                !cluster.sh(&node, "iptables-save")?.contains("OVN"),
                "{} still has Weir's rules",
                node.name
            );
        }
        let [late] = start(&namespace, [("late", "n1", json!({}))])?;
        reachable(cluster, &late.source(), &pods[1].addresses, PORT)
    })
}
