//! `weir status`: the cluster's health on one screen.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::Serialize;
use serde_json::{Value, json};

use crate::arguments::Status;
use crate::diagnostics;
use crate::health::{Failing, Snapshot, Usage, is_ready};
use crate::kubectl::{Cluster, field, items};
use crate::output::{first_few, paint};

/// Workloads that every installation has, with their pods' `app` label.
const COMPONENTS: [(&str, &str); 4] = [
    ("ovn-central", "ovn-central"),
    ("ovs-ovn", "ovs"),
    ("kube-ovn-controller", "kube-ovn-controller"),
    ("kube-ovn-cni", "kube-ovn-cni"),
];
/// Subnets and pools are listed from this share of addresses in use.
const NEARLY_FULL: f64 = 0.9;

#[derive(Serialize)]
struct Line {
    name: String,
    healthy: bool,
    detail: String,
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
    nearly_full: Vec<Usage>,
    expiring_certificates: Vec<String>,
    failing_objects: Vec<Failing>,
}

pub(crate) fn run(cluster: &Cluster, options: &Status) -> Result<ExitCode> {
    let deadline = Instant::now() + Duration::from_secs(options.timeout);
    let summary = loop {
        match summarize(cluster, options) {
            Ok(summary) if summary.healthy => break summary,
            last if !options.wait || Instant::now() > deadline => break last?,
            _ => std::thread::sleep(Duration::from_secs(2)),
        }
    };
    options.recipient.format.print(&summary, || text(&summary))?;
    let answered = summary.controller["core"].is_object();
    Ok(if summary.healthy || (answered && !options.wait) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn summarize(cluster: &Cluster, options: &Status) -> Result<Summary> {
    let objects = cluster.list(&["deployments,daemonsets"])?;
    let pods = cluster.pods("app in (ovn-central,ovs,kube-ovn-controller,kube-ovn-cni)")?;
    let workloads = COMPONENTS.map(|(name, _)| objects.iter().find(|it| it["metadata"]["name"] == name));
    ensure!(
        workloads.iter().any(Option::is_some),
        "Weir is not installed in namespace {}",
        cluster.namespace()
    );
    let components = COMPONENTS.iter().zip(workloads).map(|((name, app), workload)| {
        component(name, workload, pods.iter().filter(|pod| pod["metadata"]["labels"]["app"] == *app))
    });
    let mut components: Vec<_> = components.collect();

    let controller = diagnostics::call(cluster, &options.recipient, "status", Value::Null);
    components.push(match &controller {
        Ok(status) => leader(status),
        Err(error) => Line { name: "leader".into(), healthy: false, detail: format!("{error:#}") },
    });
    let controller = controller.unwrap_or_else(|_| json!({}));
    let databases =
        [("nb", "northbound"), ("sb", "southbound"), ("northd", "ovn-northd")].map(|(role, name)| {
            let leader = pods.iter().find(|pod| {
                pod["metadata"]["labels"][format!("ovn-{role}-leader")] == "true" && is_ready(pod)
            });
            let detail = leader.map_or("no ready leader".to_owned(), |pod| {
                format!("on node {}", field(pod, "/spec/nodeName"))
            });
            Line { name: name.to_owned(), healthy: leader.is_some(), detail }
        });

    let snapshot = Snapshot::load(cluster)?;
    let mut failing_objects = snapshot.failing();
    for (key, kind, reason) in
        [("failing", "OVN rows of", "TransactionFailed"), ("refused", "Update of", "Rejected")]
    {
        failing_objects.extend(controller["core"][key].as_object().into_iter().flatten().map(
            |(name, message)| Failing {
                kind: kind.to_owned(),
                name: name.clone(),
                reason: reason.to_owned(),
                message: field(message, "").to_owned(),
                caused_by: None,
            },
        ));
    }
    let nearly_full = snapshot.usage().into_iter().filter(|usage| usage.fraction() >= NEARLY_FULL).collect();
    let healthy = failing_objects.is_empty() && components.iter().chain(&databases).all(|line| line.healthy);
    let expiring_certificates = expiring_certificates(cluster, &controller)?;
    Ok(Summary {
        expiring_certificates,
        controller,
        healthy,
        components,
        databases: databases.into(),
        nearly_full,
        failing_objects,
    })
}

fn expiring_certificates(cluster: &Cluster, controller: &Value) -> Result<Vec<String>> {
    let own = items(&controller["certificate_warnings"])
        .map(|it| format!("{}; run `weir tls rotate`", field(it, "")));
    let events =
        cluster.list(&["events", "--namespace=default", "--field-selector=reason=CertificateExpiring"])?;
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for event in &events {
        nodes.entry(field(event, "/message")).or_default().push(field(event, "/involvedObject/name"));
    }
    Ok(own
        .chain(nodes.iter().map(|(message, names)| format!("Node {}: {message}", some_of(names))))
        .collect())
}

fn component<'a>(name: &str, workload: Option<&Value>, pods: impl Iterator<Item = &'a Value>) -> Line {
    let Some(workload) = workload else {
        return Line { name: name.to_owned(), healthy: false, detail: "missing".to_owned() };
    };
    let wanted =
        workload["spec"]["replicas"].as_u64().or(workload["status"]["desiredNumberScheduled"].as_u64());
    let wanted = usize::try_from(wanted.unwrap_or_default()).unwrap_or(usize::MAX);
    let (ready, unready): (Vec<_>, Vec<_>) = pods.partition(|pod| is_ready(pod));
    let mut detail = format!("{}/{wanted} ready", ready.len());
    if !unready.is_empty() {
        let nodes = unready.iter().map(|pod| pod["spec"]["nodeName"].as_str().unwrap_or("(unscheduled)"));
        detail += &format!("; not on {}", some_of(&nodes.collect::<Vec<_>>()));
    }
    let count = |key: &str| workload["status"][key].as_u64().unwrap_or_default();
    if let outdated @ 1.. = count("currentNumberScheduled").saturating_sub(count("updatedNumberScheduled")) {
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

fn some_of(names: &[&str]) -> String {
    first_few(names, 3)
}

fn text(summary: &Summary) -> String {
    let mut text =
        paint(if summary.healthy { "Weir is healthy" } else { "Weir is not healthy" }, Some(summary.healthy));
    for (title, lines) in [("Components", &summary.components), ("Databases", &summary.databases)] {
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
    let mode = field(status, "/vpc_namespaces");
    if objects.is_empty() && mode != "warn" {
        return String::new();
    }
    let none = if objects.is_empty() { ": nothing would be refused" } else { "" };
    let lines = objects.iter().map(|(message, names)| format!("\n  {}: {message}", some_of(names)));
    format!("\n\nTenant isolation (--vpc-namespaces={mode}){none}{}", lines.collect::<String>())
}
