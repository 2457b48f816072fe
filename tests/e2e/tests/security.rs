//! Port security against forged frames, and access to the metrics ports.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::frames::{self, Mac, arp_answer, nd_answer, udp};
use e2e::network::{shell_pod, two_pods, view, views};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::probe::{self, PodView};
use lab::progress::say;
use serde_json::json;

const STRANGER: Mac = [0x02, 0x77, 0x65, 0x69, 0x72, 0x01];

/// The hardware address of a pod's default interface.
fn mac_of(cluster: &Cluster, pod: &PodView) -> Result<Mac> {
    let object = api::get(&cluster.lab, &format!("/api/v1/namespaces/{}/pods/{}", pod.namespace, pod.name))?;
    frames::mac(api::text(&object, "/metadata/annotations/ovn.kubernetes.io~1mac_address"))
}

/// A description of a forgery, and its frame.
type Forgery = (String, Vec<u8>);

/// The forged frames, and one genuine frame.
fn forgeries(
    cluster: &Cluster,
    from: &PodView,
    to: &PodView,
    other: &PodView,
) -> Result<(Vec<Forgery>, Vec<u8>)> {
    let (own, target) = (mac_of(cluster, from)?, mac_of(cluster, to)?);
    let mut forgeries = Vec::new();
    let mut genuine = Vec::new();
    for v4 in cluster.lab.plan.family.select(true, false) {
        let family = if v4 { "IPv4" } else { "IPv6" };
        let (mine, his, others) = (from.address(v4)?, to.address(v4)?, other.address(v4)?);
        let nobodys: IpAddr = if v4 { "192.0.2.77".parse()? } else { "2001:db8::77".parse()? };
        let mark = |what: &str| format!("weir {} {what}", from.name);
        forgeries
            .push((format!("another pod's {family}"), udp((own, target), (others, his), &mark("other"))?));
        forgeries.push((format!("nobody's {family}"), udp((own, target), (nobodys, his), &mark("nobody"))?));
        forgeries.push((
            format!("a stranger's MAC, {family}"),
            udp((STRANGER, target), (mine, his), &mark("mac"))?,
        ));
        forgeries.push(match (others, his) {
            (IpAddr::V4(others), IpAddr::V4(his)) => {
                ("ARP for another pod".to_owned(), arp_answer((own, target), others, his))
            }
            (IpAddr::V6(others), IpAddr::V6(his)) => {
                ("neighbour advertisement for another pod".to_owned(), nd_answer((own, target), others, his))
            }
            _ => unreachable!("one family"),
        });
        genuine = udp((own, target), (mine, his), &mark("genuine"))?;
    }
    Ok((forgeries, genuine))
}

/// Checks that either all or none of a pod's forged frames pass.
fn check(cluster: &Cluster, views: &[PodView], from: &str, pass: bool, when: &str) -> Result<()> {
    let pod = view(views, from)?;
    let other = view(views, "bystander")?;
    for to in ["near", "far"] {
        let peer = view(views, to)?;
        let (forgeries, genuine) = forgeries(cluster, pod, peer, other)?;
        let sent: Vec<Vec<u8>> = forgeries.iter().map(|(_, frame)| frame.clone()).collect();
        let came = frames::arrived(cluster, pod, peer, &sent, &genuine)?;
        let wrong: Vec<_> = forgeries
            .iter()
            .zip(came)
            .filter(|(_, came)| *came != pass)
            .map(|((what, _), _)| what.as_str())
            .collect();
        ensure!(
            wrong.is_empty(),
            "{when}, {from} to {to}, must {}: {}",
            if pass { "pass" } else { "be dropped" },
            wrong.join(", ")
        );
    }
    say(format!("{when}: forgeries of {from} {}", if pass { "pass" } else { "are dropped" }));
    Ok(())
}

#[apply(cluster_test)]
fn port_security_drops_forged_sources(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = Namespace::create(cluster, "forgers")?;
    let security = |value: &str| json!({"ovn.kubernetes.io/port_security": value});
    let router = |name, annotations| {
        let mut pod = shell_pod(&namespace, name, &nodes[0].name, &annotations);
        pod["spec"]["containers"][0]["securityContext"] = json!({ "capabilities": { "add": ["NET_ADMIN"] } });
        pod
    };

    namespace.apply(&[
        shell_pod(&namespace, "silent", &nodes[0].name, &json!({})),
        router("router", json!({})),
        router("secured", security("true")),
        shell_pod(&namespace, "free", &nodes[0].name, &security("false")),
        shell_pod(&namespace, "near", &nodes[0].name, &json!({})),
        shell_pod(&namespace, "far", &nodes[1].name, &json!({})),
        shell_pod(&namespace, "bystander", &nodes[1].name, &json!({})),
    ])?;
    namespace.wait_ready(7, PATIENCE)?;
    let views = views(&namespace)?;
    check(cluster, &views, "silent", false, "by default")?;
    check(cluster, &views, "free", true, "with its annotation")?;
    check(cluster, &views, "router", true, "with NET_ADMIN")?;
    check(cluster, &views, "secured", false, "with NET_ADMIN and its annotation")?;

    // The annotation applies to a running pod.
    cluster.kubectl(&[
        "-n",
        &namespace.name,
        "annotate",
        "pod",
        "free",
        "--overwrite",
        "ovn.kubernetes.io/port_security=true",
    ])?;
    wait_security(cluster, "free.forgers", true)?;
    check(cluster, &views, "free", false, "after its annotation was changed")?;
    namespace.delete_pods(true)
}

/// Waits until port security is on or off on all nodes.
fn wait_security(cluster: &Cluster, port: &str, on: bool) -> Result<()> {
    lab::progress::wait_for(&format!("port security of {port}: {on}"), PATIENCE, || {
        let args = ["ovn-nbctl", "lsp-get-port-security", port];
        let secured = !cluster.in_central(&args)?.trim().is_empty();
        Ok(if secured == on {
            lab::progress::Look::Ready(())
        } else {
            lab::progress::Look::NotYet("not yet".into())
        })
    })?;
    cluster.settle_flows()
}

#[apply(cluster_test)]
fn a_pod_can_scrape_the_controller_and_the_daemons(cluster: &Cluster) -> Result<()> {
    let namespace = two_pods(cluster, "scrape")?;
    let from = views(&namespace)?[0].source();
    for (app, port) in [("kube-ovn-controller", 10660), ("kube-ovn-cni", 10665)] {
        for pod in cluster.system_pods(app)? {
            let url = probe::url(probe::pod_view(&pod).addresses[0], port, "/metrics");
            ensure!(probe::fetch(&cluster.lab, &from, &url)?.contains("weir_"), "{url} has no metrics");
        }
    }
    Ok(())
}
