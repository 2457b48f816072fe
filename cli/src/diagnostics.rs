//! Queries to the diagnostics socket of the controller or a daemon.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use jsonrpsee::core::client::{Client, ClientT, Subscription, SubscriptionClientT};
use jsonrpsee::core::params::ObjectParams;
use jsonrpsee::rpc_params;
use serde_json::Value;

use crate::arguments::{Controller, Explain, Recipient, Status, Watch};
use crate::explain::Subject;
use crate::kubectl::Cluster;
use crate::rpc;
use crate::target::{self, Target};
use crate::text;

/// This program's path in the image.
const WEIR: &str = "/kube-ovn/weir";

/// `weir status` of one process, in full.
pub(crate) fn status(cluster: &Cluster, options: &Status) -> Result<ExitCode> {
    ask(cluster, &options.recipient, &["status"], async |client| {
        show(&client.request("status", rpc_params![]).await?, options.recipient.format.is_json())?;
        Ok(ExitCode::SUCCESS)
    })
}

/// `weir explain` in full.
pub(crate) fn explain(cluster: &Cluster, options: &Explain) -> Result<ExitCode> {
    let subject = Subject::new(cluster, options);
    ask(cluster, &options.recipient, &["explain", &subject.kind, &subject.path()], async |client| {
        show(&request(client, "explain", subject.parameters()).await?, options.recipient.format.is_json())?;
        Ok(ExitCode::SUCCESS)
    })
}

