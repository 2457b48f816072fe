//! `weir plan`: the pending changes to the northbound database, or those of a manifest.

mod preview;

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use jsonrpsee::core::client::ClientT;
use jsonrpsee::rpc_params;
use serde_json::Value;

use super::recipient::Controller;
use crate::cluster::Cluster;
use crate::util::json::items;

pub(crate) fn run(cluster: &Cluster, controller: &Controller, file: Option<&Path>) -> Result<ExitCode> {
    let recipient = controller.recipient();
    if let Some(file) = file {
        return preview::run(cluster, &recipient, file);
    }
    recipient.run(cluster, &["plan"], async |client| {
        let answer: Value = client.request("plan", rpc_params![]).await?;
        recipient.format.print(&answer, || planned(&answer))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Formats the plan, one change per line.
fn planned(answer: &Value) -> String {
    let lines: Vec<&str> = items(answer).filter_map(Value::as_str).collect();
    match lines.as_slice() {
        [] => "nothing to change: the northbound database is up to date\n".to_owned(),
        lines => lines.iter().map(|line| format!("{line}\n")).collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn plans_are_formatted() {
        assert!(planned(&json!([])).starts_with("nothing to change"));
        assert_eq!(
            planned(&json!(["add Logical_Switch a", "delete Policy b"])),
            "add Logical_Switch a\ndelete Policy b\n"
        );
    }
}
