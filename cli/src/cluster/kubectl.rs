//! Runs kubectl.

use std::io::{Seek, Write};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::Cluster;

impl Cluster {
    /// A kubectl command for Weir's namespace.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.kubectl);
        command.args(["--namespace", &self.namespace]);
        command
    }

    /// The context of an error from starting kubectl.
    pub(super) fn failed_to_run(&self) -> String {
        format!("failed to run {}; set its path with --kubectl", self.kubectl)
    }

    /// Runs kubectl and returns its standard output. Standard error is inherited.
    pub(crate) fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self
            .command()
            .args(arguments)
            .stderr(std::process::Stdio::inherit())
            .output()
            .with_context(|| self.failed_to_run())?;
        if !output.status.success() {
            bail!("{} {} failed: {}", self.kubectl, arguments.join(" "), output.status);
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Runs kubectl with `input` on its standard input. A failure's message includes its standard error.
    pub(crate) fn pipe(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>> {
        // A file, because a pipe would block once kubectl waits for its output to be read.
        let mut stdin = tempfile::tempfile()?;
        stdin.write_all(input)?;
        stdin.rewind()?;
        let output = self.command().args(arguments).stdin(stdin).output();
        let output = output.with_context(|| self.failed_to_run())?;
        if !output.status.success() {
            let verb = arguments.first().unwrap_or(&"");
            bail!("kubectl {verb} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(output.stdout)
    }
}
