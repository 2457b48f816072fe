//! `weir log`: collects logs and state for a bug report. It reads no Secret, key or user's pod.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde_json::Value;

use crate::cluster::workloads::{MAIN_PODS, OVS, SWITCH_PODS};
use crate::cluster::{Cluster, Container, PodExt};
use crate::util::output::print;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The controller, the daemons and the custom resources
    KubeOvn,
    /// The databases, ovn-northd and ovn-controller
    Ovn,
    /// Open vSwitch
    Ovs,
    /// The nodes' links, routes, firewall and kernel log
    Linux,
    /// All of these
    All,
}

/// What to collect, and where.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[arg(value_enum, default_value = "all")]
    part: Part,
    /// Only this node; may be repeated
    #[arg(long)]
    node: Vec<String>,
    /// The directory to write to
    #[arg(long, value_name = "PATH", default_value = "kubectl-ko-log")]
    directory: PathBuf,
}

/// The part, the pods' `app` label, their container, whether to save their logs, and commands to run in them.
const SOURCES: [(Part, &str, &str, bool, &[&str]); 6] = [
    (
        Part::KubeOvn,
        "kube-ovn-controller",
        "kube-ovn-controller",
        true,
        &["weir status --json --socket /run/kube-ovn/controller.sock"],
    ),
    (
        Part::KubeOvn,
        "kube-ovn-cni",
        "cni-server",
        true,
        &["weir status --json --socket /run/kube-ovn/daemon.sock"],
    ),
    (
        Part::Ovn,
        "ovn-central",
        "ovn-central",
        true,
        &["ovn-nbctl --no-leader-only show", "ovn-sbctl --no-leader-only show"],
    ),
    (Part::Ovn, "ovs", "openvswitch", true, &["ovn-appctl -t ovn-controller connection-status"]),
    (
        Part::Ovs,
        "ovs",
        "openvswitch",
        true,
        &[
            "ovs-vsctl show",
            "ovs-ofctl dump-flows br-int",
            "ovs-appctl dpctl/show -s",
            "ovs-appctl coverage/show",
        ],
    ),
    (
        Part::Linux,
        "kube-ovn-cni",
        "cni-server",
        false,
        &[
            "dmesg",
            "free -m",
            "ip -d -s address",
            "ip route show table all",
            "ip -6 route show table all",
            "ip rule",
            "ip -6 rule",
            "ip neighbour",
            "ipset list",
            "iptables-nft-save",
            "ip6tables-nft-save",
            "iptables-legacy-save",
            "ip6tables-legacy-save",
            "sysctl -e -a -r forward|filter|conntrack_max|conntrack_count",
            "ss -s",
        ],
    ),
];

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let wanted = |part| options.part == Part::All || options.part == part;
    let mut missing = 0;
    let mut save = |path: &Path, content: Result<Vec<u8>>| {
        missing += usize::from(content.is_err());
        let content = content.unwrap_or_else(|error| format!("{error:#}\n").into_bytes());
        let path = options.directory.join(path);
        let written =
            fs::create_dir_all(path.parent().unwrap_or(&path)).and_then(|()| fs::write(&path, content));
        written.with_context(|| format!("failed to write {}", path.display()))
    };
    for (_, app, container, logs, commands) in SOURCES.into_iter().filter(|source| wanted(source.0)) {
        let selector = if app == OVS.app() { SWITCH_PODS.to_owned() } else { format!("app={app}") };
        for pod in cluster.pods(&selector)? {
            let (node, container) = (pod.node_name(), Container::of(&pod, container));
            if node.is_empty() || !(options.node.is_empty() || options.node.iter().any(|it| it == node)) {
                continue;
            }
            eprintln!("collecting from {} on {node}", container.pod);
            let mut statuses =
                pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
            let restarted = statuses.any(|it| it.restart_count != 0);
            for (previous, suffix) in [(false, "log"), (true, "previous.log")] {
                if logs && (restarted || !previous) {
                    let log = [
                        "logs",
                        &container.pod,
                        "--container",
                        container.container,
                        &format!("--previous={previous}"),
                    ];
                    save(&Path::new(node).join(format!("{app}.{suffix}")), cluster.pipe(&log, b""))?;
                }
            }
            for command in commands {
                let words: Vec<_> = ["timeout", "60"].into_iter().chain(command.split(' ')).collect();
                let name = words[2..].iter().take(4).map(|word| word.trim_matches('-').replace('/', "-"));
                let name = format!("{app}.{}.txt", name.collect::<Vec<_>>().join("_"));
                save(&Path::new(node).join(name), cluster.run_in(&container, &words, b""))?;
            }
        }
    }
    if wanted(Part::KubeOvn) {
        let kinds: Vec<_> = crds::KINDS.iter().map(|kind| format!("{}.kubeovn.io", kind.plural)).collect();
        let own: &str = &format!("--selector={MAIN_PODS}");
        for (name, kinds, flag) in [
            ("resources.json", kinds, "--all-namespaces"),
            ("nodes.json", vec!["nodes".into()], "--all-namespaces"),
            ("pods.json", vec!["pods".into()], own),
        ] {
            let objects = cluster.list_served(&kinds, &[flag]).and_then(|objects| {
                let mut objects: Value = objects.into_iter().map(|object| object.0).collect();
                redact(&mut objects);
                Ok(serde_json::to_vec_pretty(&objects)?)
            });
            save(Path::new(name), objects)?;
        }
    }
    let note = if missing > 0 { format!("; {missing} files hold an error instead") } else { String::new() };
    print(&format!("saved to {}{note}\n", options.directory.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Blanks passwords, the environment variables that may hold credentials, and copies of whole objects.
fn redact(value: &mut Value) {
    let sensitive = |name: &str| {
        let name = name.to_lowercase();
        ["password", "secret", "token", "key", "credential", "proxy"].iter().any(|word| name.contains(word))
    };
    match value {
        Value::Array(items) => items.iter_mut().for_each(redact),
        Value::Object(fields) => {
            let variable = fields.get("name").and_then(Value::as_str).is_some_and(sensitive);
            for (key, value) in fields {
                let hidden =
                    key.to_lowercase().contains("password") || key.ends_with("last-applied-configuration");
                if hidden || (variable && key == "value") {
                    *value = "REDACTED".into();
                }
                redact(value);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn credentials_are_removed() {
        let mut objects = json!([{
            "metadata": {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": "hunter2"}},
            "spec": {
                "bgpSpeaker": {"password": "hunter2"},
                "env": [{"name": "HTTPS_PROXY", "value": "hunter2"}, {"name": "WEIR_LOG", "value": "debug"}],
            },
        }]);
        redact(&mut objects);
        assert!(!objects.to_string().contains("hunter2") && objects.to_string().contains("debug"));
    }
}
