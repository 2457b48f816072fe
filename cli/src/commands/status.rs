//! `weir status`: the cluster's health on one screen.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use jsonrpsee::core::client::ClientT;
use jsonrpsee::rpc_params;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::{ConfigMap, Event, Node, Pod};
use serde::Serialize;
use serde_json::{Value, json};

use super::recipient::Recipient;
use crate::cluster::database::storage;
use crate::cluster::wait::Wait;
use crate::cluster::workloads::{CENTRAL, CONTROLLER, DAEMON, MAIN_PODS, Name, OVS, OVS_DPDK};
use crate::cluster::{Cluster, EventExt, MetaExt, Object, PodExt, of_kind, resource};
use crate::health::{Failing, Snapshot, Usage, ipsec, routing};
use crate::util::json::{field, items};
use crate::util::output::{first_few, paint};
use crate::util::text::render;

/// Workloads that every installation has.
const COMPONENTS: [Name; 4] = [CENTRAL, OVS, CONTROLLER, DAEMON];
/// Subnets and pools are listed from this share of addresses in use.
const NEARLY_FULL: f64 = 0.9;

/// Options of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Show the controller's watches, counters and connections instead of the summary
    #[arg(short, long)]
    verbose: bool,
    /// Wait until the cluster is healthy, and exit with 1 if it does not become so
    #[arg(long, conflicts_with_all = ["verbose", "node", "socket"])]
    wait: bool,
    /// How long to wait
    #[arg(long, value_name = "SECONDS", default_value_t = 300, requires = "wait")]
    timeout: u64,
    #[command(flatten)]
    recipient: Recipient,
}

#[derive(Serialize)]
struct Line {
    name: String,
    healthy: bool,
    detail: String,
}

