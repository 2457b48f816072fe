//! Runs Helm on the chart that is compiled in.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use include_dir::{Dir, include_dir};
use serde_json::Value;

use crate::cluster::Cluster;

static CHART: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/../deploy/chart");

pub(crate) struct Helm<'a> {
    program: &'a str,
}

impl<'a> Helm<'a> {
    pub(crate) fn find(program: &'a str) -> Result<Self> {
        let ran = Command::new(program).arg("version").output();
        ran.with_context(|| format!("failed to run {program}; install Helm, or set its path with --helm"))?;
        Ok(Self { program })
    }

    pub(crate) fn install(&self, cluster: &Cluster, release: &str, values: &Value) -> Result<()> {
        self.run_on_chart(cluster, &["install", release], values)
    }

    /// Changes some values of a release.
    pub(crate) fn change(&self, cluster: &Cluster, release: &str, values: &Value) -> Result<()> {
        self.run_on_chart(cluster, &["upgrade", "--reuse-values", release], values)
    }

    /// Succeeds also if the release does not exist.
    pub(crate) fn uninstall(&self, cluster: &Cluster, release: &str) -> Result<()> {
        run(cluster, Command::new(self.program).args(["uninstall", "--ignore-not-found", release])).map(drop)
    }

    /// Whether the release exists and its last operation has succeeded.
    pub(crate) fn is_deployed(&self, cluster: &Cluster, release: &str) -> Result<bool> {
        let names = run(cluster, Command::new(self.program).args(["list", "--deployed", "--short"]))?;
        Ok(names.lines().any(|name| name == release))
    }

    fn run_on_chart(&self, cluster: &Cluster, arguments: &[&str], values: &Value) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let chart = folder.path().join("weir");
        std::fs::create_dir(&chart)?;
        CHART.extract(&chart)?;

        let values_file = folder.path().join("values.json");
        std::fs::write(&values_file, values.to_string())?;

        run(cluster, Command::new(self.program).args(arguments).arg(chart).arg("--values").arg(values_file))
            .map(drop)
    }
}

/// Runs Helm in Weir's namespace, and returns its standard output.
fn run(cluster: &Cluster, helm: &mut Command) -> Result<String> {
    // Only the user can read this file. Helm would not find the configuration that k3s's kubectl uses.
    let kubeconfig = tempfile::NamedTempFile::new()?;
    std::fs::write(&kubeconfig, cluster.pipe(&["config", "view", "--minify", "--flatten"], b"")?)?;

    helm.args(["--namespace", cluster.namespace()]).arg("--kubeconfig").arg(kubeconfig.path());
    let output = helm.env_remove("HELM_KUBECONTEXT").output()?;

    ensure!(output.status.success(), "Helm failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Cargo does not notice a new file in the chart.
    #[test]
    fn the_whole_chart_is_compiled_in() {
        let folder = tempfile::tempdir().unwrap();
        CHART.extract(folder.path()).unwrap();

        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/chart");
        let diff = Command::new("diff").arg("-r").arg(source).arg(folder.path()).output().unwrap();
        assert!(diff.status.success(), "{}", String::from_utf8_lossy(&diff.stdout));
    }
}
