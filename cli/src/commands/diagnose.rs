//! `weir diagnose`: tests connectivity with a temporary pod on every node.

use std::net::{IpAddr, SocketAddr};
use std::process::ExitCode;
use std::thread::ScopedJoinHandle;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::Service;
use serde::Serialize;

use super::probes::{self, Network, PORT, Probe, Probes};
use crate::cluster::Cluster;
use crate::util::output::{Format, paint, say};

/// Each node is tested against this many others, so that the work grows linearly.
const PEERS: usize = 2;
/// Nodes that are tested at the same time.
const PARALLEL: usize = 8;

/// What to test.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Nothing outside the cluster is contacted unless you name it. Exits with 1 if a check fails.\n\n\
    Examples:\n  weir diagnose\n  weir diagnose node n1\n  weir diagnose subnet blue\n  \
    weir diagnose IPPorts tcp-192.0.2.7-443,icmp-192.0.2.1"
)]
pub(crate) struct Options {
    /// What to test
    #[arg(default_value = "all", value_parser = ["all", "node", "subnet", "IPPorts"])]
    scope: String,
    /// The node, the subnet, or a comma-separated list of tcp-IP-PORT, udp-IP-PORT and icmp-IP
    #[arg(required_if_eq_any = [("scope", "node"), ("scope", "subnet"), ("scope", "IPPorts")])]
    name: Option<String>,
    /// How long to wait for the test pods
    #[arg(long, value_name = "SECONDS", default_value_t = 90)]
    timeout: u64,
    #[command(flatten)]
    format: Format,
}

/// A shell script that succeeds if the check passes. It holds only parsed addresses and numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Check {
    what: String,
    script: String,
}

impl Check {
    fn ping(what: &str, to: IpAddr) -> Self {
        Self { what: format!("ping {what} ({to})"), script: format!("ping -n -c 1 -w 3 {to}") }
    }

    fn full_size(what: &str, to: IpAddr) -> Self {
        let size = format!("$(($(cat /sys/class/net/eth0/mtu) - {}))", if to.is_ipv4() { 28 } else { 48 });
        Self {
            what: format!("full-size packet to {what} ({to})"),
            script: format!("ping -n -c 1 -w 3 -M do -s {size} {to}"),
        }
    }

    /// Tries for a few seconds, since a new Service takes a moment.
    fn tcp(what: &str, to: SocketAddr) -> Self {
        let script = format!(
            "for try in 1 2 3; do nc -z -w 2 {} {} && exit; sleep 1; done; false",
            to.ip(),
            to.port()
        );
        Self { what: format!("TCP to {what} ({to})"), script }
    }

    fn parse(target: &str) -> Result<Self> {
        let socket = |ip: &str, port: &str| anyhow::Ok(SocketAddr::new(ip.parse()?, port.parse()?));
        let check = || match target.split('-').collect::<Vec<_>>()[..] {
            ["icmp", ip] => Ok(Self::ping("target", ip.parse()?)),
            ["tcp", ip, port] => Ok(Self::tcp("target", socket(ip, port)?)),
            ["udp", ip, port] => {
                let to = socket(ip, port)?;
                let script = format!("echo health check | nc -u -w 2 {} {} | grep -q ''", to.ip(), to.port());
                Ok(Self { what: format!("UDP reply from target ({to})"), script })
            }
            _ => bail!("use tcp-IP-PORT, udp-IP-PORT or icmp-IP"),
        };
        check().with_context(|| format!("invalid target {target:?}"))
    }
}

#[derive(Serialize)]
struct Outcome {
    node: String,
    passed: usize,
    failed: Vec<String>,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let (scope, name) = (options.scope.as_str(), options.name.as_deref().unwrap_or_default());
    ensure!(scope != "all" || name.is_empty(), "`all` takes no name");
    let targets: Vec<_> =
        name.split(',').filter(|_| scope == "IPPorts").map(Check::parse).collect::<Result<_>>()?;
    let mut nodes = probes::nodes(cluster)?;
    if scope == "node" {
        let at = nodes
            .iter()
            .position(|node| node == name)
            .with_context(|| format!("node {name} has no daemon"))?;
        nodes.rotate_left(at);
        nodes.truncate(1 + PEERS);
    }
    let mut network = Network::Default;
    if scope == "subnet" {
        cluster.find::<crds::Subnet>("", name)?.with_context(|| format!("subnet {name} not found"))?;
        network = Network::Subnet(name);
    }

    eprintln!("starting a test pod on {} nodes", nodes.len());
    let probes = Probes::new(cluster, None)?;
    let server = format!("for family in 4 6; do nc -$family -lk {PORT} & done; sleep 3600");
    let (mut running, mut outcomes) = (Vec::new(), Vec::new());
    for (node, probe) in
        nodes.iter().zip(probes.start("server", &nodes, &["sh", "-c", &server], network, options.timeout)?)
    {
        match probe {
            Ok(probe) => running.push(probe),
            Err(problem) => outcomes
                .push(report(options, Outcome { node: node.clone(), passed: 0, failed: vec![problem] })),
        }
    }
    // A subnet may be private or in another VPC, so it is only tested within itself.
    let whole_cluster = matches!(scope, "all" | "node");
    let shared = match running.first() {
        Some(first) if whole_cluster => cluster_checks(cluster, &probes, first)?,
        _ => targets,
    };
    let work = running.iter().enumerate().map(|(at, probe)| {
        let peers = running.iter().cycle().skip(at + 1).take(PEERS.min(running.len() - 1));
        let peers = peers.filter(|_| scope != "IPPorts").flat_map(|peer| peer_checks(peer, whole_cluster));
        let own = probe.addresses.iter().filter(|_| scope == "subnet").map(|own| Check::ping("itself", *own));
        (probe, peers.chain(own).chain(shared.iter().cloned()).collect::<Vec<_>>())
    });
    for batch in work.collect::<Vec<_>>().chunks(PARALLEL) {
        std::thread::scope(|threads| {
            let running: Vec<_> = batch
                .iter()
                .map(|(probe, checks)| threads.spawn(|| perform(&probes, probe, checks)))
                .collect();
            for ((probe, _), thread) in batch.iter().zip(running) {
                outcomes.push(report(options, join(&probe.node, thread)));
            }
        });
        probes.go_on()?;
    }
    drop(probes);

