//! `weir verify`: compares the incremental state of the controller or of ovn-northd with a full recompute.

use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use jsonrpsee::core::client::ClientT;
use jsonrpsee::rpc_params;
use serde_json::Value;

use super::recipient::Controller;
use crate::cluster::Cluster;
use crate::cluster::database::SOUTHBOUND;
use crate::util::json::items;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Check ovn-northd instead, on copies of OVN's databases; nothing pauses
    #[arg(long, conflicts_with = "socket")]
    northd: bool,
    #[command(flatten)]
    controller: Controller,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    if !options.northd {
        return verify_controller(cluster, &options.controller);
    }

    let output = cluster.run_in(&SOUTHBOUND.leader(cluster)?, &["weir-central", "verify"], b"")?;
    let answer: Value = serde_json::from_slice(&output)?;
    options.controller.format.print(&answer, || northd_verified(&answer))?;
    Ok(if answer["differences"] == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn northd_verified(answer: &Value) -> String {
    let rows = &answer["rows"];
    let seconds = answer["seconds"].as_f64().unwrap_or_default();
    if answer["differences"] == 0 {
        return format!("{rows} southbound rows recomputed in {seconds:.2} s, no difference\n");
    }

    let first = Vec::from_iter(items(&answer["first"]).filter_map(Value::as_str));
    format!(
        "{} differences in {rows} southbound rows: ovn-northd is stuck or has a bug. Please report the lines below; \
         restarting ovn-central clears it.\n{}\n",
        answer["differences"],
        first.join("\n")
    )
}

fn verify_controller(cluster: &Cluster, options: &Controller) -> Result<ExitCode> {
    options.recipient().run(cluster, &["verify"], async |client| {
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
    let first = items(&answer["first"]).filter_map(Value::as_str);
    first.for_each(|line| {
        let _ = writeln!(text, "{line}");
    });
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn verifications_are_formatted() {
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
}