/// `weir plan`.
pub(crate) fn plan(cluster: &Cluster, options: &Controller) -> Result<ExitCode> {
    ask(cluster, &options.recipient(), &["plan"], async |client| {
        let answer: Value = client.request("plan", rpc_params![]).await?;
        options.format.print(&answer, || planned(&answer))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// `weir rpc`: the far end of [`call`].
pub(crate) fn relay(cluster: &Cluster, method: &str, options: &Controller) -> Result<ExitCode> {
    let parameters = serde_json::from_reader(std::io::stdin().lock())?;
    show(&call(cluster, &options.recipient(), method, parameters)?, true)?;
    Ok(ExitCode::SUCCESS)
}

/// Calls a method and returns its answer.
pub(crate) fn call(
    cluster: &Cluster,
    recipient: &Recipient,
    method: &str,
    parameters: Value,
) -> Result<Value> {
    match target::find(cluster, recipient)? {
        Target::Local(socket) => connected(&socket, async |client| request(client, method, parameters).await),
        Target::Pod(container, socket) => {
            // Pods of earlier releases have `status` but not `rpc`.
            let (command, input) = match method {
                "status" => (vec![WEIR, method], String::new()),
                _ => (vec![WEIR, "rpc", method], parameters.to_string()),
            };
            let program = [&command[..], &["--json", "--socket", socket]].concat();
            Ok(serde_json::from_slice(&cluster.run_in(&container, &program, input.as_bytes())?)?)
        }
    }
}

async fn request(client: &Client, method: &str, parameters: Value) -> Result<Value> {
    let mut named = ObjectParams::new();
    for (name, value) in parameters.as_object().into_iter().flatten() {
        named.insert(name, value)?;
    }
    client.request(method, named).await.map_err(|error| match error {
        jsonrpsee::core::ClientError::Call(error) => anyhow::anyhow!("{}", error.message()),
        other => other.into(),
    })
}

/// Formats the plan, one change per line.
fn planned(answer: &Value) -> String {
    let lines: Vec<&str> = answer.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    match lines.as_slice() {
        [] => "nothing to change: the northbound database is up to date\n".to_owned(),
        lines => lines.iter().map(|line| format!("{line}\n")).collect(),
    }
}

/// `weir verify`.
pub(crate) fn verify(cluster: &Cluster, options: &Controller) -> Result<ExitCode> {
    ask(cluster, &options.recipient(), &["verify"], async |client| {
        let answer: Value = client.request("verify", rpc_params![]).await?;
        options.format.print(&answer, || verified(&answer))?;
        let fine = answer["verified"] == true && answer["differences"] == 0;
        Ok(if fine { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    })
}

/// Formats the result of a verification.
fn verified(answer: &Value) -> String {
    if answer["verified"] != true {
        return "nothing to verify yet: the controller has not loaded everything, see `weir status`\n"
            .to_owned();
    }
    let (units, seconds) = (&answer["units"], answer["seconds"].as_f64().unwrap_or_default());
    if answer["differences"] == 0 {
        return format!("{units} units recomputed in {seconds:.2} s, no difference\n");
    }
    let mut text = format!(
        "{} differences in {units} units: this is a bug in Weir. Please report the lines below; restarting the \
         controller clears it.\n",
        answer["differences"]
    );
    let first = answer["first"].as_array().into_iter().flatten().filter_map(Value::as_str);
    first.for_each(|line| {
        let _ = writeln!(text, "{line}");
    });
    text
}

/// `weir watch`.
pub(crate) fn watch(cluster: &Cluster, options: &Watch) -> Result<ExitCode> {
    ask(cluster, &options.recipient, &["watch"], async |client| {
        let mut changes: Subscription<Value> =
            client.subscribe("subscribe_changes", rpc_params![], "unsubscribe_changes").await?;
        while let Some(change) = changes.next().await {
            let change = change?;
            let text = if options.recipient.format.is_json() { change.to_string() } else { line(&change) };
            crate::print(&format!("{text}\n"))?;
        }
        anyhow::bail!("the connection was closed")
    })
}

/// Queries a local socket, or reruns the command in the target's pod.
fn ask(
    cluster: &Cluster,
    recipient: &Recipient,
    command: &[&str],
    question: impl AsyncFnOnce(&Client) -> Result<ExitCode>,
) -> Result<ExitCode> {
    match target::find(cluster, recipient)? {
        Target::Local(socket) => connected(&socket, question),
        Target::Pod(container, socket) => {
            let mut program: Vec<OsString> = vec![WEIR.into()];
            program.extend(command.iter().map(OsString::from));
            program.extend(["--socket", socket].map(OsString::from));
            program.extend(recipient.format.is_json().then(|| OsString::from("--json")));
            cluster.exec(&container, &program)
        }
    }
}

fn connected<T>(socket: &Path, work: impl AsyncFnOnce(&Client) -> Result<T>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = rpc::connect(socket).await.with_context(|| {
            format!("cannot connect to {}; is the process running on this machine?", socket.display())
        })?;
        work(&client).await
    })
}

fn show(answer: &Value, json: bool) -> Result<()> {
    let text = if json { format!("{answer:#}\n") } else { text::render(answer) };
    Ok(crate::print(&text)?)
}

/// A change on one line: time of day (UTC), what changed, and the rest as `key=value`.
fn line(change: &Value) -> String {
    let Some(fields) = change.as_object() else { return change.to_string() };
    let mut line = String::new();
    if let Some(ms) = fields.get("unix_ms").and_then(Value::as_u64) {
        let (s, ms) = (ms / 1000, ms % 1000);
        let _ = write!(line, "{:02}:{:02}:{:02}.{ms:03} ", s / 3600 % 24, s / 60 % 60, s % 60);
    }
    line.push_str(fields.get("change").and_then(Value::as_str).unwrap_or("change"));
    for (key, value) in fields {
        if matches!(key.as_str(), "unix_ms" | "change" | "seq") || value.is_null() {
            continue;
        }
        let _ = match value {
            Value::String(text) => write!(line, " {key}={text}"),
            Value::Array(items) => write!(line, " {key}={}", summary(items)),
            other => write!(line, " {key}={}", shortened(other.to_string())),
        };
    }
    line
}

/// Summarizes operations and rows by verb and table; `--json` has the details.
fn summary(items: &[Value]) -> String {
    let named = items.iter().map(|item| {
        let what = item.get("op").or_else(|| item.get("what"))?.as_str()?;
        Some(format!("{what} {}", item.get("table")?.as_str()?))
    });
    match named.collect::<Option<Vec<_>>>() {
        Some(named) => format!("[{}]", named.join(", ")),
        None => shortened(Value::Array(items.to_vec()).to_string()),
    }
}

/// Truncates text to fit on a line.
fn shortened(mut text: String) -> String {
    const LONGEST: usize = 200;
    if let Some((at, _)) = text.char_indices().nth(LONGEST) {
        text.truncate(at);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn plans_and_verifications_are_formatted() {
        assert!(planned(&json!([])).starts_with("nothing to change"));
        assert_eq!(
            planned(&json!(["add Logical_Switch a", "delete Policy b"])),
            "add Logical_Switch a\ndelete Policy b\n"
        );
        let answer = json!({ "verified": true, "units": 7, "seconds": 0.5, "differences": 0, "first": [] });
        assert_eq!(verified(&answer), "7 units recomputed in 0.50 s, no difference\n");
        let answer =
            json!({ "verified": true, "units": 7, "seconds": 0.5, "differences": 1, "first": ["row x"] });
        assert!(
            verified(&answer).starts_with("1 differences in 7 units")
                && verified(&answer).ends_with("\nrow x\n")
        );
        assert!(verified(&json!({ "verified": false })).contains("weir status"));
    }

    #[test]
    fn changes_are_lines() {
        let change = json!({
            "seq": 3, "unix_ms": 1_796_008_270_007_u64, "change": "patched",
            "object": "Pod web/a-0", "operations": 2, "none": null,
        });
        assert_eq!(line(&change), "03:11:10.007 patched object=Pod web/a-0 operations=2");
        assert_eq!(line(&json!({ "change": "lagged", "missed": 4 })), "lagged missed=4");
        assert_eq!(line(&json!(5)), "5");
        let operations = json!([{ "op": "wait", "table": "NB_Global" }, { "op": "insert", "table": "ACL" }]);
        assert_eq!(
            line(&json!({ "change": "t", "operations": operations })),
            "t operations=[wait NB_Global, insert ACL]"
        );
        assert_eq!(line(&json!({ "change": "t", "a": [1, 2] })), "t a=[1,2]");
        let long = line(&json!({ "change": "t", "content": { "x": "é".repeat(500) } }));
        assert!(long.ends_with('…') && long.chars().count() < 220, "{long}");
    }
}
