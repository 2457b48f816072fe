//! The operator's tools of `kubectl ko`.

use std::fs;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::loss::while_tunnels_cut;
use e2e::network::{Made, outside_address, shell_pod, two_pods, views};
use e2e::servers::eventually;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::probe;
use lab::progress::say;
use serde_json::{Value, json};

/// Whether the command succeeded, and its output.
fn ko(cluster: &Cluster, line: &str) -> Result<(bool, String)> {
    let output = api::kubectl_command(&cluster.lab).arg("ko").args(line.split(' ')).output()?;
    let text = String::from_utf8(output.stdout)?;
    say(format!("ko {line}\n{text:.1500}{}", String::from_utf8_lossy(&output.stderr)));
    Ok((output.status.success(), text))
}

fn succeeds(cluster: &Cluster, line: &str) -> Result<String> {
    let (success, text) = ko(cluster, line)?;
    ensure!(success, "`ko {line}` failed");
    Ok(text)
}

fn nothing_is_left(cluster: &Cluster) -> Result<()> {
    let left = cluster.kubectl(&[
        "-n",
        SYSTEM,
        "get",
        "pods,services",
        "-l",
        "ovn.kubernetes.io/probe",
        "-o",
        "name",
    ])?;
    ensure!(left.trim().is_empty(), "left behind: {left}");
    Ok(())
}

#[apply(cluster_test)]
fn diagnose_finds_a_cut_tunnel_and_cleans_up(cluster: &Cluster) -> Result<()> {
    let family = cluster.lab.plan.family;
    ensure!(succeeds(cluster, "diagnose")?.contains(", 0 failed"));
    let mut made = Made::new(cluster);
    made.subnet(
        "apart",
        json!({"cidrBlock": family.join("10.25.0.0/24", "fd00:25::/112"), "private": true}),
    )?;
    succeeds(cluster, "diagnose subnet apart")?;
    succeeds(cluster, &format!("diagnose IPPorts icmp-{}", outside_address(cluster, family.v4())?))?;

    let node = cluster.lab.node("n2")?;
    let (success, text) = while_tunnels_cut(cluster, &node, || ko(cluster, "diagnose subnet apart"))?;
    ensure!(!success && text.contains("failed: TCP to a pod on n2"));
    nothing_is_left(cluster)
}

#[apply(cluster_test)]
fn captures_checks_and_measurements(cluster: &Cluster) -> Result<()> {
    let namespace = two_pods(cluster, "tools")?;
    let pods = views(&namespace)?;
    let captured = std::thread::scope(|scope| {
        let capture = scope.spawn(|| {
            succeeds(
                cluster,
                &format!("tcpdump -n tools {} -c 1 host {}", pods[0].name, pods[1].addresses[0]),
            )
        });
        for _ in 0..60 {
            if !capture.is_finished() {
                probe::ping(&cluster.lab, &pods[1].source(), pods[0].addresses[0])?;
            }
        }
        capture.join().unwrap()
    })?;
    ensure!(captured.contains(&pods[1].addresses[0].to_string()));
    ensure!(succeeds(cluster, "dpctl n1 -s show")?.contains("RX packets"));
    ensure!(succeeds(cluster, "env-check")?.contains("== node n2"));
    let measured: Value = serde_json::from_str(&succeeds(cluster, "perf --seconds 1 -o json")?)?;
    ensure!((0..3).all(|path| measured[path]["tcpMbitPerSecond"].as_f64() > Some(0.0)));
    nothing_is_left(cluster)?;

    let folder = tempfile::tempdir()?;
    succeeds(cluster, &format!("log all --directory {}", folder.path().display()))?;
    let read = |name: &str| fs::read_to_string(folder.path().join(name));
    ensure!(
        read("n2/ovs.ovs-vsctl_show.txt")?.contains("br-int")
            && read("resources.json")?.contains("ovn-default")
    );
    ensure!(read("n1/ovn-central.log")?.contains("OVN_Northbound"));
    let key = cluster.in_central(&["sed", "-n", "3p", "/var/run/tls/key"])?;
    let mut grep = lab::run::command("grep", ["-rqF", "--", key.trim()]);
    ensure!(grep.arg(folder.path()).status()?.code() == Some(1), "the bundle has the TLS key");
    namespace.delete_pods(true)
}

