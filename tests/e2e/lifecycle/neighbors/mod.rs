//! `make bench-neighbors`: how much a tenant at its limits delays another. With `WEIR_E2E_LAB`, it uses that lab.

mod noisy;
mod quiet;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::lifecycle::with_lab;
use e2e::manifest::Manifest;
use e2e::settings::{Values, number};
use e2e::workload::Namespace;
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::Family;
use lab::{api, demo};
use serde_json::{Value, json};

use self::noisy::Noisy;
use self::quiet::{CHANGES, Quiet};

const VALUES: [&str; 2] = [
    "flows.enabled=true",
    "controller.resources.limits.memory=256Mi",
    // As `weir install` sets it.
];
const CLASS: &str = "{apiVersion: kubeovn.io/v1, kind: TenantNetworkClass, metadata: {name: neighbors},
  spec: {namespaceSelector: {matchLabels: {class: neighbors}}, allowedCIDRs: [10.220.0.0/14, 'fd00:220::/48']}}";

#[test]
fn a_tenant_at_its_limits() -> Result<()> {
    if std::env::var_os("WEIR_E2E_LAB").is_some() {
        let cluster = Cluster::open()?;
        let _values = Values::set(&cluster, &VALUES)?;
        return measure(&cluster);
    }
    let options = Options { set: VALUES.map(Into::into).into(), ..Options::default() };
    with_lab("neighbors", |name| demo::prepare(name, 2, Family::Ipv4, Binaries::Build, &options), measure)
}

fn measure(cluster: &Cluster) -> Result<()> {
    let phase = Duration::from_secs(number("NEIGHBORS_SECONDS", 50)?.try_into()?);
    let samples = number("NEIGHBORS_SAMPLES", 200)?;
    let restarts = cluster.restarts()?;
    let _class = Manifest::apply(cluster, &format!("---\n{CLASS}"))?;
    let mut quiet = Quiet::start(cluster)?;
    let alone = quiet.measure(phase, samples)?;
    let noisy = Noisy::start(cluster)?;
    let (control, _) = noisy.during(true, phase, || quiet.measure(phase, 0))?;
    let (disturbed, activity) = noisy.during(false, phase, || quiet.measure(2 * phase, samples))?;

    println!("\n| change | neighbor | samples | p50 s | p99 s | p99 / quiet |\n|---|---|---|---|---|---|");
    for (index, change) in CHANGES.iter().enumerate() {
        for (neighbor, times) in [("quiet", &alone), ("dry runs", &control), ("noisy", &disturbed)] {
            let [p50, p99] = [50, 99].map(|percent| times[index].at(percent).as_secs_f64());
            let ratio = p99 / alone[index].at(99).as_secs_f64();
            println!("| {change} | {neighbor} | {} | {p50:.2} | {p99:.2} | {ratio:.1} |", times[index].len());
        }
    }
    println!("\n| the noisy tenant's requests | size | count |\n|---|---|---|\n{activity}");
    let after = cluster.restarts()?;
    ensure!(after == restarts, "containers restarted: {restarts:?} became {after:?}");
    println!("\n| controller's peak MiB | restarts |\n|---|---|\n| {} | 0 |", peak_memory(cluster)?);
    Ok(())
}

/// The controller's highest resident memory in MiB.
fn peak_memory(cluster: &Cluster) -> Result<u64> {
    let pod = cluster.system_pods("kube-ovn-controller")?.pop().context("no controller")?;
    let status = api::exec(
        &cluster.lab,
        "kube-system",
        api::text(&pod, "/metadata/name"),
        &["grep", "VmHWM", "/proc/1/status"],
    )?;
    Ok(status.split_whitespace().nth(1).context("no VmHWM")?.parse::<u64>()? / 1024)
}

/// A restricted namespace with a network.
fn tenant<'a>(cluster: &'a Cluster, name: &str) -> Result<Namespace<'a>> {
    let namespace = Namespace::create(cluster, name)?;
    let restricted = format!("{}=restricted", crds::keys::ISOLATION_LABEL);
    cluster.kubectl(&[
        "label",
        "namespace",
        name,
        "class=neighbors",
        &restricted,
        "pod-security.kubernetes.io/enforce=baseline",
    ])?;
    let cidr = cluster.lab.plan.family.join("10.220.0.0/24", "fd00:220::/112");
    apply(cluster, &object("TenantNetwork", name, "main", json!({ "cidr": cidr, "dns": false })), false)?;
    cluster.kubectl(&[
        "-n",
        name,
        "wait",
        "--for=condition=Ready",
        "--timeout=2m",
        "tenant-networks/main",
    ])?;
    Ok(namespace)
}

/// The API version and the plural of a kind.
fn resource(kind: &str) -> (&'static str, &'static str) {
    match kind {
        "Pod" => ("v1", "pods"),
        "Service" => ("v1", "services"),
        "NetworkPolicy" => ("networking.k8s.io/v1", "networkpolicies"),
        _ => (crds::API_VERSION, "tenant-networks"),
    }
}

fn object(kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({ "name": name, "namespace": namespace });
    json!({ "apiVersion": resource(kind).0, "kind": kind, "metadata": metadata, "spec": spec })
}

fn path(object: &Value) -> String {
    let (version, plural) = resource(api::text(object, "/kind"));
    let root = if version == "v1" { "api" } else { "apis" };
    let [namespace, name] = ["/metadata/namespace", "/metadata/name"].map(|at| api::text(object, at));
    format!("/{root}/{version}/namespaces/{namespace}/{plural}/{name}")
}

fn apply(cluster: &Cluster, object: &Value, dry_run: bool) -> Result<()> {
    let option = if dry_run { "&dryRun=All" } else { "" };
    api::write(&cluster.lab, "PATCH", &format!("{}?fieldManager=tenant{option}", path(object)), object)
}

fn delete(cluster: &Cluster, object: &Value) -> Result<()> {
    api::write(&cluster.lab, "DELETE", &path(object), &json!({}))
}
