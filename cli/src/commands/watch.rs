//! `weir watch`: prints the changes that the controller or a daemon makes.

use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::Result;
use jsonrpsee::core::client::{Subscription, SubscriptionClientT};
use jsonrpsee::rpc_params;
use serde_json::Value;

use super::recipient::Recipient;
use crate::cluster::Cluster;
use crate::util::output::print;

/// Options of `watch`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    recipient: Recipient,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    options.recipient.run(cluster, &["watch"], async |client| {
        let mut changes: Subscription<Value> =
            client.subscribe("subscribe_changes", rpc_params![], "unsubscribe_changes").await?;
        while let Some(change) = changes.next().await {
            let change = change?;
            let text = if options.recipient.format.is_json() { change.to_string() } else { line(&change) };
            print(&format!("{text}\n"))?;
        }
        anyhow::bail!("the connection was closed")
    })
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
