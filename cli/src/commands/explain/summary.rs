//! Collects the short form of `explain` from the object, the cluster and the controller, and prints it.

use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::{Context, Result};
use crds::diagnostics::{Explanation, Line};
use crds::keys;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::lines::{
    address, describe, interfaces, interfaces_of, load_balancer, retained, rows, service_link,
};
use super::{Lines, Subject, egress_ip, global_services, workloads};
use crate::cluster::{Cluster, EventExt, MetaExt, Object};
use crate::commands::recipient::Recipient;
use crate::health::{Snapshot, Usage};
use crate::util::json::{decode, items};
use crate::util::output::{paint, print};

/// What `explain` has found out about an object.
#[derive(Default)]
struct Findings {
    /// What keeps it from working, the most basic cause first.
    problems: Vec<String>,
    lines: Lines,
    /// The controller's part, or why there is none.
    explanation: Option<Result<Explanation>>,
}

pub(super) fn summarize(cluster: &Cluster, recipient: &Recipient, subject: &Subject) -> Result<ExitCode> {
    let object = cluster.find_any(&subject.resource, &subject.namespace, &subject.name)?;
    let object = object.with_context(|| {
        format!(
            "{} {} not found; --verbose shows what the controller still has",
            subject.kind,
            subject.path()
        )
    })?;
    let metadata = decode::<ObjectMeta>(&object.0["metadata"]);
    let is_administrator = cluster.is_administrator();

    let mut findings = Findings::default();
    if is_administrator {
        global_services::describe(cluster, &object, &metadata, &mut findings.lines)?;
    }
    if global_services::is_own_kind(&object) {
        findings.problems.extend(global_services::problem(&object));
        return show(&object, subject, findings, &[]);
    }

    // The events of a Namespace are in another one.
    let mut events = match (is_administrator, metadata.namespace()) {
        (true, "") => cluster.warnings(&metadata, "--all-namespaces")?,
        (false, "") => Vec::new(),
        (_, namespace) => cluster.warnings(&metadata, &format!("--namespace={namespace}"))?,
    };
    events.sort_by(|a, b| a.last_timestamp.cmp(&b.last_timestamp));

    read_object(cluster, subject, &object, &events, &mut findings)?;
    if is_administrator {
        read_cluster(cluster, &object, &metadata, &mut findings.lines)?;
        ask_as_administrator(cluster, recipient, subject, &mut findings)?;
    } else if !subject.is_workload() {
        let namespace = if subject.namespace.is_empty() { &subject.name } else { &subject.namespace };
        findings.explanation = Some(cluster.ask_as_tenant(namespace, "explanations", &subject.parameters()));
    }
    show(&object, subject, findings, &events)
}

/// Adds what the object and its namespace say.
fn read_object(
    cluster: &Cluster,
    subject: &Subject,
    object: &Object,
    events: &[Event],
    Findings { problems, lines, .. }: &mut Findings,
) -> Result<()> {
    let metadata = decode::<ObjectMeta>(&object.0["metadata"]);
    describe(object, lines);
    lines.extend(metadata.generated_for().map(|(kind, name)| ("Owner", format!("{kind} {name}"))));
    egress_ip::describe(object, lines);
    match object.downcast::<Pod>() {
        Some(pod) => interfaces_of(&pod, subject.nic.as_ref(), lines),
        None => lines.extend(address(&metadata, keys::DEFAULT_PROVIDER).map(|text| ("Address", text))),
    }

    let snapshot = Snapshot { objects: vec![object.clone()], ..Snapshot::default() };
    let usage = |it: &Usage| ("Addresses", format!("{}: {} used, {} free", it.family, it.used, it.available));
    lines.extend(snapshot.usage().iter().map(usage));
    // A pod without a network is not ready either, which says nothing more.
    let problem = workloads::problem(cluster, object, events, lines)?;
    problems.extend(problem.or_else(|| snapshot.failing().pop().map(|failing| failing.message)));
    Ok(())
}

