//! LoadBalancer Services in the default VPC, with addresses on the nodes' own network.

mod any_packet;
mod everyday;
mod handover;
mod metallb;

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::load_balancer::{
    addresses, expect_client_address, expect_page, expect_warning, ingress, patch, warnings,
};
use e2e::manifest::Manifest;
use e2e::servers::{blocked, eventually};
use e2e::settings::{Changed, set_argument};
use e2e::{apply, cluster_test};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::Source;
use lab::plan::Net;
use lab::{api, outside};
use serde_json::{Value, json};

const EXAMPLE: &str = "example-load-balancer";

/// Applies the example with the prefixes of the lab's nodes.
fn example(cluster: &Cluster) -> Result<Manifest<'_>> {
    let plan = &cluster.lab.plan;
    let (v4, v6) = (plan.v4(Net::Management, 0).to_string(), plan.v6(Net::Management, 0).to_string());
    let text = example::read("load-balancer.yaml", plan.family)?;
    Manifest::apply(
        cluster,
        &text.replace("192.0.2.", v4.trim_end_matches('0')).replace("2001:db8:100::", &v6),
    )
}

/// The last address of the example's pool, in the cluster's first family.
fn last_address(cluster: &Cluster) -> Result<IpAddr> {
    let plan = &cluster.lab.plan;
    match plan.primary(Net::Management, 243) {
        IpAddr::V6(_) => Ok(format!("{}f3", plan.v6(Net::Management, 0)).parse()?),
        ipv4 => Ok(ipv4),
    }
}

/// Creates another Service for the pods `web`.
fn service(cluster: &Cluster, namespace: &str, name: &str, changes: &Value) -> Result<()> {
    let mut service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": namespace},
        "spec": {
            "type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "selector": {"app": "web"},
            "ports": [{"port": 80, "targetPort": 8080}],
        },
    });
    json_patch::merge(&mut service, changes);
    api::apply(&cluster.lab, &service.to_string())
}

#[apply(cluster_test)]
fn a_service_gets_addresses_that_the_outside_host_reaches(cluster: &Cluster) -> Result<()> {
    let _example = example(cluster)?;
    let (web, ips) = (ready_pod(&cluster.lab, EXAMPLE, "web")?, addresses(cluster, EXAMPLE, "web")?);
    ensure!(ips.len() == web.addresses.len(), "{ips:?} lacks a family");
    for from in [Source::Outside, web.source(), Source::Node("n1".into()), Source::Node("n2".into())] {
        expect_page(cluster, &from, &ips, &web.name)?;
    }
    ensure!(warnings(cluster, EXAMPLE, "web")?.is_empty(), "{}", warnings(cluster, EXAMPLE, "web")?);
    let edit = |spec: Value| patch(cluster, EXAMPLE, "service/web", &json!({ "spec": spec }));
    edit(json!({"externalTrafficPolicy": "Local"}))?;
    expect_client_address(cluster, &ips)?;
    let explained = ko(cluster, &format!("explain service {EXAMPLE}/web"))?;
    ensure!(
        explained.contains(&format!("up of {}\n", web.node)) && explained.contains(": ok\n"),
        "{explained}"
    );

    edit(
        json!({"loadBalancerSourceRanges": cluster.lab.plan.family.select("203.0.113.0/24", "2001:db8:ffff::/48")}),
    )?;
    blocked(cluster, &Source::Outside, &ips, 80)?;
    let allowed = outside::addresses(&cluster.lab)
        .into_iter()
        .map(|ip| format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 }));
    let allowed = Vec::from_iter(allowed);
    for range in &allowed {
        let (open, closed): (Vec<_>, Vec<_>) = ips.iter().partition(|ip| ip.is_ipv6() == range.contains(':'));
        edit(json!({"loadBalancerSourceRanges": [range]}))?;
        expect_page(cluster, &Source::Outside, &open, &web.name)?;
        blocked(cluster, &Source::Outside, &closed, 80)?;
    }
    edit(json!({"loadBalancerSourceRanges": allowed}))?;
    expect_page(cluster, &Source::Outside, &ips, &web.name)?;

    let last = last_address(cluster)?;
    service(cluster, EXAMPLE, "foreign", &json!({"spec": {"loadBalancerClass": "example.com/other"}}))?;
    service(cluster, EXAMPLE, "fixed", &json!({"spec": {"loadBalancerIP": last}}))?;
    ensure!(addresses(cluster, EXAMPLE, "fixed")?.contains(&last), "loadBalancerIP is ignored");
    for name in ["third", "fourth"] {
        service(cluster, EXAMPLE, name, &json!({"spec": {"loadBalancerClass": "kubeovn.io/weir"}}))?;
        addresses(cluster, EXAMPLE, name)?;
    }
    service(cluster, EXAMPLE, "fifth", &json!({}))?;
    expect_warning(cluster, EXAMPLE, "fifth", "IPPool example-load-balancers is exhausted")?;
    expect_page(cluster, &Source::Outside, &[last], &web.name)?;
    cluster.kubectl(&["-n", EXAMPLE, "delete", "service", "fixed"])?;
    ensure!(addresses(cluster, EXAMPLE, "fifth")?.contains(&last), "the free address is not reused");
    expect_page(cluster, &Source::Outside, &[last], &web.name)?;
    ensure!(ingress(cluster, EXAMPLE, "foreign")?.is_empty(), "a Service of another class has an address");

    let excluded = json!({"metadata": {"annotations": {crds::keys::NODE_SELECTOR: "rack=none"}}});
    patch(cluster, EXAMPLE, "ippool/example-load-balancers", &excluded)?;
    expect_warning(cluster, EXAMPLE, "web", "no node announces the Service's address by ARP")
}

