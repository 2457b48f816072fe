//! Plain `cargo test` leaves out the test programs that have `test = false`. Cargo does not mention them, so this does.

use std::io::Write;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

#[test]
fn every_test_program_that_is_left_out_says_what_it_needs() -> Result<()> {
    let output =
        Command::new(env!("CARGO")).args(["metadata", "--no-deps", "--format-version=1"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout)?;

    let mut report = String::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let name = text(&package["name"]);
        let needs = &package["metadata"]["test-needs"];
        let targets = package["targets"].as_array().into_iter().flatten();
        for target in targets.filter(|target| target["kind"][0] == "test") {
            let program = text(&target["name"]);
            ensure!(
                needs[program].is_string() == (target["test"] == false),
                "{name}: the test {program} must have both `test = false` and a line in package.metadata.test-needs"
            );
        }
        for (program, need) in needs.as_object().into_iter().flatten() {
            report += &format!("  {:<28}needs {}\n", format!("{name}: {program}"), text(need));
        }
    }

    // The test harness captures `eprintln!`, but not this.
    let heading =
        "`cargo test` leaves out the ignored tests and these; CONTRIBUTING.md says how to run them:";
    Ok(writeln!(std::io::stderr(), "\n{heading}\n{report}")?)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
