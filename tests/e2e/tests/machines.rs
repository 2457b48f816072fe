//! KubeVirt's CRDs are installed while the controller runs, and a VM keeps its addresses until it is deleted.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::machines::{KubeVirt, Machine};
use e2e::network::{shell_pod, view, views, wait_reaches};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::progress::{Look, say, wait_for};
use serde_json::{Value, json};

const PORT: &str = "guest.machines";

/// The addresses and MAC that the pod was given.
fn given(cluster: &Cluster, pod: &str) -> Result<(String, String)> {
    let object = api::get(&cluster.lab, &format!("/api/v1/namespaces/machines/pods/{pod}"))?;
    let read =
        |key: &str| api::text(&object, &format!("/metadata/annotations/ovn.kubernetes.io~1{key}")).to_owned();
    Ok((read("ip_address"), read("mac_address")))
}

/// Whether the VM's IP object and logical switch port exist.
fn there(cluster: &Cluster) -> Result<(bool, bool)> {
    let ips = api::list(&cluster.lab, "/apis/kubeovn.io/v1/ips")?;
    let record = ips.iter().any(|ip| api::text(ip, "/metadata/name") == PORT);
    Ok((record, cluster.northbound()?.by_name("Logical_Switch_Port", "name").contains_key(PORT)))
}

fn wait_pods_gone(namespace: &Namespace<'_>, name: &str) -> Result<()> {
    wait_for(&format!("pod {name} to be gone"), PATIENCE, || {
        let left = namespace.pods()?.iter().any(|pod| api::text(pod, "/metadata/name") == name);
        Ok(if left { Look::NotYet("still there".into()) } else { Look::Ready(()) })
    })
}

/// The guest's pod is ready with these addresses, under the machine's name, and answers.
fn serves(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    pod: &str,
    expected: &BTreeSet<IpAddr>,
) -> Result<()> {
    namespace.wait_ready(2, PATIENCE)?;
    let views = views(namespace)?;
    let guest = view(&views, pod)?;
    let now: BTreeSet<IpAddr> = guest.addresses.iter().copied().collect();
    ensure!(expected.is_empty() || now == *expected, "{pod} has {now:?}, the machine had {expected:?}");
    for v4 in cluster.lab.plan.family.select(true, false) {
        let (source, target) = (view(&views, "asker")?.source(), guest.address(v4)?);
        wait_reaches(cluster, &source, target).with_context(|| format!("{pod} does not answer"))?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_vm_keeps_its_addresses_until_it_is_deleted(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = Namespace::create(cluster, "machines")?;
    let restarts = restarts_of_the_chart(cluster)?;
    namespace.apply(&[shell_pod(&namespace, "asker", &nodes[0].name, &json!({}))])?;
    namespace.wait_ready(1, PATIENCE)?;
    let _kubevirt = KubeVirt::install(cluster)?;
    let machine = Machine::create(cluster, &namespace, "guest")?;
    machine.start()?;
    // The controller must discover the new kinds by itself.
    for kind in ["virtualmachines", "virtualmachineinstances"] {
        wait_for(&format!("the controller to know of {kind}"), PATIENCE, || {
            let status: Value = serde_json::from_str(&cluster.kubectl(&["ko", "status", "--json"])?)?;
            let kinds = status["watches"].as_array().cloned().unwrap_or_default();
            let known = kinds.iter().any(|entry| entry["kind"] == kind && entry["objects"] == 1);
            Ok(if known { Look::Ready(()) } else { Look::NotYet(json!(kinds).to_string()) })
        })?;
    }
    machine.launch("virt-launcher-guest-a", &nodes[0].name, &json!({}))?;
    serves(cluster, &namespace, "virt-launcher-guest-a", &BTreeSet::new())?;
    let first = given(cluster, "virt-launcher-guest-a")?;
    let addresses: BTreeSet<IpAddr> =
        first.0.split(',').map(|ip| ip.parse().context("an address")).collect::<Result<_>>()?;
    ensure!(there(cluster)? == (true, true), "no IP object and port under the VM's name: {PORT}");

    // Its pod is recreated on another node.
    machine.end("virt-launcher-guest-a")?;
    wait_pods_gone(&namespace, "virt-launcher-guest-a")?;
    machine.launch("virt-launcher-guest-b", &nodes[1].name, &json!({}))?;
    serves(cluster, &namespace, "virt-launcher-guest-b", &addresses)?;
    ensure!(given(cluster, "virt-launcher-guest-b")? == first, "the MAC address changed");

    // While it is stopped, other pods do not get its address.
    machine.stop()?;
    wait_pods_gone(&namespace, "virt-launcher-guest-b")?;
    std::thread::sleep(Duration::from_secs(5));
    ensure!(there(cluster)? == (true, true), "a stopped VM lost its address");
    machine.start()?;
    machine.launch("virt-launcher-guest-c", &nodes[0].name, &json!({}))?;
    serves(cluster, &namespace, "virt-launcher-guest-c", &addresses)?;

    // Once it is deleted, its address is available.
    machine.delete_machine()?;
    wait_pods_gone(&namespace, "virt-launcher-guest-c")?;
    wait_for("the machine's address to be free", PATIENCE, || {
        let left = there(cluster)?;
        Ok(if left == (false, false) { Look::Ready(()) } else { Look::NotYet(format!("{left:?}")) })
    })?;
    let annotations = json!({"ovn.kubernetes.io/ip_address": first.0});
    namespace.apply(&[shell_pod(&namespace, "heir", &nodes[1].name, &annotations)])?;
    serves(cluster, &namespace, "heir", &addresses)?;
    ensure!(restarts_of_the_chart(cluster)? == restarts, "a Weir pod restarted");
    say(format!("the VM kept {} across three pods and then released it", first.0));
    namespace.delete_pods(true)
}

/// Leaves out tenants' DNS pods, which other tests create and delete meanwhile.
fn restarts_of_the_chart(cluster: &Cluster) -> Result<Vec<(String, u64)>> {
    const DNS_PREFIXES: [&str; 3] = ["weir-dns-", "weir-routed-dns-", "vpc-dns-"];
    let is_dns = |pod: &str| DNS_PREFIXES.iter().any(|prefix| pod.starts_with(prefix));
    Ok(cluster.restarts()?.into_iter().filter(|(pod, _)| !is_dns(pod)).collect())
}
