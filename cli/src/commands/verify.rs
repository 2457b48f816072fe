//! `weir verify`: compares the controller's incremental state with a full recompute.

use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::Result;
use jsonrpsee::core::client::ClientT;
use jsonrpsee::rpc_params;
use serde_json::Value;

use super::recipient::Controller;
use crate::cluster::Cluster;
use crate::util::json::items;

pub(crate) fn run(cluster: &Cluster, options: &Controller) -> Result<ExitCode> {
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
