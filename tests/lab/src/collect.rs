//! Collects a lab's logs and state into a directory. Whatever is unavailable is noted and skipped.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::progress::say;
use crate::run::{capture, command, run};
use crate::state::Lab;
use crate::{api, kernel, netns, node};

/// Kinds listed whole.
const KINDS: &[&str] = &[
    "nodes",
    "pods",
    "services",
    "endpointslices",
    "events",
    "deployments",
    "daemonsets",
    "jobs",
    "configmaps",
    "leases",
    "subnets",
    "vpcs",
    "ips",
];

/// Commands to run on each node.
const ON_NODES: &[(&str, &str)] = &[
    ("network", "ip -d link; ip address; ip rule; ip route show table all; ip -6 route show table all"),
    ("firewall", "iptables-save; ip6tables-save; ipset list"),
    ("processes", "ps -eo pid,ppid,rss,etime,args"),
    ("cni", "ls -lR /etc/cni /opt/cni; cat /etc/cni/net.d/* 2>/dev/null"),
];

/// Commands to run in Weir's pods: `app` label, file name, command.
const IN_PODS: &[(&str, &str, &str)] = &[
    (
        "ovn-central",
        "northbound",
        "ovn-nbctl --no-leader-only show; ovn-nbctl --no-leader-only list Logical_Switch_Port",
    ),
    ("ovn-central", "southbound", "ovn-sbctl --no-leader-only show; ovn-sbctl --no-leader-only list Chassis"),
    (
        "ovs",
        "ovs",
        "ovs-vsctl show; ovs-vsctl list Interface; ovs-vsctl list Open_vSwitch; ovs-ofctl dump-flows br-int",
    ),
];

/// Writes everything into `target`, which is made if it is missing.
pub fn collect(lab: &Lab, target: &Path) -> Result<()> {
    fs::create_dir_all(target).with_context(|| format!("cannot make {}", target.display()))?;
    let write = |name: &str, content: Result<String>| {
        let text = content.unwrap_or_else(|error| format!("not available: {error:#}\n"));
        if let Err(error) = fs::write(target.join(name), text) {
            say(format!("cannot write {name}: {error}"));
        }
    };
    copy(&lab.path("log"), &target.join("control-plane"));
    for kind in KINDS {
        write(&format!("{kind}.txt"), api::kubectl(lab, ["get", kind, "-A", "-o", "wide"]));
        write(&format!("{kind}.yaml"), api::kubectl(lab, ["get", kind, "-A", "-o", "yaml"]));
    }
    write("custom-resources.yaml", custom_resources(lab));
    let switches = lab.plan.netns("net");
    if netns::path(&switches).exists() {
        write("switches.txt", capture(&mut command("ip", ["-n", &switches, "-d", "link"])));
    }
    for machine in lab.nodes()?.into_iter().chain(kernel::central(lab)) {
        let folder = target.join(&machine.name);
        let _ = fs::create_dir_all(&folder);
        copy(&lab.node_dir(&machine).join("log"), &folder.join("services"));
        copy(&lab.node_dir(&machine).join("fs/var/log"), &folder.join("var-log"));
        if kernel::is_guest(lab, &machine) {
            let logs = node::exec(lab, &machine, ["sh", "-c", "tail -n 2000 /var/log/pods/*/*/*.log"]);
            write(&format!("{}/pods.txt", machine.name), logs);
        }
        for (name, script) in ON_NODES {
            let file = format!("{}/{name}.txt", machine.name);
            write(&file, node::exec(lab, &machine, ["sh", "-c", &format!("({script}) 2>&1")]));
        }
    }
    let namespace = crate::install::namespace(lab);
    for (app, name, script) in IN_PODS {
        for pod in crate::checks::probe::pods(lab, &namespace, app).unwrap_or_default() {
            let script = format!("({script}) 2>&1");
            let text = api::exec(lab, &namespace, &pod.name, &["bash", "-c", &script]);
            write(&format!("{}/{name}.txt", pod.node), text);
        }
    }
    Ok(())
}

fn custom_resources(lab: &Lab) -> Result<String> {
    let kinds = api::kubectl(lab, ["api-resources", "--api-group=kubeovn.io", "--output=name"])?;
    api::kubectl(lab, ["get", &Vec::from_iter(kinds.lines()).join(","), "-A", "-o", "yaml"])
}

/// Copies what is readable; `/var/log/pods` has dangling links once pods are gone.
fn copy(from: &Path, to: &Path) {
    if let Err(error) = run("cp", [Path::new("-rT"), from, to]) {
        say(format!("{}: {error:#}", from.display()));
    }
}
