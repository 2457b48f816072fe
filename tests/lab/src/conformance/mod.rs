//! Runs the unmodified Kubernetes e2e suite against a running lab (`docs/reference/conformance.md`).

mod images;
mod policy;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::datapath::Datapath;
use crate::plan::{HOST_CONTROL, Net, POD_CIDR};
use crate::progress::{say, scaled};
use crate::run::command;
use crate::state::{Lab, Node};
use crate::{api, netns, node, programs, workspace_folder};

/// Specs that never run, whatever the focus.
const SKIP: &[&str] = &[
    // These need addresses or names outside the lab.
    "Internet connection",
    "DNS configMap",
    // This reads kube-proxy's own metrics port.
    "should check kube-proxy urls",
    // These need a cloud or SSH.
    r"\[Provider:",
    r"\[Feature:LoadBalancer\]",
    r"\[Disruptive\]",
];

/// These need SCTP sockets.
const SCTP: &str = r"\[Feature:SCTPConnectivity\]";
/// These send fragmented UDP through an OVN load balancer, which the userspace datapath drops before OVN 25.09.
const FRAGMENTS: &str = "handle large requests: udp|service endpoints using hostNetwork";

/// The spec that `services` leaves out. Where affinity has no timeout it takes over 20 minutes to fail, so
/// `tests/tools/e2e.sh` runs it as the suite `affinity`.
const AFFINITY_TIMEOUT: &str = "session affinity timeout work for service with type clusterIP";

/// A selection of specs.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Suite {
    /// The Conformance specs of sig-network
    Network,
    /// The NetworkPolicy specs, TCP and UDP
    Netpol,
    /// The Services specs, except that of a ClusterIP's affinity timeout
    Services,
    /// The Networking and Conntrack specs, and the Conformance specs
    Networking,
    /// The default cases of cyclonus, for NetworkPolicy: 1 to 59
    Cyclonus1,
    /// The rest of them
    Cyclonus2,
    /// network-policy-api's suite for AdminNetworkPolicy and BaselineAdminNetworkPolicy
    Anp,
    /// network-policy-api's suite for ClusterNetworkPolicy
    Cnp,
}

impl Suite {
    /// The selection from Kubernetes' specs, if this is one.
    fn name_and_focus(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Self::Network => ("network", r"\[Conformance\]"),
            Self::Netpol => ("netpol", "Netpol"),
            Self::Services => ("services", r"\[sig-network\] Services "),
            Self::Networking => ("networking", r"\[sig-network\] (Networking|Conntrack) |\[Conformance\]"),
            Self::Cyclonus1 | Self::Cyclonus2 | Self::Anp | Self::Cnp => return None,
        })
    }
}

/// Runs the sig-network specs that match `focus`, or else `suite`, or else all of
/// Kubernetes' suites, and prints the counts. A failed spec or an empty selection is an error.
pub fn run(lab: &Lab, suite: Option<Suite>, focus: Option<&str>, procs: u8) -> Result<()> {
    let selections = match (focus, suite) {
        (_, Some(Suite::Cyclonus1)) => return policy::CYCLONUS.run(lab, focus.or(Some("^0[0-5]"))),
        (_, Some(Suite::Cyclonus2)) => return policy::CYCLONUS.run(lab, focus.or(Some("^0[6-9]|^[1-9]"))),
        (_, Some(Suite::Anp)) => return policy::ANP.run(lab, focus),
        (_, Some(Suite::Cnp)) => return policy::CNP.run(lab, focus),
        (Some(focus), _) => vec![("focus", focus)],
        (None, Some(suite)) => Vec::from_iter(suite.name_and_focus()),
        (None, None) => Suite::value_variants().iter().filter_map(|suite| suite.name_and_focus()).collect(),
    };
    let programs = programs::e2e_suite(&lab.cache)?;
    let archives = images::archives(&lab.cache, &programs)?;
    let nodes = lab.nodes()?;
    nodes.iter().try_for_each(|node| crate::images::import_into(lab, node, &archives))?;

    let router = nodes.first().context("the lab has no node")?;
    netns::route_pods(&lab.plan, router.host())?;
    masquerade(lab, router, "--insert")?;
    let passed: Result<Vec<bool>> =
        selections.iter().map(|(name, focus)| ginkgo(lab, &programs, name, focus, procs)).collect();
    let removed = masquerade(lab, router, "--delete");
    ensure!(!passed?.contains(&false), "the Kubernetes e2e suite failed");
    removed
}

