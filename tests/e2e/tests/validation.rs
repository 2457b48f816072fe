//! Invalid specs and conflicting requests must not disturb running pods.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::network::{Made, reaches, seen_as, shell_pod, view, views, wait_condition};
use e2e::servers::{PORT, blocked, eventually, reachable, start};
use e2e::settings::Values;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::Source;
use lab::{api, install, outside};
use serde_json::{Value, json};

fn cidr(cluster: &Cluster, n: u8) -> String {
    cluster.lab.plan.family.join(&format!("10.{n}.0.0/24"), &format!("fd00:10:{n}::/64"))
}

fn on(subnet: &str) -> Value {
    json!({ "ovn.kubernetes.io/logical_switch": subnet })
}

/// Restarts the controller and the daemons.
fn restart(cluster: &Cluster) -> Result<()> {
    for (kind, name) in &install::WORKLOADS[2..] {
        cluster.kubectl(&["-n", SYSTEM, "rollout", "restart", &format!("{kind}/{name}")])?;
    }
    install::WORKLOADS[2..]
        .iter()
        .try_for_each(|(kind, name)| install::wait_rollout(&cluster.lab, kind, name))
}

#[apply(cluster_test)]
fn rejected_specs_and_copied_annotations_have_no_effect_across_restarts(cluster: &Cluster) -> Result<()> {
    let _unchecked = Values::set(cluster, &["webhook.enabled=false"])?;
    let mut made = Made::new(cluster);
    made.subnet("edited", json!({ "cidrBlock": cidr(cluster, 160), "natOutgoing": true }))?;
    made.subnet("no-nat", json!({ "cidrBlock": cidr(cluster, 161) }))?;
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=30s",
        "subnet/edited",
        "vpc/ovn-cluster",
    ])?;
    let namespace = Namespace::create(cluster, "mistakes")?;
    let [edited, no_nat] =
        start(&namespace, [("edited", "n1", on("edited")), ("no-nat", "n1", on("no-nat"))])?;

    let overlapping = json!({ "spec": { "cidrBlock": cidr(cluster, 161), "gateway": "" } }).to_string();
    cluster.kubectl(&["patch", "subnet", "edited", "--type=merge", "-p", &overlapping])?;
    made.object(
        "Subnet",
        "subnets",
        "duplicate",
        json!({ "cidrBlock": cidr(cluster, 161), "natOutgoing": true }),
    )?;
    for name in ["edited", "duplicate"] {
        wait_condition(cluster, "subnets", name, "Validated", "False")?;
    }
    let pod = |name: &str| api::get(&cluster.lab, &format!("/api/v1/namespaces/mistakes/pods/{name}"));
    let mut annotations = pod("edited")?["metadata"]["annotations"].clone();
    annotations["kubectl.kubernetes.io/last-applied-configuration"] = "".into();
    namespace.apply(&[shell_pod(&namespace, "a-copy", "n2", &annotations)])?;
    restart(cluster)?;

    namespace.apply(&[shell_pod(&namespace, "later", "n2", &on("edited"))])?;
    cluster.kubectl(&["-n", "mistakes", "wait", "--for=condition=Ready", "--timeout=90s", "pod/later"])?;
    reachable(cluster, &view(&views(&namespace)?, "later")?.source(), &edited.addresses, PORT)?;
    for ip in &edited.addresses {
        ensure!(reaches(cluster, &Source::Node("n2".into()), *ip)?, "the node lost its route to {ip}");
        seen_as(cluster, &edited.source(), ip.is_ipv4())?;
    }
    blocked(cluster, &no_nat.source(), &outside::addresses(&cluster.lab), 80)?;
    ensure!(pod("a-copy")?["status"]["podIP"].is_null(), "the copy got an address");
    let events = cluster.kubectl(&["-n", "mistakes", "events", "--for", "pod/a-copy"])?;
    ensure!(events.contains("AddressConflict"), "{events}");
    Ok(())
}

#[apply(cluster_test)]
fn a_stateful_set_gets_the_addresses_that_its_template_asks_for(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.subnet("stateful", json!({ "cidrBlock": cidr(cluster, 162) }))?;
    let namespace = Namespace::create(cluster, "stateful")?;
    for hosts in [[50, 51], [60, 61]] {
        let wanted = hosts.map(|host| {
            cluster.lab.plan.family.join(&format!("10.162.0.{host}"), &format!("fd00:10:162::{host}"))
        });
        let mut annotations = on("stateful");
        annotations["ovn.kubernetes.io/ip_pool"] = wanted.join(";").into();
        let labels = json!({ "app": "db" });
        let template = json!({ "metadata": { "labels": labels, "annotations": annotations }, "spec": namespace.pod("db", "")["spec"] });
        namespace.apply(&[json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "db", "namespace": namespace.name },
            "spec": { "replicas": 2, "ordinals": { "start": 1 }, "selector": { "matchLabels": labels }, "template": template },
        })])?;
        eventually("the pods to have their addresses", || {
            let joined =
                |ips: &[std::net::IpAddr]| ips.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            let found: Vec<String> = views(&namespace)?.iter().map(|pod| joined(&pod.addresses)).collect();
            ensure!(found == wanted, "they have {found:?}");
            Ok(())
        })?;
    }
    Ok(())
}