impl Line {
    fn new((name, (healthy, detail)): (String, (bool, String))) -> Self {
        Self { name, healthy, detail }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
struct Summary {
    /// The leading controller's own status.
    #[serde(flatten)]
    controller: Value,
    healthy: bool,
    components: Vec<Line>,
    databases: Vec<Line>,
    /// The cluster and each node, if IPsec is enabled.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encryption: Vec<Line>,
    /// These two depend on routers and other clusters, and leave `healthy` alone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    bgp: Vec<Line>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    interconnection: Vec<Line>,
    nearly_full: Vec<Usage>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    near_ovn_limits: Vec<Failing>,
    expiring_certificates: Vec<String>,
    failing_objects: Vec<Failing>,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let one_process = options.recipient.node.is_some() || options.recipient.is_local();
    if !options.wait && (options.verbose || one_process) {
        return run_verbose(cluster, &options.recipient);
    }
    let summary = match options.wait {
        true => wait(cluster, &options.recipient, Duration::from_secs(options.timeout))?,
        false => summarize(cluster, &options.recipient)?,
    };
    options.recipient.format.print(&summary, || text(&summary))?;
    let answered = summary.controller["core"].is_object();
    Ok(if summary.healthy || (answered && !options.wait) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Fails with the whole summary unless the cluster becomes healthy.
pub(super) fn wait_until_healthy(cluster: &Cluster, timeout: Duration) -> Result<()> {
    let summary = wait(cluster, &Recipient::default(), timeout)?;
    ensure!(summary.healthy, "{}", text(&summary));
    Ok(())
}

/// Returns the last summary, and meanwhile tells on standard error what it waits for.
fn wait(cluster: &Cluster, recipient: &Recipient, timeout: Duration) -> Result<Summary> {
    let mut told = None;
    let check = || {
        let summary = summarize(cluster, recipient);
        let obstacle = summary.as_ref().map_or_else(|error| Some(format!("{error:#}")), obstacle);
        if let Some(obstacle) = obstacle.as_ref().filter(|_| obstacle != told) {
            eprintln!("Waiting: {obstacle}");
        }
        told = obstacle;
        summary
    };

    let is_healthy = |summary: &Result<Summary>| summary.as_ref().is_ok_and(|it| it.healthy);
    Wait::new(timeout).every(Duration::from_secs(2)).poll(check, is_healthy)
}

/// The first thing that is not healthy.
fn obstacle(summary: &Summary) -> Option<String> {
    let mut lines = summary.components.iter().chain(&summary.databases).chain(&summary.encryption);
    let line = lines.find(|line| !line.healthy).map(|line| format!("{}: {}", line.name, line.detail));
    line.or_else(|| {
        summary.failing_objects.first().map(|it| format!("{} {}: {}", it.kind, it.name, it.message))
    })
}

/// The status of one process, in full.
fn run_verbose(cluster: &Cluster, recipient: &Recipient) -> Result<ExitCode> {
    recipient.run(cluster, &["status"], async |client| {
        let answer: Value = client.request("status", rpc_params![]).await?;
        recipient.format.print(&answer, || render(&answer))?;
        Ok(ExitCode::SUCCESS)
    })
}

fn summarize(cluster: &Cluster, recipient: &Recipient) -> Result<Summary> {
    let replicas = replicas(&cluster.list_any(&[resource::<Deployment>(), resource::<DaemonSet>()], &[])?);
    let pods = cluster.pods(MAIN_PODS)?;
    let workloads = COMPONENTS.map(|component| replicas.iter().find(|it| it.workload == component.name));
    ensure!(
        workloads.iter().any(Option::is_some),
        "Weir is not installed in namespace {}",
        cluster.namespace()
    );
    let dpdk = replicas.iter().find(|it| it.workload == OVS_DPDK.name).map(|it| (&OVS_DPDK, Some(it)));
    let components = COMPONENTS.iter().zip(workloads).chain(dpdk).map(|(name, workload)| {
        component(
            name.name,
            workload,
            pods.iter().filter(|pod| pod.metadata.label("app") == Some(name.app())),
        )
    });
    let mut components: Vec<_> = components.collect();

    let controller = recipient.call(cluster, "status", Value::Null);
    components.push(match &controller {
        Ok(status) => leader(status),
        Err(error) => Line { name: "leader".into(), healthy: false, detail: format!("{error:#}") },
    });
    let controller = controller.unwrap_or_else(|_| json!({}));
    components.extend(webhook(&controller["webhook"]));
    let place = match storage(cluster)?.as_deref() {
        Some("external") => "external, reached from",
        _ => "on",
    };
    let storage_error = storage_error(&controller["core"]["failing"]);
    let databases =
        [("nb", "northbound"), ("sb", "southbound"), ("northd", "ovn-northd")].map(|(role, name)| {
            let leader = pods.iter().find(|pod| {
                pod.metadata.label(&format!("ovn-{role}-leader")) == Some("true") && pod.is_ready()
            });
            let mut detail = leader
                .map_or("no ready leader".to_owned(), |pod| format!("{place} node {}", pod.node_name()));
            let error = storage_error.filter(|_| role == "nb");
            detail.extend(error.map(|error| format!("; it cannot write to its disk: {error}")));
            Line { name: name.to_owned(), healthy: leader.is_some() && error.is_none(), detail }
        });

    let snapshot = Snapshot::load(cluster)?;
    let failing_objects = with_failed_writes(snapshot.failing(), &controller["core"]);
    let nearly_full = snapshot.usage().into_iter().filter(|usage| usage.fraction() >= NEARLY_FULL).collect();
    let encryption = encryption(cluster, &snapshot.nodes)?;
    let zone = cluster.find(cluster.namespace(), crds::interconnection::CONFIG_MAP)?;
    let healthy = failing_objects.is_empty()
        && components.iter().chain(&databases).chain(&encryption).all(|line| line.healthy);
    let expiring_certificates = expiring_certificates(cluster, &controller)?;
    Ok(Summary {
        expiring_certificates,
        controller,
        healthy,
        components,
        databases: databases.into(),
        encryption,
        bgp: snapshot.nodes.iter().flat_map(routing::sessions).map(Line::new).collect(),
        interconnection: zone.iter().flat_map(routing::interconnection).map(Line::new).collect(),
        nearly_full,
        near_ovn_limits: snapshot.near_ovn_limits(),
        failing_objects,
    })
}

/// The error, among those of the controller's transactions, that comes from the database's disk.
fn storage_error(failing: &Value) -> Option<&str> {
    let mut errors = failing.as_object()?.values().filter_map(Value::as_str);
    errors.find(|error| error.contains(&ovsdb::TransactErrorKind::Io.to_string()))
}

/// Adds what the controller cannot write. An object that is listed already gets that cause, instead of a second line.
fn with_failed_writes(mut objects: Vec<Failing>, core: &Value) -> Vec<Failing> {
    let places: BTreeMap<_, _> =
        objects.iter().map(|it| format!("{} {}", it.kind, it.name)).zip(0..).collect();

    for (key, kind, reason) in
        [("failing", "OVN rows of", "TransactionFailed"), ("refused", "Update of", "Rejected")]
    {
        for (name, message) in core[key].as_object().into_iter().flatten() {
            let message = field(message, "");
            match places.get(name).filter(|_| key == "failing") {
                Some(place) => message.clone_into(&mut objects[*place].message),
                None => objects.push(Failing::new(kind, name.clone(), reason, message)),
            }
        }
    }
    objects
}

fn encryption(cluster: &Cluster, nodes: &[Node]) -> Result<Vec<Line>> {
    let Some(published) = cluster.find::<ConfigMap>(cluster.namespace(), crds::ipsec::CONFIG_MAP)? else {
        return Ok(Vec::new());
    };
    let line = |name: &str, state| Line::new((name.to_owned(), state));
    let nodes = nodes.iter().filter_map(|node| Some(line(node.metadata.name(), ipsec::of_node(node)?)));
    Ok([line("IPsec", ipsec::of_cluster(&published))].into_iter().chain(nodes).collect())
}

fn expiring_certificates(cluster: &Cluster, controller: &Value) -> Result<Vec<String>> {
    let own = items(&controller["certificate_warnings"])
        .map(|it| format!("{}; run `weir tls rotate`", field(it, "")));
    let events =
        cluster.list::<Event>(&["--namespace=default", "--field-selector=reason=CertificateExpiring"])?;
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for event in &events {
        nodes
            .entry(event.message())
            .or_default()
            .push(event.involved_object.name.as_deref().unwrap_or_default());
    }
    Ok(own
        .chain(nodes.iter().map(|(message, names)| format!("Node {}: {message}", some_of(names))))
        .collect())
}

/// How many pods a Deployment or DaemonSet should have.
struct Replicas {
    workload: String,
    wanted: usize,
    /// Only counted for a DaemonSet.
    outdated: usize,
}

fn replicas(workloads: &[Object]) -> Vec<Replicas> {
    let count = |number: i32| usize::try_from(number).unwrap_or_default();
    let deployments = of_kind(workloads).into_iter().map(|Deployment { metadata, spec, .. }| Replicas {
        workload: metadata.name().to_owned(),
        wanted: spec.and_then(|spec| spec.replicas).map_or(0, count),
        outdated: 0,
    });
    let daemon_sets = of_kind(workloads).into_iter().map(|DaemonSet { metadata, status, .. }| {
        let status = status.unwrap_or_default();
        Replicas {
            workload: metadata.name().to_owned(),
            wanted: count(status.desired_number_scheduled),
            outdated: count(
                status.current_number_scheduled - status.updated_number_scheduled.unwrap_or_default(),
            ),
        }
    });
    deployments.chain(daemon_sets).collect()
}

fn component<'a>(name: &str, replicas: Option<&Replicas>, pods: impl Iterator<Item = &'a Pod>) -> Line {
    let Some(&Replicas { wanted, outdated, .. }) = replicas else {
        return Line { name: name.to_owned(), healthy: false, detail: "missing".to_owned() };
    };
    let (ready, unready): (Vec<_>, Vec<_>) = pods.partition(|pod| pod.is_ready());
    let mut detail = format!("{}/{wanted} ready", ready.len());
    if !unready.is_empty() {
        let nodes = unready
            .iter()
            .map(|pod| pod.node_name())
            .map(|node| if node.is_empty() { "(unscheduled)" } else { node });
        detail += &format!("; not on {}", some_of(&nodes.collect::<Vec<_>>()));
    }
    if outdated > 0 {
        detail += &format!("; {outdated} outdated, see `weir upgrade`");
    }
    Line { name: name.to_owned(), healthy: wanted > 0 && ready.len() >= wanted, detail }
}

fn leader(status: &Value) -> Line {
    let mut problems: Vec<_> = items(&status["unready"]).filter_map(Value::as_str).collect();
    if problems.is_empty() && status["leadership"]["writing"] != true {
        problems.push("no controller is writing to the database");
    }
    let unreadable: Vec<_> = items(&status["core"]["unreadable"]).filter_map(Value::as_str).collect();
    let forbidden =
        format!("cannot list {}, whose rows stay as they are; check its ClusterRole", unreadable.join(", "));
    problems.extend((!unreadable.is_empty()).then_some(&*forbidden));
    let pod = field(status, "/identity").split('_').next().unwrap_or_default();
    let detail = if problems.is_empty() {
        format!("{pod}, version {}", field(status, "/version"))
    } else {
        problems.join("; ")
    };
    Line { name: "leader".to_owned(), healthy: problems.is_empty(), detail }
}

/// `None` if the webhook is off.
fn webhook(status: &Value) -> Option<Line> {
    let detail = status["detail"].as_str()?.to_owned();
    Some(Line { name: "webhook".to_owned(), healthy: status["reachable"] != false, detail })
}

fn some_of(names: &[&str]) -> String {
    first_few(names, 3)
}

fn text(summary: &Summary) -> String {
    let mut text =
        paint(if summary.healthy { "Weir is healthy" } else { "Weir is not healthy" }, Some(summary.healthy));
    let sections = [
        ("Components", &summary.components),
        ("Databases", &summary.databases),
        ("Encryption", &summary.encryption),
        ("BGP", &summary.bgp),
        ("Interconnection", &summary.interconnection),
    ];
    for (title, lines) in sections.into_iter().filter(|(_, lines)| !lines.is_empty()) {
        let _ = write!(text, "\n\n{title}");
        for Line { name, healthy, detail } in lines {
            let mark = paint(if *healthy { "ok    " } else { "FAILED" }, Some(*healthy));
            let _ = write!(text, "\n  {mark}  {name:20} {detail}");
        }
    }
    if !summary.expiring_certificates.is_empty() {
        let _ = write!(text, "\n\nCertificates\n  {}", summary.expiring_certificates.join("\n  "));
    }
    if !summary.nearly_full.is_empty() {
        text += "\n\nRunning out of addresses";
    }
    for Usage { kind, name, family, used, available } in &summary.nearly_full {
        let _ = write!(text, "\n  {kind} {name}: {available} {family} addresses free, {used} used");
    }
    if !summary.near_ovn_limits.is_empty() {
        text += "\n\nNear a limit of OVN";
    }
    for Failing { kind, name, message, .. } in &summary.near_ovn_limits {
        let _ = write!(text, "\n  {kind} {name}: {message}");
    }
    let _ =
        write!(text, "\n\nFailing objects{}", if summary.failing_objects.is_empty() { ": none" } else { "" });
    // One line for the pods of a Deployment that all fail alike.
    for group in summary
        .failing_objects
        .chunk_by(|a, b| a.kind == "Pod" && (&a.kind, &a.message) == (&b.kind, &b.message))
    {
        let names: Vec<_> = group.iter().map(|failing| failing.name.as_str()).collect();
        let _ = write!(text, "\n  {} {}: {}", group[0].kind, some_of(&names), group[0].message);
        text.extend(group[0].caused_by.iter().map(|cause| format!(" (see {cause} above)")));
    }
    text + &isolation(&summary.controller["core"]["isolation"]) + "\n"
}

/// The controller's warnings about tenants. They leave Weir healthy, since any tenant can cause one.
fn isolation(status: &Value) -> String {
    let mut objects = BTreeMap::<_, Vec<_>>::new();
    for warning in items(&status["warnings"]) {
        objects.entry(field(warning, "/message")).or_default().push(field(warning, "/object"));
    }
    if objects.is_empty() {
        return String::new();
    }
    let lines = objects.iter().map(|(message, names)| format!("\n  {}: {message}", some_of(names)));
    format!("\n\nTenant isolation{}", lines.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_named_once_for_each_object() {
        let full = "I/O error: /etc/ovn/ovnnb_db.db: write failed (No space left on device)";
        let core = json!({"failing": {"Pod a/web": full, "NetworkPolicy a/deny": full}});
        let pending = Failing::new("Pod", "a/web".into(), "FailedCreatePodSandBox", "timed out");

        let objects = with_failed_writes(vec![pending], &core);
        let lines: Vec<_> =
            objects.iter().map(|it| format!("{} {}: {}", it.kind, it.name, it.message)).collect();
        assert_eq!(
            lines,
            [format!("Pod a/web: {full}"), format!("OVN rows of NetworkPolicy a/deny: {full}")]
        );
        assert_eq!(storage_error(&core["failing"]), Some(full));
        assert_eq!(storage_error(&json!({"Subnet a": "constraint violation"})), None);
    }
}