/// Inserts or deletes the rule that makes the API server's connections to pods
/// come from a node. Without it, a pod on another node replies through its own
/// node, whose conntrack has not seen the request.
fn masquerade(lab: &Lab, router: &Node, action: &str) -> Result<()> {
    for source in lab.plan.addresses(Net::Management, HOST_CONTROL) {
        let (iptables, pods) =
            if source.is_ipv4() { ("iptables", POD_CIDR.0) } else { ("ip6tables", POD_CIDR.1) };
        let rule = format!("{iptables} -w -t nat {action} POSTROUTING -s {source} -d {pods} -j MASQUERADE");
        node::exec(lab, router, rule.split(' '))?;
    }
    Ok(())
}

/// Runs one selection and returns whether it passed.
fn ginkgo(lab: &Lab, programs: &Path, name: &str, focus: &str, procs: u8) -> Result<bool> {
    let folder = workspace_folder().join("target/conformance");
    fs::create_dir_all(&folder)?;
    let log = folder.join(format!("{}-{name}.log", lab.plan.name));
    say(format!("running {name}; the log is {}", log.display()));

    // The suite does not resolve relative certificate paths.
    let kubeconfig = tempfile::NamedTempFile::new_in(lab.path("pki"))?;
    fs::write(&kubeconfig, api::kubectl(lab, ["config", "view", "--flatten"])?)?;

    let mut ginkgo = command("bash", ["-o", "pipefail", "-c", r#""$@" 2>&1 | tee -i "$0""#]);
    // From the control plane's namespace, the suite can reach nothing but the lab.
    ginkgo.arg(&log).args(["ip", "netns", "exec", &lab.plan.netns("cp")]).arg(programs.join("ginkgo"));
    ginkgo.args(["--no-color", "--silence-skips", "--fail-on-empty"]);
    ginkgo.arg(format!("--timeout={}s", scaled(Duration::from_mins(40)).as_secs()));
    ginkgo.args(["--label-filter=sig-network", "--focus", focus, "--skip", &SKIP.join("|")]);
    if lab.datapath() == Datapath::Userspace {
        ginkgo.args(["--skip", FRAGMENTS]);
    }
    if lab.datapath() == Datapath::Userspace || !Path::new("/proc/net/sctp").exists() {
        ginkgo.args(["--skip", SCTP]);
    }
    if name == "services" {
        ginkgo.args(["--skip", AFFINITY_TIMEOUT]);
    }
    ginkgo.arg(format!("--procs={procs}")).arg(programs.join("e2e.test"));
    ginkgo.args(["--", "--provider=skeleton", "--disable-log-dump", "--kubeconfig"]).arg(kubeconfig.path());
    ginkgo.arg(format!("--num-nodes={}", lab.nodes()?.len()));
    ginkgo.arg("--kubectl-path").arg(lab.kube_program("kubectl"));
    ginkgo.env("KUBECACHEDIR", lab.path("run/kubectl-cache")).env("NO_PROXY", "*");

    let started = Instant::now();
    let status = ginkgo.status().context("cannot run ginkgo")?;
    let counts = counts(&String::from_utf8_lossy(&fs::read(&log)?));
    let counts = counts.with_context(|| format!("ginkgo printed no counts; see {}", log.display()))?;
    println!("{name}: {counts} in {} s; log: {}", started.elapsed().as_secs(), log.display());
    Ok(status.success())
}

/// Summarises ginkgo's output. Its own "Skipped" includes the thousands of specs
/// outside the selection; this counts only selected specs that did not run.
fn counts(log: &str) -> Option<String> {
    let selected: u32 = log.split_once("Will run ")?.1.split(' ').next()?.parse().ok()?;
    let before = |word| log.rsplit_once(word)?.0.rsplit(' ').next()?.parse::<u32>().ok();
    let (passed, failed) = (before(" Passed | ")?, before(" Failed | ")?);
    Some(format!("{passed} passed, {failed} failed, {} skipped", selected.saturating_sub(passed + failed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_selected_specs_are_counted() {
        let log = "Will run 45 of 7144 specs\nFAIL! -- 42 Passed | 2 Failed | 0 Pending | 7100 Skipped\n";
        assert_eq!(counts(log).unwrap(), "42 passed, 2 failed, 1 skipped");
        assert_eq!(counts("Will run 45 of 7144 specs\n"), None);
    }
}
