//! The last step, after the user has uninstalled the previous plugin.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::plugin::{Plugin, surveyed};
use super::record::{Phase, Record, Side};
use super::{helpers, switch};
use crate::cluster::workloads::{CONTROLLER, DAEMON};
use crate::cluster::{Api, MetaExt};
use crate::commands::status;
use crate::setup::found::Found;
use crate::setup::helm::Helm;
use crate::setup::{Findings, conflicts, survey};
use crate::util::json::field;
use crate::util::output::{first_few, say};

pub(super) fn run(api: &Api, helm: &Helm, record: &mut Record) -> Result<()> {
    let mut found = Found::read(api.cluster)?;
    if record.phase != Phase::Finishing {
        check(api, record, &found)?;
        if record.plugin == Plugin::K3s {
            follow_k3s(api, record, &mut found)?;
        }
    }
    record.phase = Phase::Finishing;
    record.save(api)?;

    let finished = remove_taints(api, &found)
        .and_then(|()| clean_nodes(api, record, &found))
        .and_then(|()| end_coexistence(api, helm, record));
    finished.context("the cleanup stopped; resume it with --finish")?;

    say(format!(
        "The cluster runs only Weir. Its pods are in {}; set that range in kube-proxy's clusterCIDR, and wherever else \
         you have named the former one.",
        field(&record.values, "/networking/podCIDR")
    ));
    Ok(())
}

fn check(api: &Api, record: &Record, found: &Found) -> Result<()> {
    let plugin = record.plugin;
    ensure!(
        record.phase == Phase::Switching,
        "the nodes have not switched; continue with --apply or --rollback"
    );

    let remaining = switch::remaining(api, record, Side::Weir)?;
    ensure!(
        remaining.is_empty(),
        "{} still use(s) {plugin}; continue with --apply",
        first_few(&remaining, 3)
    );
    ensure!(!plugin.is_installed(found), "{plugin} is still installed; first {}", plugin.removal());

    let mut findings = Findings::default();
    conflicts::bundled_with_k3s(found, &mut findings);
    ensure!(findings.problems.is_empty(), "{}", findings.problems.join("; "));
    Ok(())
}

/// Adopts the CNI directories that k3s uses without its Flannel.
fn follow_k3s(api: &Api, record: &mut Record, found: &mut Found) -> Result<()> {
    found.surveys = survey::run(api.cluster, found, &record.values, api.timeout)?;
    let stale =
        found.nodes_where(|survey| survey.all("cniConf").any(|path| path.ends_with("/agent/etc/cni/net.d")));
    ensure!(stale.is_empty(), "k3s still runs Flannel on {}; restart k3s there", first_few(&stale, 3));

    for key in ["cniBin", "cniConf"] {
        record.final_values["hostPaths"][key] = json!(surveyed(found, key).first());
    }
    Ok(())
}

/// Cilium's operator taints a node whose agent is stopping, and may not outlive that agent.
fn remove_taints(api: &Api, found: &Found) -> Result<()> {
    const TAINT: &str = "node.cilium.io/agent-not-ready";

    for node in found.nodes.iter().filter(|node| switch::has_taint(node, TAINT)) {
        let name = node.metadata.name();
        api.run(&["taint", "node", name, &format!("{TAINT}-")])?;
        say(format!("node {name}: removed the taint {TAINT}"));
    }
    Ok(())
}

fn clean_nodes(api: &Api, record: &Record, found: &Found) -> Result<()> {
    let ranges: Vec<_> = record.ranges().iter().map(ToString::to_string).collect();
    // Flannel's backend host-gw has a route to each. The other plugins need not use the Nodes' ranges.
    let specs =
        found.nodes.iter().flat_map(|node| &node.spec).filter(|_| record.plugin.keyword() == "flannel");
    let subnets: Vec<_> = specs.flat_map(|spec| spec.pod_cidrs.clone()).flatten().collect();

    helpers::start(api, record)?;
    for node in switch::nodes_with_daemon(api)? {
        let run = |action: &str, arguments: &[String]| {
            let arguments: Vec<_> =
                [action].into_iter().chain(arguments.iter().map(String::as_str)).collect();
            helpers::run(api, &node, &arguments)
        };

        let removed = run("clean", &[record.plugin.keyword().into()])? + &run("remove_routes", &subnets)?;
        if !removed.is_empty() {
            say(format!("node {node}: removed {}", first_few(&removed.lines().collect::<Vec<_>>(), 20)));
        }
        // The ranges may also contain routes that are not the plugin's.
        for route in run("list_routes", &ranges)?.lines().map(str::trim) {
            say(format!("node {node}: kept the route `{route}`; delete it if {} added it", record.plugin));
        }
    }
    helpers::delete(api)
}

fn end_coexistence(api: &Api, helm: &Helm, record: &Record) -> Result<()> {
    eprintln!("Updating the Helm release {}", record.release);
    helm.change(api.cluster, &record.release, &record.final_values)?;

    let timeout = format!("--timeout={}s", api.timeout.as_secs());
    api.run(&["rollout", "status", &timeout, "deployment", CONTROLLER.name])?;
    api.run(&["rollout", "status", &timeout, "daemonset", DAEMON.name])?;
    status::wait_until_healthy(api.cluster, api.timeout)?;

    // The nodes keep their label, so that a `helm rollback` to the former values leaves them with Weir.
    Record::delete(api)
}
