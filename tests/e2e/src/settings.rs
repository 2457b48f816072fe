//! Temporarily changes the arguments of Weir's workloads.

use anyhow::{Context, Result};
use lab::{api, install};
use serde_json::{Value, json};

use crate::cluster::{Cluster, SYSTEM};

/// A workload whose arguments a test has changed.
pub struct Changed<'a> {
    cluster: &'a Cluster,
    kind: &'static str,
    name: &'static str,
    before: Vec<String>,
}

impl<'a> Changed<'a> {
    /// Changes the arguments of the controller or the daemons and waits for the rollout.
    pub fn arguments(
        cluster: &'a Cluster,
        (kind, name): (&'static str, &'static str),
        change: impl FnOnce(&mut Vec<String>),
    ) -> Result<Self> {
        let path = format!("/apis/apps/v1/namespaces/{SYSTEM}/{kind}s/{name}");
        let object = api::get(&cluster.lab, &path)?;
        let list = object.pointer("/spec/template/spec/containers/0/args").and_then(Value::as_array);
        let list = list.with_context(|| format!("{kind} {name} has no arguments"))?;
        let before: Vec<String> = list.iter().filter_map(Value::as_str).map(str::to_owned).collect();
        let mut wanted = before.clone();
        change(&mut wanted);
        // From here on, dropping restores the arguments.
        let changed = Self { cluster, kind, name, before };
        changed.set(&wanted)?;
        Ok(changed)
    }

    fn set(&self, arguments: &[String]) -> Result<()> {
        let patch = json!([{
            "op": "replace", "path": "/spec/template/spec/containers/0/args", "value": arguments,
        }]);
        let workload = format!("{}/{}", self.kind, self.name);
        self.cluster.kubectl(&["-n", SYSTEM, "patch", &workload, "--type=json", "-p", &patch.to_string()])?;
        install::wait_rollout(&self.cluster.lab, self.kind, self.name)
    }
}

impl Drop for Changed<'_> {
    fn drop(&mut self) {
        let _cleaning = crate::evidence::before_cleanup(&self.cluster.lab);
        let before = std::mem::take(&mut self.before);
        if let Err(error) = self.set(&before) {
            eprintln!("failed to restore the arguments of {}/{}: {error:#}", self.kind, self.name);
        }
    }
}

/// Replaces the argument `--name=…`, or appends it.
pub fn set_argument(arguments: &mut Vec<String>, name: &str, value: &str) {
    let prefix = format!("--{name}=");
    arguments.retain(|argument| !argument.starts_with(&prefix));
    arguments.push(format!("{prefix}{value}"));
}

/// Reads a number from an environment variable, with a default. Fails if it is not a number.
pub fn number(variable: &str, default: usize) -> Result<usize> {
    match std::env::var(variable) {
        Ok(text) => text.parse().with_context(|| format!("{variable}={text} is not a number")),
        Err(_) => Ok(default),
    }
}

/// Upgrades the release to the lab's values and these arguments of Helm's `--set`, and waits for the rollout.
pub fn upgrade(cluster: &Cluster, values: &[&str]) -> Result<()> {
    // The lab waits for the workloads itself, and the hook would take as long as the rest of the upgrade.
    let set = ["hooks.wait=false"].iter().chain(values).map(ToString::to_string).collect();
    install::install(&cluster.lab, &install::Options { set, ..Default::default() })
}

/// The lab with other chart values, until it is dropped.
pub struct Values<'a>(&'a Cluster);

impl<'a> Values<'a> {
    /// Upgrades the release with these arguments of Helm's `--set`.
    pub fn set(cluster: &'a Cluster, values: &[&str]) -> Result<Self> {
        let changed = Self(cluster);
        upgrade(cluster, values)?;
        Ok(changed)
    }
}

impl Drop for Values<'_> {
    fn drop(&mut self) {
        let _cleaning = crate::evidence::before_cleanup(&self.0.lab);
        if let Err(error) = upgrade(self.0, &[]) {
            eprintln!("failed to restore the chart's values: {error:#}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_an_argument_replaces_it() {
        let mut arguments = vec!["--a=1".to_owned(), "--b=2".to_owned()];
        set_argument(&mut arguments, "a", "3");
        assert_eq!(arguments, ["--b=2", "--a=3"]);
    }
}
