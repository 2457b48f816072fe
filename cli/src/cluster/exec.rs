//! Runs programs in pods, through `kubectl exec`.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Pod;

use super::{Cluster, MetaExt};

/// A container to run something in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Container {
    /// Pod.
    pub(crate) pod: String,
    /// Container of the pod.
    pub(crate) container: &'static str,
}

impl Container {
    pub(crate) fn of(pod: &Pod, container: &'static str) -> Self {
        Self { pod: pod.metadata.name().to_owned(), container }
    }
}

impl Cluster {
    /// Runs a program in a container and returns its standard output.
    pub(crate) fn run_in(&self, container: &Container, program: &[&str], input: &[u8]) -> Result<Vec<u8>> {
        let mut arguments = vec!["exec", &container.pod, "--container", container.container];
        if !input.is_empty() {
            arguments.push("--stdin");
        }
        arguments.push("--");
        arguments.extend(program);
        self.pipe(&arguments, input)
    }

    /// Replaces this process with `kubectl exec`, so that signals, terminal and exit code are those of the
    /// program in the pod. Returns only on failure.
    pub(crate) fn exec(&self, container: &Container, program: &[OsString]) -> Result<ExitCode> {
        let mut command = self.command();
        command.arg("exec").args(flags());
        command.arg(&container.pod).args(["--container", container.container, "--"]).args(program);
        let error = command.exec();
        Err(error).with_context(|| self.failed_to_run())
    }
}

/// Allocates a terminal in the pod only for interactive use.
fn flags() -> &'static [&'static str] {
    match (std::io::stdin().is_terminal(), std::io::stdout().is_terminal()) {
        (true, true) => &["--stdin", "--tty"],
        // No input is expected, so leave the terminal's input to the shell.
        (true, false) => &[],
        (false, _) => &["--stdin"],
    }
}

/// A command line for [`Cluster::exec`].
pub(crate) fn program(name: &str, arguments: &[OsString]) -> Vec<OsString> {
    std::iter::once(OsString::from(name)).chain(arguments.iter().cloned()).collect()
}