#[apply(cluster_test)]
fn the_annotation_of_kube_ovn_selects_a_subnet(cluster: &Cluster) -> Result<()> {
    let _flag = Changed::arguments(cluster, ("deployment", "kube-ovn-controller"), |arguments| {
        set_argument(arguments, "enable-lb-svc", "true");
    })?;
    let _example = example(cluster)?;
    let subnet = json!({
        "apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "lb-svc"},
        "spec": {"provider": "lb-svc-attachment.kube-system", "cidrBlock": "198.51.100.0/24", "excludeIps": ["198.51.100.1..198.51.100.20"]},
    });
    let _subnet = Manifest::apply(cluster, &subnet.to_string())?;
    let ip: IpAddr = "198.51.100.18".parse()?;
    let annotations = json!({
        "lb-svc-attachment.kube-system.kubernetes.io/logical_switch": "lb-svc",
        "ovn.kubernetes.io/attachmentprovider": "lb-svc-attachment.kube-system",
    });
    let changes = json!({"metadata": {"annotations": annotations}, "spec": {"loadBalancerIP": ip, "ipFamilyPolicy": "SingleStack"}});
    service(cluster, EXAMPLE, "old", &changes)?;
    ensure!(addresses(cluster, EXAMPLE, "old")? == [ip], "loadBalancerIP is ignored");

    // No node has an address in the subnet.
    expect_warning(cluster, EXAMPLE, "old", "spec.loadBalancer.interface")?;
    cluster.kubectl(&[
        "annotate",
        "subnet",
        "lb-svc",
        &format!("{}=eth0", crds::keys::LOAD_BALANCER_INTERFACE),
    ])?;
    let web = ready_pod(&cluster.lab, EXAMPLE, "web")?;
    let link = format!("$(ip -o route get {} | cut -d' ' -f3)", cluster.lab.plan.v4(Net::Management, 1));
    Source::Outside.shell(&cluster.lab, &format!("ip route add {ip} dev {link}"))?;
    let reached = expect_page(cluster, &Source::Outside, &[ip], &web.name);
    Source::Outside.shell(&cluster.lab, &format!("ip route del {ip}"))?;
    cluster.kubectl(&["-n", EXAMPLE, "delete", "service", "old"])?;
    reached?;
    eventually("the address to be released", || {
        let vips = cluster.kubectl(&["get", "vips"])?;
        ensure!(!vips.contains("198.51.100."), "{vips}");
        Ok(())
    })
}