/// Adds what cluster-scoped objects say about it.
fn read_cluster(cluster: &Cluster, object: &Object, metadata: &ObjectMeta, lines: &mut Lines) -> Result<()> {
    if let Some(vip) = metadata.annotation(keys::LOAD_BALANCER_VIP) {
        // A second family from another pool has a Vip of its own.
        for suffix in ["", "-ipv4", "-ipv6"] {
            load_balancer(cluster, &format!("{vip}{suffix}"), lines)?;
        }
    }
    if object.kind() == "VirtualMachine" {
        retained(cluster, metadata, lines)?;
    }
    service_link(cluster, object, metadata, lines)
}

/// Adds the answer of the controller or a daemon. The rest is still useful without it.
fn ask_as_administrator(
    cluster: &Cluster,
    recipient: &Recipient,
    subject: &Subject,
    findings: &mut Findings,
) -> Result<()> {
    let lines = &mut findings.lines;
    match recipient.call(cluster, "explain", subject.parameters()) {
        Ok(answer) if recipient.node.is_some() => interfaces(&answer, lines),
        Ok(answer) => {
            if subject.kind == "pod" {
                egress_ip::of_pod(cluster, &answer, lines)?;
            }
            lines.push(("OVN rows", rows(&answer)));
            findings
                .problems
                .extend(items(&answer["units"]).find_map(|unit| Some(unit["error"].as_str()?.to_owned())));
            findings.explanation = Some(Ok(decode(&answer["explanation"])));
        }
        Err(error) => findings.explanation = Some(Err(error)),
    }
    Ok(())
}

fn show(object: &Object, subject: &Subject, findings: Findings, events: &[Event]) -> Result<ExitCode> {
    let Findings { mut problems, lines, explanation } = findings;
    let mut lines: Vec<_> = lines.into_iter().map(|(label, text)| Line::new(label, text)).collect();
    let (explanation, failure) = match explanation.transpose() {
        Ok(explanation) => (explanation, None),
        Err(error) => (None, Some(format!("unknown: the controller did not answer: {error:#}"))),
    };
    let is_current_known = explanation.is_some();
    let Explanation { warnings, lines: more } = explanation.unwrap_or_default();
    lines.extend(more);

    // These kinds have no conditions to report a problem in. The controller knows the more basic causes.
    let fails_by_warning = matches!(object.kind(), "Namespace" | "NetworkPolicy" | "Service");
    let at = if fails_by_warning { 0 } else { problems.len() };
    let has_problem = !problems.is_empty() || (fails_by_warning && !warnings.is_empty());
    problems.splice(at..at, warnings);
    let problem = has_problem.then(|| problems.remove(0));

    let shown: Vec<_> = problem.iter().chain(&problems).collect();
    let others = events.iter().rev().filter(|event| !shown.iter().any(|text| text.contains(event.message())));
    let others: Vec<_> = others
        .take(3)
        .map(|event| {
            let time = event.last_timestamp.as_ref().map(|time| time.0.to_string()).unwrap_or_default();
            let has_ended = is_current_known && event.is_from("kube-ovn-controller");
            Line::new(if has_ended { "Earlier" } else { "Warning" }, format!("{time} {}", event.message()))
        })
        .collect();
    problems.retain(|text| problem.as_ref().is_none_or(|shown| !shown.contains(text)));
    lines.extend(problems.into_iter().map(|text| Line::new("Warning", text)).chain(others));

    let state = match (problem, failure) {
        (Some(problem), failure) => {
            lines.extend(failure.map(|text| Line::new("Controller", text)));
            paint(&problem, Some(false))
        }
        (None, Some(failure)) => paint(&failure, None),
        (None, None) => paint("ok", Some(true)),
    };
    let mut text = format!("{} {}: {state}\n", object.kind(), subject.path());
    for Line { label, text: value } in lines.iter().filter(|line| !line.text.is_empty()) {
        let _ = writeln!(text, "  {label:10} {value}");
    }
    print(&text)?;
    Ok(ExitCode::SUCCESS)
}
