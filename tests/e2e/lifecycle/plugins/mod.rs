//! `weir migrate-cni`, from the real Flannel, k3s and Cilium.

mod cilium;
mod flannel;
mod k3s;
mod shop;

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use lab::api;
use lab::progress::say;

/// Runs `weir migrate-cni`, and shows each line of its output to `watch`. Returns the output as the value or the error.
/// The options that select the lab's datapath.
fn datapath_values(cluster: &Cluster) -> String {
    let (datapath, nic) = (cluster.lab.datapath().name(), cluster.lab.tunnel_nic());
    format!("--set networking.datapath={datapath},networking.tunnelInterface={nic}")
}

fn migrate_watching(
    cluster: &Cluster,
    arguments: &str,
    mut watch: impl FnMut(&str, &mut Child) -> Result<()>,
) -> Result<String> {
    crate::distributions::add_helm(&cluster.lab)?;
    say(format!("weir migrate-cni {arguments}"));
    let kubectl = api::kubectl_command(&cluster.lab);
    let mut command = lab::run::command("sh", ["-c", &format!("exec weir migrate-cni {arguments} 2>&1")]);
    command.envs(kubectl.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut child = command.stdout(Stdio::piped()).spawn()?;

    let mut printed = String::new();
    for line in BufReader::new(child.stdout.take().context("no output")?).lines() {
        let line = line?;
        say(format!("  | {line}"));
        watch(&line, &mut child)?;
        printed += &(line + "\n");
    }
    ensure!(child.wait()?.success(), "{printed}");
    Ok(printed)
}

fn migrate(cluster: &Cluster, arguments: &str) -> Result<String> {
    migrate_watching(cluster, arguments, |_, _| Ok(()))
}

fn expect_refusal(cluster: &Cluster, arguments: &str, texts: &[&str]) -> Result<()> {
    let printed = migrate(cluster, arguments).err().context("the command succeeded")?.to_string();
    for text in texts {
        ensure!(printed.contains(text), "the output lacks {text:?}");
    }
    Ok(())
}

fn expect_switched(cluster: &Cluster, nodes: &str) -> Result<()> {
    let selector = format!("--selector={}=true", crds::keys::MIGRATED);
    let names =
        cluster.kubectl(&["get", "nodes", &selector, "--output=jsonpath={.items[*].metadata.name}"])?;
    ensure!(names.trim() == nodes, "these nodes have switched: {names}");

    let taints = cluster.kubectl(&["get", "nodes", "--output=jsonpath={..taints}"])?;
    ensure!(!taints.contains("migrating") && !taints.contains("network-unavailable"), "{taints}");
    Ok(())
}

/// Checks that no link, route, rule, ipset or CNI configuration on the nodes matches a pattern.
fn expect_no_trace(cluster: &Cluster, pattern: &str) -> Result<()> {
    let list =
        "set -e; ip -br link; ip route show table all; ip rule; iptables-nft-save; iptables-legacy-save
        nft list tables; ipset list -n; ls /etc/cni/net.d";
    for node in cluster.lab.nodes()? {
        let found = cluster
            .sh(&node, &format!("all=$({list}) || exit; echo \"$all\" | grep -iE '{pattern}' || true"))?;
        ensure!(found.is_empty(), "{} still has:\n{found}", node.name);
    }
    Ok(())
}
