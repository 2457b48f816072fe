//! `weir plan -f`: what a manifest would change, or why it would be rejected.

use std::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Namespace;
use serde_json::{Value, json};

use crate::cluster::{Cluster, MetaExt};
use crate::commands::recipient::Recipient;
use crate::util::json::{field, items};
use crate::util::output::paint;
use crate::yaml;

/// A client-side apply copies the object into its annotations, which hold 256 KiB.
const MAX_CLIENT_SIDE: usize = 250 << 10;

pub(super) fn run(cluster: &Cluster, recipient: &Recipient, file: &Path) -> Result<ExitCode> {
    let manifest = yaml::read_objects(file).with_context(|| format!("failed to read {}", file.display()))?;
    let DryRun { objects, refusals } = dry_run(cluster, &manifest)?;
    let mut answer = recipient.call(cluster, "preview", json!({"objects": objects}))?;
    answer["problems"] = refusals.iter().chain(items(&answer["problems"])).cloned().collect();

    recipient.format.print(&answer, || text(&answer))?;
    let rejected = items(&answer["problems"]).any(|problem| problem["rejected"] == true);
    Ok(if rejected { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// What the API server makes of a manifest.
#[derive(Default)]
struct DryRun {
    /// As it would store them: validated, defaulted, and merged with existing ones.
    objects: Vec<Value>,
    /// The others, which Weir's webhook refuses, in the form of the controller's problems.
    refusals: Vec<Value>,
}

fn dry_run(cluster: &Cluster, objects: &[Value]) -> Result<DryRun> {
    let namespaces = cluster.list_all::<Namespace>()?;
    let declared =
        objects.iter().filter(|object| object["kind"] == "Namespace").map(|it| field(it, "/metadata/name"));
    let new: Vec<_> =
        declared.filter(|name| !namespaces.iter().any(|it| it.metadata.name() == *name)).collect();
    let default = cluster.qualify("").0;
    let apply = |object: &Value| {
        let wanted = object["metadata"]["namespace"].as_str().unwrap_or(&default);
        // A dry run needs the namespace to exist.
        let used = if new.contains(&wanted) { "default" } else { wanted };
        let mut sent = object.clone();
        sent["metadata"]["namespace"] = used.into();
        // The second name tells the webhook not to judge an object that is in another namespace.
        let manager =
            if used == wanted { "--field-manager=weir-plan" } else { "--field-manager=weir-plan-elsewhere" };
        let sent = sent.to_string();
        let mut line =
            vec!["apply", manager, "--dry-run=server", "--output=json", "--filename=-", "--namespace", used];
        if sent.len() > MAX_CLIENT_SIDE {
            line.extend(["--server-side", "--force-conflicts"]);
        }
        let mut stored: Value = serde_json::from_slice(&cluster.pipe(&line, sent.as_bytes())?)?;
        if stored["metadata"]["namespace"].is_string() {
            stored["metadata"]["namespace"] = wanted.into();
        }
        anyhow::Ok(stored)
    };
    let rejected =
        |it: &Value| format!("the API server rejects {} {}", field(it, "/kind"), field(it, "/metadata/name"));
    anyhow::ensure!(objects.iter().all(|it| it["metadata"].is_object()), "every document needs metadata");

    let mut result = DryRun::default();
    for object in objects {
        match apply(object) {
            Ok(stored) => result.objects.push(stored),
            Err(error) => match refusal(object, &format!("{error:#}")) {
                Some(problem) => result.refusals.push(problem),
                None => return Err(error.context(rejected(object))),
            },
        }
    }
    Ok(result)
}

/// The problem that kubectl's error stands for, if it comes from Weir's webhook.
fn refusal(object: &Value, error: &str) -> Option<Value> {
    let (_, message) = error.split_once(r#".weir.kubeovn.io" denied the request: "#)?;
    let name = format!("{}/{}", field(object, "/metadata/namespace"), field(object, "/metadata/name"));
    let object = format!("{} {}", field(object, "/kind"), name.trim_start_matches('/'));
    Some(json!({"object": object, "message": message.trim(), "rejected": true}))
}

fn text(answer: &Value) -> String {
    let mut text = String::new();
    for problem in items(&answer["problems"]) {
        let (word, good) =
            if problem["rejected"] == true { ("rejected", Some(false)) } else { ("warning", None) };
        let _ = writeln!(
            text,
            "{}: {}: {}",
            paint(word, good),
            field(problem, "/object"),
            field(problem, "/message")
        );
    }
    let changes: Vec<_> = items(&answer["changes"]).filter_map(Value::as_str).collect();
    text += &if changes.is_empty() { "nothing would change in OVN".to_owned() } else { changes.join("\n") };
    for object in items(&answer["ignored"]).filter_map(Value::as_str) {
        let _ = write!(text, "\nnot previewed: {object}");
    }
    text + "\n"
}
