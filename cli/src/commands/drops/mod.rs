//! `weir drops`: the denials in the nodes' ACL logs, with the names of pods, policies and rules.

mod denial;
mod entry;
mod owners;
mod policy;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io::{BufRead, BufReader};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;

use crate::cluster::workloads::SWITCH_PODS;
use crate::cluster::{Cluster, MetaExt, Object, PodExt};
use crate::util::output::{self, Format};
use denial::Denial;
use entry::Entry;
use owners::Owners;
use policy::{Candidate, Policy};

const HINT: &str = "Private subnets always log their denials. Policies need an annotation:\n  \
    kubectl annotate networkpolicy NAME ovn.kubernetes.io/enable_log=true\n  \
    kubectl annotate anp|banp|cnp NAME ovn.kubernetes.io/log_acl_actions=drop";

/// Options of `drops`.
#[derive(Debug, clap::Args)]
#[command(after_help = HINT)]
pub(crate) struct Options {
    /// Read only this node's log
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Start this long ago, such as 30s or 2h [default: now; with --no-follow, the start of the logs]
    #[arg(long, value_name = "DURATION")]
    since: Option<String>,
    /// Print past denials, oldest first, and exit
    #[arg(long)]
    no_follow: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let print = |denial: &Denial| -> Result<()> {
        let line = if options.format.is_json() { serde_json::to_string(denial)? } else { denial.to_string() };
        Ok(output::print(&(line + "\n"))?)
    };
    let mut names = Names::read(cluster)?;
    let mut past = Vec::new();
    if !options.no_follow {
        eprintln!("Waiting for denials. {HINT}");
    }
    read_logs(cluster, options, |node, entry| {
        if options.no_follow {
            past.push(names.describe(cluster, node, entry));
            return Ok(());
        }
        if names.expires < Instant::now() {
            names = Names::read(cluster)?;
        }
        print(&names.describe(cluster, node, entry))
    })?;
    ensure!(options.no_follow, "the logs ended, probably because ovs-ovn restarted; run the command again");
    if past.is_empty() {
        eprintln!("No denials were logged. {HINT}");
    }
    past.sort_by(|a, b| a.time.cmp(&b.time));
    past.iter().try_for_each(print)?;
    Ok(ExitCode::SUCCESS)
}

/// Calls `found` with the node of each denial, until the logs end.
fn read_logs(
    cluster: &Cluster,
    options: &Options,
    mut found: impl FnMut(&str, &Entry<'_>) -> Result<()>,
) -> Result<()> {
    let pods = cluster.pods(SWITCH_PODS)?;
    ensure!(!pods.is_empty(), "namespace {} has no ovs-ovn pod", cluster.namespace());
    let prefix = |pod: &Pod| format!("[pod/{}/openvswitch]", pod.metadata.name());
    let nodes: HashMap<_, _> = pods.iter().map(|pod| (prefix(pod), pod.node_name())).collect();

    let mut logs = cluster.command();
    logs.args(["logs", "--container=openvswitch", "--prefix"]);
    match &options.node {
        Some(node) => logs.arg(cluster.ovs(node)?.pod),
        // A node that is down must not hide the others.
        None => logs.args(["--selector", SWITCH_PODS, "--ignore-errors"]),
    };
    logs.args(options.since.iter().map(|since| format!("--since={since}")));
    logs.arg(if options.no_follow || options.since.is_some() { "--tail=-1" } else { "--tail=0" });
    if !options.no_follow {
        logs.arg("--follow").arg(format!("--max-log-requests={}", pods.len()));
    }
    let mut child = logs.stdout(Stdio::piped()).spawn().context("failed to run kubectl logs")?;
    let output = BufReader::new(child.stdout.take().context("kubectl logs has no output")?);
    let read = output.split(b'\n').try_for_each(|line| {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        let (prefix, text) = line.split_once(' ').unwrap_or_default();
        match nodes.get(prefix) {
            Some(node) => Entry::parse(text).map_or(Ok(()), |entry| found(node, &entry)),
            None => {
                // `--ignore-errors` prints the errors among the logs.
                eprintln!("{line}");
                Ok(())
            }
        }
    });
    if read.is_err() {
        child.kill()?;
    }
    let status = child.wait()?;
    read?;
    ensure!(status.success(), "kubectl logs failed: {status}");
    Ok(())
}

/// The cluster's objects at one time.
struct Names {
    owners: Owners,
    /// By ACL name.
    policies: HashMap<String, Policy>,
    /// By resource, listed on first use.
    objects: HashMap<&'static str, Vec<Candidate>>,
    expires: Instant,
}

impl Names {
    fn read(cluster: &Cluster) -> Result<Self> {
        let started = Instant::now();
        let owners = Owners::new(&cluster.list_all()?, &cluster.list_all()?);
        // A large cluster is listed less often.
        let expires = Instant::now() + (started.elapsed() * 10).max(Duration::from_secs(2));
        Ok(Self { owners, policies: HashMap::new(), objects: HashMap::new(), expires })
    }

    fn describe(&mut self, cluster: &Cluster, node: &str, entry: &Entry<'_>) -> Denial {
        let list = |resource: &'static str| {
            // The log may name a kind whose CRD is gone, or that the user may not read.
            let read = || cluster.list_any(&[resource.into()], &["--all-namespaces"]).unwrap_or_default();
            self.objects
                .entry(resource)
                .or_insert_with(|| read().iter().map(Object::decode).collect())
                .clone()
        };
        let policy = self.policies.entry(entry.acl.into()).or_insert_with(|| Policy::of(entry.acl, list));
        Denial::new(entry, node, &self.owners, policy.clone())
    }
}
