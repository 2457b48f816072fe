//! `weir install`: finds the chart values that suit a cluster, and installs the chart with Helm.
//!
//! It reads the cluster, surveys each node with a temporary pod, and chooses the values in pure functions of those
//! two inputs. It then runs Helm, so that the result is an ordinary release.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::status;
use crate::cluster::Cluster;
use crate::setup::found::Found;
use crate::setup::helm::Helm;
use crate::setup::overrides::Overrides;
use crate::setup::{Findings, check_values, conflicts, document, prepare, survey, values};
use crate::util::output::{print, say};

/// Options of `install`.
#[derive(Debug, clap::Args)]
#[command(after_help = "It first checks each node with a temporary privileged pod, also with --dry-run.")]
pub(crate) struct Options {
    #[command(flatten)]
    overrides: Overrides,
    /// Only print the chart values
    #[arg(long)]
    dry_run: bool,
    /// Continue although the checks found problems
    #[arg(long)]
    force: bool,
    /// Name of the Helm release
    #[arg(long, value_name = "NAME", default_value = "weir")]
    release: String,
    /// The Helm executable to use
    #[arg(long, value_name = "PATH", env = "HELM", default_value = "helm")]
    helm: String,
    /// How long to wait for the checks, and then for Weir
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u64,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let timeout = Duration::from_secs(options.timeout);
    let given = options.overrides.values()?;
    let helm = if options.dry_run { None } else { Some(Helm::find(&options.helm)?) };

    let mut found = Found::read(cluster)?;
    found.refuse_existing()?;
    eprintln!("Checking {} node(s) of this {} cluster", found.reachable_nodes().count(), found.distribution);
    found.surveys = survey::run(cluster, &found, &given, timeout)?;

    let mut findings = Findings::default();
    let choice = values::choose(&found, given, &mut findings)?;
    conflicts::check(&found, &choice.values, &mut findings);
    report(&findings, options.force)?;
    check_values(&choice.values, cluster.namespace())?;
    print(&document(&choice)?)?;

    let Some(helm) = helm else { return Ok(ExitCode::SUCCESS) };
    prepare(cluster, &choice)?;
    eprintln!("Installing the Helm release {} in namespace {}", options.release, cluster.namespace());
    helm.install(cluster, &options.release, &choice.values)?;

    let unfinished = "the release is installed, but does not work yet; `weir env-check` checks the nodes, and \
        `weir status --wait` continues to wait";
    status::wait_until_healthy(cluster, timeout).context(unfinished)?;
    wait_for_nodes(cluster, &found, options.timeout).context(unfinished)?;
    wait_for_dns(cluster, options.timeout).context("Weir works, but the cluster's DNS has not started")?;
    say("Weir is installed, and the nodes are Ready.");
    Ok(ExitCode::SUCCESS)
}

fn report(findings: &Findings, force: bool) -> Result<()> {
    for finding in findings.warnings.iter().chain(findings.problems.iter().filter(|_| force)) {
        eprintln!("warning: {finding}");
    }
    ensure!(
        force || findings.problems.is_empty(),
        "nothing was installed; resolve these, or add --force:\n  {}",
        findings.problems.join("\n  ")
    );
    Ok(())
}

fn wait_for_nodes(cluster: &Cluster, found: &Found, seconds: u64) -> Result<()> {
    let timeout = format!("--timeout={seconds}s");
    let mut arguments = vec!["wait", "--for=condition=Ready", &timeout, "nodes"];
    arguments.extend(found.surveys.keys().map(String::as_str));
    cluster.pipe(&arguments, b"").map(drop)
}

/// It has waited for a network too. Some distributions create it only later.
fn wait_for_dns(cluster: &Cluster, seconds: u64) -> Result<()> {
    let servers = ["deployments.apps", "--namespace=kube-system", "--selector=k8s-app=kube-dns"];
    if cluster.export(&servers)?.is_empty() {
        return Ok(());
    }

    eprintln!("Waiting: the cluster's DNS");
    let timeout = format!("--timeout={seconds}s");
    cluster
        .pipe(&[&["wait", "--for=jsonpath={.status.readyReplicas}", &timeout], &servers[..]].concat(), b"")
        .map(drop)
}
