//! Chooses the chart values for a switch, and checks that both networks fit on the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::plugin::{Plugin, surveyed};
use super::record::{Phase, Record, Side};
use super::report::Report;
use super::snapshot::Snapshot;
use super::{policies, workloads};
use crate::cluster::{MetaExt, PodExt};
use crate::setup::found::Found;
use crate::setup::survey::Survey;
use crate::setup::values::{self, Choice};
use crate::setup::{Findings, check_values, conflicts};
use crate::util::json::{field, items};
use crate::util::output::first_few;

pub(super) struct Plan {
    pub(super) choice: Choice,
    pub(super) record: Record,
    pub(super) report: Report,
}

/// `given` has the user's chart values. With `force`, the problems that `weir install` finds become warnings.
pub(super) fn make(snapshot: &Snapshot, mut given: Value, namespace: &str, force: bool) -> Result<Plan> {
    let found = &snapshot.found;
    let plugin = Plugin::detect(found)?;
    let network = found.surveys.values().find_map(|survey| survey.all("cni-name").next());
    let network = network.context("unknown setup: the nodes' CNI configuration has no name")?;

    if items(&given["networking"]["previousPodCIDRs"]).next().is_none() {
        let ranges: Vec<_> = plugin.ranges(snapshot).iter().map(ToString::to_string).collect();
        ensure!(
            !ranges.is_empty(),
            "failed to find the pod ranges of {plugin}; add --set networking.previousPodCIDRs={{CIDR}}"
        );
        json_patch::merge(&mut given, &json!({"networking": {"previousPodCIDRs": ranges}}));
    }

    let final_values = json!({"networking": {"previousPodCIDRs": []}});

    let mut findings = Findings::default();
    let choice = values::choose(found, given, &mut findings)?;
    conflicts::policy_controllers(found, &mut findings);
    conflicts::check_surroundings(found, &mut findings);
    if force {
        findings.warnings.append(&mut findings.problems);
    }
    findings.problems.extend(check_values(&choice.values, namespace).err().map(|error| format!("{error:#}")));

    let record = Record {
        plugin,
        network: network.into(),
        release: "weir".into(),
        values: choice.values.clone(),
        final_values,
        allowed: BTreeSet::new(),
        phase: Phase::Installing,
        node: None,
        replicas: BTreeMap::new(),
        owners: BTreeMap::new(),
        saved: None,
    };
    Ok(Plan { report: report(snapshot, &record, findings)?, choice, record })
}

fn report(snapshot: &Snapshot, record: &Record, findings: Findings) -> Result<Report> {
    let mut report = Report {
        plugin: record.plugin.to_string(),
        nodes: snapshot.found.nodes.len(),
        pods: snapshot.pods.len(),
        problems: findings.problems,
        differences: Vec::new(),
        warnings: findings.warnings,
        values: record.values.clone(),
    };
    let values = record.effective_values()?;

    record.plugin.check(snapshot, &values, &mut report);
    check_sides(snapshot, record, &mut report);
    check_tunnels(&snapshot.found, record.plugin, &values, &mut report);
    check_mtu(&snapshot.found, &values, &mut report);
    policies::check(snapshot, record, &mut report);
    workloads::check(snapshot, &mut report);
    Ok(report)
}

/// Checks that every pod and node starts with the previous plugin, and that the label alone can change that.
fn check_sides(snapshot: &Snapshot, record: &Record, report: &mut Report) {
    let ranges = record.ranges();
    let is_inside = |ip: IpAddr| ranges.iter().any(|range| range.contains(&ip));
    if let Some(ip) = snapshot.found.nodes.iter().flat_map(values::internal_ips).find(|ip| is_inside(*ip)) {
        report
            .problems
            .push(format!("networking.previousPodCIDRs contains the node address {ip}; set narrower ranges"));
    }

    let outside = snapshot.pods.iter().filter(|pod| !pod.ips().flat_map(str::parse).all(is_inside));
    let outside: Vec<_> = outside.map(|pod| pod.metadata.full_name()).collect();
    if !outside.is_empty() {
        report.problems.push(format!(
            "the addresses of {} are outside networking.previousPodCIDRs; add their ranges",
            first_few(&outside, 3)
        ));
    }

    for node in snapshot.found.nodes.iter().filter(|node| Side::of_node(node) == Side::Weir) {
        let name = node.metadata.name();
        report
            .problems
            .push(format!("node {name} already has the label {}; remove it", crds::keys::MIGRATED));
    }

    let own = record.file_name();
    let names = surveyed(&snapshot.found, "cni-file").into_iter().filter_map(|path| path.rsplit('/').next());
    if let Some(first) = names.min().filter(|first| *first <= own) {
        report
            .problems
            .push(format!("{first} would hide Weir's {own}; set agent.cniConfName to an earlier name"));
    }
}

fn keyword(values: &Value, pointer: &str) -> String {
    field(values, pointer).trim().to_lowercase()
}

/// The link that would carry a node's tunnels.
fn tunnel_link<'a>(survey: &'a Survey, values: &'a Value) -> &'a str {
    match field(values, "/networking/tunnelInterface").trim() {
        "" => survey.all("node-link").next().unwrap_or_default(),
        given => given,
    }
}

fn check_tunnels(found: &Found, plugin: Plugin, values: &Value, report: &mut Report) {
    let is_vxlan = keyword(values, "/networking/tunnelType") == "vxlan";
    let (port, other_type) = if is_vxlan { ("4789", "geneve") } else { ("6081", "vxlan") };
    if surveyed(found, "tunnel-port").contains(port) {
        report
            .problems
            .push(format!("another tunnel uses UDP port {port}; set networking.tunnelType={other_type}"));
    }

    let shares_link =
        found.surveys.values().any(|survey| survey.has("node-link", tunnel_link(survey, values)));
    if shares_link && keyword(values, "/networking/datapath") == "netdev" {
        report.problems.push(format!(
            "the userspace datapath would take the nodes' link away from {plugin}; use the kernel's datapath, or set \
             networking.tunnelInterface to another link"
        ));
    }
}

fn check_mtu(found: &Found, values: &Value, report: &mut Report) {
    let overhead = if keyword(values, "/networking/tunnelType") == "vxlan" { 50 } else { 100 };
    let overhead = overhead + if keyword(values, "/networking/family") == "ipv6" { 20 } else { 0 };
    let derived = found.surveys.values().filter_map(|survey| {
        let key = format!("mtu-of-{}", tunnel_link(survey, values));
        survey.all(&key).next()?.parse::<u64>().ok()?.checked_sub(overhead)
    });
    let given = values["networking"]["mtu"].as_u64().filter(|mtu| *mtu > 0);
    let new: BTreeSet<_> = given.map_or_else(|| derived.collect(), |mtu| [mtu].into());

    let Some(smallest) = new.first() else { return };
    if new.len() > 1 {
        report.problems.push(format!("the nodes' links have different MTUs; set networking.mtu={smallest}"));
    }

    let less =
        if given.is_none() && values["ipsec"]["enabled"] == true { ", less IPsec's overhead" } else { "" };
    for old in surveyed(found, "pod-mtu").into_iter().filter(|old| *old != smallest.to_string()) {
        report.warnings.push(format!(
            "the pods' MTU changes from {old} to {smallest}{less}; TCP adapts, but an MTU that is set inside a pod, as \
             for Docker or a VPN, must fit"
        ));
    }
}
