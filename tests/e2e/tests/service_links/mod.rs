//! `examples/service-links/`: two tenants with one CIDR share Services of the default VPC and export their own.

pub(crate) mod dns;
mod edits;
mod failover;
mod outside;
mod plain_vpcs;
pub(crate) mod software;

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use crds::service_link::{ExportedPort, SUBNET};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::manifest::Manifest;
use e2e::servers::eventually;
use e2e::sockets::Host;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::example::{self, ready_pod};
use lab::checks::{probe, service_links};
use serde_json::{Value, json};

/// The ports of the Services that [`echo`] creates, and of their pods.
const ECHO: u16 = 7;
const ECHO_TARGET: u16 = 7007;

/// Runs a test after the administrator's part, then deletes the namespaces and checks that nothing of them is left.
pub(crate) fn with_class(cluster: &Cluster, test: impl FnOnce() -> Result<()>) -> Result<()> {
    let lab = &cluster.lab;
    let administrator =
        Manifest::apply(cluster, &example::read(service_links::ADMINISTRATOR, lab.plan.family)?)?;
    test()?;
    ko(cluster, "verify")?;
    drop(administrator);
    eventually("the links' objects and rows to go", || {
        let objects = cluster.kubectl(&["get", "vpcs,vips,deployments,pods,ips", "-A", "-o", "name"])?;
        let rows =
            cluster.in_central(&["ovsdb-client", "dump", "unix:/run/ovn/ovnnb_db.sock", "OVN_Northbound"])?;
        let tables = cluster.sh(&cluster.master()?, "nft list tables")?;
        let words = ["acme", "globex", "weir_link", "weir_shared", "inet weir-service-links"];
        let lines = objects.lines().chain(rows.lines()).chain(tables.lines());
        let left = Vec::from_iter(lines.filter(|line| words.iter().any(|word| line.contains(word))));
        ensure!(left.is_empty(), "{left:#?}");
        Ok(())
    })?;
    cluster.kubectl(&["delete", "subnet", SUBNET]).map(drop)
}

fn edit(cluster: &Cluster, namespace: &str, object: &str, spec: Value) -> Result<()> {
    cluster
        .kubectl(&[
            "-n",
            namespace,
            "patch",
            object,
            "--type=merge",
            "-p",
            &json!({ "spec": spec }).to_string(),
        ])
        .map(drop)
}

fn edit_link(cluster: &Cluster, settings: Value) -> Result<()> {
    edit(cluster, "default", "tnetclass/apps", json!({ "serviceLink": settings }))
}

fn create(
    cluster: &Cluster,
    (version, kind): (&str, &str),
    namespace: &str,
    name: &str,
    spec: Value,
) -> Result<()> {
    let metadata = json!({ "name": name, "namespace": namespace, "labels": { "app": name } });
    api::apply(
        &cluster.lab,
        &json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec }).to_string(),
    )
}

/// The network namespace of an app's pod.
pub(crate) fn host(cluster: &Cluster, namespace: &str, app: &str) -> Result<Host> {
    let mut host = Host::pod(cluster, &ready_pod(&cluster.lab, namespace, app)?)?;
    host.name = format!("{namespace}/{app}");
    Ok(host)
}

/// Starts a pod that answers with `NAMESPACE/NAME CLIENT`, and points the Service `echo` at it.
fn echo(cluster: &Cluster, namespace: &str, name: &str, node: &str) -> Result<(Host, Vec<IpAddr>)> {
    let container = json!({ "name": "main", "image": e2e::workload::PAUSE });
    let spec = json!({ "nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container] });
    create(cluster, ("v1", "Pod"), namespace, name, spec)?;
    let server = host(cluster, namespace, name)?.serving(&[ECHO_TARGET])?;
    let ports = ["TCP", "UDP"].map(
        |it| json!({ "name": it.to_lowercase(), "protocol": it, "port": ECHO, "targetPort": ECHO_TARGET }),
    );
    let spec = json!({ "selector": { "app": name }, "ports": ports, "ipFamilyPolicy": "PreferDualStack" });
    create(cluster, ("v1", "Service"), namespace, "echo", spec)?;
    Ok((server, probe::cluster_ips(&cluster.lab, namespace, "echo")?))
}

/// An annotation of the Vip of a tenant's link.
fn link_annotation(cluster: &Cluster, tenant: &str, key: &str) -> Result<String> {
    let vpc = cluster.kubectl(&["-n", tenant, "get", "tnet/main", "-o", "jsonpath={.status.vpc}"])?;
    let vip = api::get(&cluster.lab, &format!("/apis/kubeovn.io/v1/vips/weir-link-{vpc}"))?;
    Ok(vip["metadata"]["annotations"][key].as_str().context("no such annotation")?.into())
}

/// Where the default VPC reaches a tenant's exported Services.
fn exported_at(cluster: &Cluster, tenant: &str) -> Result<Vec<SocketAddr>> {
    let ports: Vec<ExportedPort> =
        serde_json::from_str(&link_annotation(cluster, tenant, crds::keys::SERVICE_LINK_PORTS)?)?;
    Ok(ports.iter().filter(|port| port.protocol == "tcp").map(|port| port.target).collect())
}

/// Checks that no address accepts a connection.
pub(crate) fn closed(from: &Host, addresses: &[SocketAddr]) -> Result<()> {
    ensure!(!addresses.is_empty(), "no address to try");
    let connects =
        |to| from.run(|| Ok(std::net::TcpStream::connect_timeout(to, std::time::Duration::from_secs(2))?));
    std::thread::scope(|scope| {
        for (to, attempt) in
            Vec::from_iter(addresses.iter().map(|to| (to, scope.spawn(move || connects(to)))))
        {
            ensure!(attempt.join().is_ok_and(|stream| stream.is_err()), "{} reaches {to}", from.name);
        }
        Ok(())
    })
}

/// Waits until a command of `weir` prints all these words.
pub(crate) fn says(cluster: &Cluster, line: &str, words: &[&str]) -> Result<()> {
    eventually(line, || {
        let text = ko(cluster, line)?;
        ensure!(words.iter().all(|word| text.contains(word)), "{text}");
        Ok(())
    })
}

#[apply(cluster_test)]
fn two_tenants_reach_the_api_and_are_reached_from_the_default_network(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let lab = &cluster.lab;
        let outcomes = service_links::check(lab)?;
        ensure!(outcomes.iter().all(|outcome| outcome.good), "{}", lab::checks::table(&outcomes));
        let node = cluster.master()?;
        let mut forbidden = exported_at(cluster, "globex")?;
        edit_link(cluster, json!({ "privateCIDRs": lab::outside::addresses(lab) }))?;
        for ip in probe::cluster_ips(lab, "acme", "web")? {
            let page = probe::fetch(lab, &probe::Source::Node(node.name.clone()), &probe::url(ip, 80, "/"))?;
            ensure!(page.trim() == "acme", "the node gets {page:?}");
            let web = ready_pod(lab, "acme", "web")?.source();
            eventually("the way out", || e2e::network::seen_as(cluster, &web, ip.is_ipv4()))?;
            forbidden.push((probe::node_address(lab, &node, ip.is_ipv4()), 10250).into());
        }
        forbidden.push((probe::cluster_ips(lab, "default", "kubernetes")?[0], 10250).into());
        forbidden.push((probe::cluster_ips(lab, "kube-system", "kube-dns")?[0], 9153).into());
        closed(&host(cluster, "acme", "web")?, &forbidden)
    })
}