#[apply(cluster_test)]
fn reload_replaces_every_pod(cluster: &Cluster) -> Result<()> {
    let before = cluster.restarts()?;
    succeeds(cluster, "reload --pause 0")?;
    for app in ["ovn-central", "ovs", "kube-ovn-controller", "kube-ovn-cni"] {
        for pod in cluster.system_pods(app)? {
            ensure!(
                !before.contains_key(api::text(&pod, "/metadata/name"))
                    && api::condition(&pod, "Ready") == "True"
            );
        }
    }
    succeeds(cluster, "diagnose node n1").map(drop)
}

/// Whether `value` has the keys of a dotted `path`. A list has them if one of its items does.
fn has_keys(value: &Value, path: &str) -> bool {
    if let Value::Array(items) = value {
        return items.iter().any(|item| has_keys(item, path));
    }
    match path.split_once('.') {
        Some((key, rest)) => has_keys(&value[key], rest),
        None => value.get(path).is_some(),
    }
}

#[apply(cluster_test)]
fn json_output_keeps_its_released_keys(cluster: &Cluster) -> Result<()> {
    succeeds(cluster, "status --wait --timeout 120")?;

    let released = include_str!("../../interfaces/snapshots/json.txt");
    for block in released.split("\n\n") {
        let (command, paths) = block.split_once('\n').context("a command without keys")?;
        let output: Value = serde_json::from_str(&succeeds(cluster, &format!("{command} -o json"))?)?;
        let gone: Vec<_> = paths.split_whitespace().filter(|path| !has_keys(&output, path)).collect();
        ensure!(gone.is_empty(), "`{command}` no longer prints {gone:?}");
    }
    Ok(())
}

#[apply(cluster_test)]
fn status_explain_and_plan_name_the_problem(cluster: &Cluster) -> Result<()> {
    let healthy = succeeds(cluster, "status --wait --timeout 120")?;
    ensure!(healthy.starts_with("Weir is healthy") && healthy.lines().count() <= 24);

    let family = cluster.lab.plan.family;
    let excluded = family.select("10.26.0.1..10.26.0.254", "fd00:26::1..fd00:26::ffff");
    let spec = json!({"cidrBlock": family.join("10.26.0.0/24", "fd00:26::/112"), "excludeIps": excluded});
    let file = tempfile::NamedTempFile::new()?;
    let plan = |name: &str| {
        let subnet = json!({"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": name}, "spec": spec});
        fs::write(&file, subnet.to_string())?;
        ko(cluster, &format!("plan -f {}", file.path().display()))
    };
    ensure!(matches!(plan("empty")?, (true, text) if text.contains("add Logical_Switch empty")));
    ensure!(cluster.kubectl(&["get", "subnet", "empty"]).is_err(), "the preview created the subnet");
    let mut made = Made::new(cluster);
    made.subnet("empty", spec.clone())?;
    ensure!(
        matches!(plan("twin")?, (false, text) if text.starts_with("rejected: Subnet twin") && text.contains("empty"))
    );
    let example = lab::workspace_folder().join("examples/network-policy.yaml");
    ensure!(succeeds(cluster, &format!("plan -f {}", example.display()))?.contains("add Port_Group"));

    let namespace = two_pods(cluster, "health")?;
    let running = views(&namespace)?.remove(0);
    e2e::servers::policy(&namespace, "none", json!({}))?;
    cluster.kubectl(&["-n", "health", "label", "pod", &running.name, "app=none"])?;
    namespace.apply(&[shell_pod(
        &namespace,
        "starved",
        "n1",
        &json!({"ovn.kubernetes.io/logical_switch": "empty"}),
    )])?;
    eventually("status to name the pod", || {
        let (success, text) = ko(cluster, "status --wait --timeout 0")?;
        ensure!(!success && text.contains("Pod health/starved") && text.contains("Subnet empty: 0 "));
        Ok(())
    })?;
    ensure!(
        succeeds(cluster, "explain po starved -n health")?
            .lines()
            .next()
            .is_some_and(|it| it.contains("NoAvailableAddress"))
    );
    let text = succeeds(cluster, &format!("explain pod health/{}", running.name))?;
    ensure!(
        text.contains(&running.addresses[0].to_string())
            && text.contains("none (Ingress)")
            && text.lines().count() < 10
    );
    ensure!(
        succeeds(cluster, &format!("explain pod health/{} --node {}", running.name, running.node))?
            .contains("OpenFlow port")
    );
    ensure!(succeeds(cluster, "explain subnet ovn-default")?.contains(" free"));
    let status: Value = serde_json::from_str(&succeeds(cluster, "status --json")?)?;
    ensure!(
        status["leadership"]["writing"] == true && status["failing_objects"][0]["name"] == "health/starved"
    );
    namespace.delete_pods(true)
}
