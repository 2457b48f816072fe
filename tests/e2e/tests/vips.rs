//! A Vip that moves between pods, as it does with keepalived.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::{Made, outside_address, wait_condition};
use e2e::servers::{self, PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView, Source};
use serde_json::json;

/// The name of the namespace, the Subnet and the Vip.
const NAME: &str = "floating";
const VIP: (&str, &str) = ("10.146.0.100", "fd00:10:146::100");

fn addresses(cluster: &Cluster) -> Vec<IpAddr> {
    cluster.lab.plan.family.select(VIP.0, VIP.1).iter().map(|text| text.parse().unwrap()).collect()
}

/// Adds the Vip's addresses to the pod, and makes it send an ARP request and a neighbor advertisement with them.
fn take(cluster: &Cluster, pod: &PodView) -> Result<()> {
    servers::shell(cluster, pod, "sysctl -qw net.ipv6.conf.eth0.ndisc_notify=1")?;
    for ip in addresses(cluster) {
        let script = match ip {
            IpAddr::V4(_) => {
                format!("ip address add {ip}/32 dev eth0; busybox arping -U -c 1 -I eth0 -s {ip} {ip}")
            }
            IpAddr::V6(_) => format!("ip address add {ip}/128 dev eth0"),
        };
        servers::shell(cluster, pod, &script)?;
    }
    Ok(())
}

fn release(cluster: &Cluster, pod: &PodView) -> Result<()> {
    for ip in addresses(cluster) {
        let length = if ip.is_ipv4() { 32 } else { 128 };
        servers::shell(cluster, pod, &format!("ip address del {ip}/{length} dev eth0"))?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_vip_works_like_the_address_of_the_pod_that_holds_it(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let family = lab.plan.family;
    let mut made = Made::new(cluster);
    let cidr = family.join("10.146.0.0/24", "fd00:10:146::/64");
    made.subnet(NAME, json!({ "cidrBlock": cidr, "natOutgoing": true }))?;

    let mut spec = json!({ "subnet": NAME, "namespace": NAME, "selector": ["app:web"] });
    for ip in addresses(cluster) {
        spec[if ip.is_ipv4() { "v4ip" } else { "v6ip" }] = json!(ip);
    }
    made.object("Vip", "vips", NAME, spec)?;
    wait_condition(cluster, "vips", NAME, "Ready", "True")?;

    let namespace = Namespace::create(cluster, NAME)?;
    let parent = json!({ crds::keys::LOGICAL_SWITCH: NAME, "ovn.kubernetes.io/aaps": NAME });
    let pods = start(&namespace, [("web-1", "n1", parent.clone()), ("web-2", "n2", parent)])?;
    let [guarded] = start(&namespace, [("guarded", "n1", json!({}))])?;
    let from_web = json!([{ "from": [{ "podSelector": { "matchLabels": { "app": "web" } } }] }]);
    servers::policy(&namespace, "guarded", json!({ "ingress": from_web }))?;
    cluster.settle_flows()?;

    for pod in &pods {
        let node = lab.node(&pod.node)?;
        take(cluster, pod)?;
        reachable(cluster, &Source::Node("n1".into()), &addresses(cluster), PORT)?;

        for ip in addresses(cluster) {
            let outside = probe::url(outside_address(cluster, ip.is_ipv4())?, lab::outside::PORT, "/");
            let fetch = format!("curl -fsSg --noproxy '*' -m 2 --interface {ip} {outside}");
            let expected = probe::node_address(lab, &node, ip.is_ipv4());
            eventually(&format!("{ip} to leave through {}", node.name), || {
                let seen: IpAddr = servers::shell(cluster, pod, &fetch)?.trim().parse()?;
                ensure!(seen.to_canonical() == expected, "it is seen as {seen}");
                Ok(())
            })?;

            let url = probe::url(guarded.address(ip.is_ipv4())?, PORT, "/");
            let fetch = format!("curl -fsSg --noproxy '*' -m 2 --interface {ip} {url}");
            eventually(&format!("a podSelector to admit {ip}"), || servers::shell(cluster, pod, &fetch))?;
        }
        release(cluster, pod)?;
    }
    Ok(())
}