    let (passed, failed) =
        outcomes.iter().fold((0, 0), |(passed, failed), it| (passed + it.passed, failed + it.failed.len()));
    let hint = if failed > 0 { "; `weir status` and `weir trace` find the cause" } else { "" };
    options.format.print(&outcomes, || format!("{passed} checks passed, {failed} failed{hint}\n"))?;
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn peer_checks(peer: &Probe, with_node: bool) -> Vec<Check> {
    let (pod, node) = (format!("a pod on {}", peer.node), format!("node {}", peer.node));
    let to_pod = peer
        .addresses
        .iter()
        .flat_map(|ip| [Check::tcp(&pod, SocketAddr::new(*ip, PORT)), Check::full_size(&pod, *ip)]);
    to_pod.chain(reachable(peer).filter(|_| with_node).map(|ip| Check::ping(&node, ip))).collect()
}

/// The addresses of a probe's node in the families that pods have.
fn reachable(probe: &Probe) -> impl Iterator<Item = IpAddr> {
    probe
        .node_addresses
        .iter()
        .copied()
        .filter(|ip| probe.addresses.iter().any(|own| own.is_ipv4() == ip.is_ipv4()))
}

/// A ClusterIP, a NodePort, the API server and DNS.
fn cluster_checks(cluster: &Cluster, probes: &Probes<'_>, backend: &Probe) -> Result<Vec<Check>> {
    let (cluster_ips, node_port) = probes.expose(backend)?;
    let mut checks: Vec<_> =
        cluster_ips.iter().map(|ip| Check::tcp("a ClusterIP", SocketAddr::new(*ip, PORT))).collect();
    let served = reachable(backend).filter(|ip| cluster_ips.iter().any(|it| it.is_ipv4() == ip.is_ipv4()));
    checks.extend(served.map(|ip| Check::tcp("a NodePort", SocketAddr::new(ip, node_port))));
    let api =
        cluster.find::<Service>("default", "kubernetes")?.context("the Service `kubernetes` is missing")?;
    let api = api.spec.and_then(|spec| spec.cluster_ip).unwrap_or_default();
    checks.push(Check::tcp("the API server", SocketAddr::new(api.parse()?, 443)));
    // The second search domain is svc.CLUSTER. A full name keeps the query from being forwarded outside.
    let script =
        "getent hosts kubernetes.default.$(sed -n 's/^search [^ ]* \\([^ ]*\\).*/\\1/p' /etc/resolv.conf).";
    checks.push(Check { what: "DNS lookup of kubernetes.default".to_owned(), script: script.to_owned() });
    Ok(checks)
}

/// Runs a node's checks in one exec.
fn perform(probes: &Probes<'_>, probe: &Probe, checks: &[Check]) -> Outcome {
    let script: String =
        checks.iter().map(|check| format!("({}) >/dev/null 2>&1; echo $?\n", check.script)).collect();
    let (passed, failed) = match probes.run(probe, &["sh", "-c", &script]) {
        Ok(statuses) => {
            let mut statuses = statuses.lines();
            let failed = checks.iter().filter(|_| statuses.next() != Some("0"));
            let failed: Vec<_> = failed.map(|check| check.what.clone()).collect();
            (checks.len() - failed.len(), failed)
        }
        Err(error) => (0, vec![format!("{error:#}")]),
    };
    Outcome { node: probe.node.clone(), passed, failed }
}

/// Waits for a node's checks. A panic counts as a failed check.
fn join(node: &str, thread: ScopedJoinHandle<'_, Outcome>) -> Outcome {
    let failed = vec!["the checks ended with an internal error".to_owned()];
    thread.join().unwrap_or_else(|_| Outcome { node: node.to_owned(), passed: 0, failed })
}

/// Prints a node's outcome as progress.
fn report(options: &Options, outcome: Outcome) -> Outcome {
    if !options.format.is_json() {
        let good = outcome.failed.is_empty();
        let word = paint(if good { "ok    " } else { "FAILED" }, Some(good));
        let failed: String = outcome.failed.iter().map(|what| format!("\n         failed: {what}")).collect();
        say(format!("{word} from node {}: {} checks passed{failed}", outcome.node, outcome.passed));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_checks_panic_has_failed() {
        let outcome = std::thread::scope(|threads| join("n1", threads.spawn(|| panic!("a bug"))));
        assert_eq!((&*outcome.node, outcome.passed, outcome.failed.len()), ("n1", 0, 1));
    }

    #[test]
    fn targets_are_parsed_before_they_reach_a_shell() {
        assert_eq!(Check::parse("tcp-2001:db8::1-443").unwrap().what, "TCP to target ([2001:db8::1]:443)");
        for target in ["tcp-192.0.2.1", "tcp-192.0.2.1-$(id)", "icmp-a;b", "sctp-192.0.2.1-1"] {
            assert!(Check::parse(target).unwrap_err().to_string().contains("invalid target"), "{target}");
        }
    }
}
