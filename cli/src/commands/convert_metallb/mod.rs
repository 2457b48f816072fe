//! `weir convert-metallb`: prints the Subnets and IPPools that replace MetalLB's pools.

mod conversion;
mod networks;
mod settings;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::util::json::field;
use crate::util::output::print;

const KINDS: &str = "ipaddresspools.metallb.io,l2advertisements.metallb.io,bgpadvertisements.metallb.io,\
    subnets.kubeovn.io,ippools.kubeovn.io,services,namespaces,nodes";

/// Options of `convert-metallb`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This changes nothing. Once it succeeds, stop MetalLB's controller, apply the output, and remove its speakers."
)]
pub(crate) struct Options {
    /// The networks that the pools are in [default: those of a node's interfaces, or else a /24 or /112 around each range]
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    network: Vec<IpNet>,
    /// Print the objects although a Service would lose its address, or a setting its effect
    #[arg(long)]
    force: bool,
}

/// The cluster's objects of [`KINDS`].
struct Objects(Vec<Value>);

impl Objects {
    fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().filter(move |object| object["kind"] == kind)
    }
}

/// What the converted objects do not carry over.
#[derive(Debug, Default)]
struct Findings {
    /// These need `--force`.
    problems: Vec<String>,
    warnings: Vec<String>,
}

fn name(object: &Value) -> &str {
    field(object, "/metadata/name")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let objects = cluster.export(&[KINDS, "--all-namespaces"]);
    let objects =
        Objects(objects.context("failed to read the objects of Weir and of MetalLB 0.13 or newer")?);
    ensure!(objects.of_kind("IPAddressPool").next().is_some(), "MetalLB has no IPAddressPool");
    let mut networks = options.network.clone();
    if networks.is_empty() {
        let mut answers = objects.of_kind("Node").map(|node| node_networks(cluster, name(node)));
        networks =
            answers.find_map(Result::ok).context("failed to read any node's addresses; set --network")?;
    }
    let (converted, findings) = conversion::convert(&objects, &networks)?;
    for finding in findings.warnings.iter().chain(findings.problems.iter().filter(|_| options.force)) {
        eprintln!("warning: {finding}");
    }
    ensure!(
        options.force || findings.problems.is_empty(),
        "resolve these, or add --force and edit the output:\n  {}",
        findings.problems.join("\n  ")
    );
    let documents = converted.iter().map(crate::yaml::to_string).collect::<Result<Vec<_>, _>>()?;
    print(&documents.join("---\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// Leaves out single addresses, as which IPVS assigns those of Services.
fn node_networks(cluster: &Cluster, node: &str) -> Result<Vec<IpNet>> {
    let output =
        String::from_utf8(cluster.run_in(&cluster.daemon(node)?, &["ip", "-brief", "address"], b"")?)?;
    let networks = output.split_whitespace().flat_map(str::parse::<IpNet>);
    Ok(networks.filter(|net| net.prefix_len() < net.max_prefix_len()).collect())
}
