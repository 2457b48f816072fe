//! Runs Helm on the chart that is compiled in.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use include_dir::{Dir, include_dir};
use serde_json::Value;

use crate::cluster::Cluster;

static CHART: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/../deploy/chart");

pub(super) struct Helm<'a> {
    program: &'a str,
}

impl<'a> Helm<'a> {
    pub(super) fn find(program: &'a str) -> Result<Self> {
        let ran = Command::new(program).arg("version").output();
        ran.with_context(|| format!("failed to run {program}; install Helm, or set its path with --helm"))?;
        Ok(Self { program })
    }

    pub(super) fn install(&self, cluster: &Cluster, release: &str, values: &Value) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let chart = folder.path().join("weir");
        std::fs::create_dir(&chart)?;
        CHART.extract(&chart)?;

        let values_file = folder.path().join("values.json");
        std::fs::write(&values_file, values.to_string())?;

        // Only the user can read this file. Helm would not find the configuration that k3s's kubectl uses.
        let kubeconfig = tempfile::NamedTempFile::new()?;
        std::fs::write(&kubeconfig, cluster.pipe(&["config", "view", "--minify", "--flatten"], b"")?)?;

        let mut helm = Command::new(self.program);
        helm.args(["install", release]).arg(chart).args(["--namespace", cluster.namespace()]);
        helm.arg("--values").arg(values_file).arg("--kubeconfig").arg(kubeconfig.path());
        let output = helm.env_remove("HELM_KUBECONTEXT").output()?;

        ensure!(output.status.success(), "Helm failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }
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
