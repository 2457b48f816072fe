//! Preflight checks for problems with the node, OVS or the flags that would keep pods from working.
//!
//! `--check` prints the [`Finding`]s and exits; a normal start logs them and emits Node events. Only invalid flags
//! stop a start, as everything else can be fixed while the daemon waits.

mod checks;
mod cni_files;
mod gather;

pub(crate) use checks::check;
pub(crate) use checks::contradictions;
pub(crate) use gather::gather;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::watch;

use crate::base::flags::Flags;
use crate::kube::{Cluster, EventType, ObjectRef};
use crate::node::init::NodeStatus;
use crate::node::ovn::daemons::{Alive, Daemons};
use crate::pod::plug::Plugger;

/// How long to wait at startup for the facts to become available.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the first liveness result.
const FIRST_CHECK: Duration = Duration::from_secs(2);
/// The initial and maximum interval between rechecks while there are findings.
const AGAIN: Duration = Duration::from_secs(5);
const AGAIN_AT_LAST: Duration = Duration::from_secs(300);
/// Reasons of the node's events.
const FOUND: &str = "PreflightFinding";
const RESOLVED: &str = "PreflightFindingHealed";

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// Pods work, but a feature is missing or degraded.
    Warning,
    /// No pod of this node can work.
    Fatal,
}

/// A problem found by a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    /// The check: `modules`, `ovs`, `ovn`, `sysctls`, `ipv6`, `mtu`, `clock`, `programs`, `cni`, `flags` or
    /// `permissions`.
    pub check: &'static str,
    /// How bad it is.
    pub(crate) severity: Severity,
    /// What is wrong.
    pub(crate) problem: String,
    /// What to do about it.
    pub remedy: String,
}

impl Finding {
    /// Whether both describe the same problem, ignoring numbers that vary between runs.
    fn is_same(&self, other: &Self) -> bool {
        (self.check, &self.remedy) == (other.check, &other.remedy)
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let severity = match self.severity {
            Severity::Warning => "warning",
            Severity::Fatal => "fatal",
        };
        write!(f, "{severity}: {}: {}; remedy: {}", self.check, self.problem, self.remedy)
    }
}

/// The facts about a node. Unknown ones are absent and yield no finding.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Facts {
    /// OVS, if it answers.
    pub switch: Option<Switch>,
    /// Version of the running ovn-controller.
    pub(crate) ovn_controller: Option<String>,
    /// Kernel modules that may be needed, by name: loaded, built in or loadable.
    pub(crate) modules: BTreeMap<String, bool>,
    /// Settings below `/proc/sys`, by path.
    pub(crate) sysctls: BTreeMap<String, String>,
    /// The kernel has IPv6.
    pub ipv6: bool,
    /// Programs that are missing from `PATH`.
    pub(crate) missing_programs: Vec<String>,
    /// The tunnel's link, its MTU and address.
    pub(crate) tunnel: Option<(String, u32, IpAddr)>,
    /// Seconds by which this node's clock is ahead of the API server's.
    pub(crate) clock_ahead: Option<i64>,
    /// The cluster's pods have IPv6 addresses.
    pub(crate) wants_ipv6: bool,
    /// Kinds that the API server forbids the daemon to see.
    pub forbidden: Vec<&'static str>,
    /// Names of the network configurations that the runtime reads, in its order.
    pub configurations: Vec<String>,
}

/// Facts about OVS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Switch {
    /// `ovs_version`.
    pub version: Option<String>,
    /// Columns that the daemon uses and the database lacks, as `Table.column`.
    pub(crate) lacks: Vec<String>,
    /// The userspace datapath is in use.
    pub userspace: bool,
    /// `ovn-encap-type`.
    pub(crate) encap_types: Option<String>,
}

/// The dependencies of the startup checks.
#[derive(Clone)]
pub(crate) struct Sources {
    /// Flags.
    pub(crate) flags: Arc<Flags>,
    /// OVS, the host's network, watched objects, events.
    pub(crate) plugger: Arc<Plugger>,
    /// The API server's clock.
    pub(crate) client: kube::Client,
    /// The tunnel's link.
    pub(crate) status: watch::Receiver<NodeStatus>,
    /// Programs that may still be starting.
    pub(crate) daemons: watch::Receiver<Daemons>,
}

/// Runs the checks after startup and reports findings in the log and as Node events. Rechecks while any remain or
/// when the CNI files change, and reports those that are resolved.
pub(crate) async fn tell(mut sources: Sources) {
    let Sources { flags, plugger, client, status, daemons } = &mut sources;
    // Wait for initialisation, the Subnets and ovn-controller, but only for a while: what blocks them may be the
    // very problem to report.
    let known = async {
        let _ = status.wait_for(|status| status.tunnel_interface.is_some()).await;
        let mut subnets = plugger.cluster.subnets.subscribe();
        let _ = subnets.wait_for(|subnets| subnets.synced).await;
        // Report a forbidden kind only once that is known to be lasting.
        let mut objects = plugger.cluster.objects();
        while !plugger.cluster.unknown().is_empty() && objects.changed().await {}
        // The first liveness result shows whether there is anything to wait for.
        let _ = tokio::time::timeout(FIRST_CHECK, daemons.changed()).await;
        let _ = daemons.wait_for(|daemons| !matches!(daemons.ovn_controller, Alive::No(_))).await;
    };
    let _ = tokio::time::timeout(TIMEOUT, known).await;
    let mut reported: Vec<Finding> = Vec::new();
    let mut pause = AGAIN;
    loop {
        let tunnel = {
            let status = status.borrow_and_update();
            let ip = status.encap_ip.as_ref().and_then(|ip| ip.parse().ok());
            status.tunnel_interface.clone().zip(ip)
        };
        daemons.mark_unchanged();
        let wants_ipv6 = wants_ipv6(flags, &plugger.cluster);
        let (folder, host) = (&flags.cni_conf_dir, &plugger.host);
        let mut facts = gather(folder, &plugger.ovs, host, Some(&*client), tunnel, wants_ipv6).await;
        facts.forbidden = plugger.cluster.forbidden();
        let files = facts.configurations.clone();
        let found = check(facts, flags);
        for finding in found.iter().filter(|finding| !reported.iter().any(|old| old.is_same(finding))) {
            let text = finding.to_string();
            if finding.severity == Severity::Fatal {
                tracing::error!("pre-flight: {text}");
            } else {
                tracing::warn!("pre-flight: {text}");
            }
            record(plugger, EventType::Warning, FOUND, text);
        }
        for finding in reported.iter().filter(|old| !found.iter().any(|finding| finding.is_same(old))) {
            let text = format!("{}: resolved: {}", finding.check, finding.problem);
            tracing::info!("pre-flight: {text}");
            record(plugger, EventType::Normal, RESOLVED, text);
        }
        reported = found;
        // Flags cannot change until a restart.
        if reported.iter().all(|finding| finding.check == "flags") {
            while gather::read_configurations(folder) == files {
                tokio::time::sleep(TIMEOUT).await;
            }
            continue;
        }
        let changed = async {
            tokio::select! {
                changed = status.changed() => changed.is_ok(),
                changed = daemons.changed() => changed.is_ok(),
            }
        };
        // A closed channel means that the process is exiting.
        if !tokio::time::timeout(pause, changed).await.unwrap_or(true) {
            return;
        }
        pause = (pause * 2).min(AGAIN_AT_LAST);
    }
}

fn record(plugger: &Plugger, kind: EventType, reason: &'static str, text: String) {
    plugger.recorder.record(ObjectRef::node(&plugger.node, &plugger.node), kind, reason, text);
}

/// Whether the join subnet has IPv6, as far as it is known.
pub(crate) fn wants_ipv6(flags: &Flags, cluster: &Cluster) -> bool {
    let join = cluster.subnets.object(&flags.node_switch.as_str().into());
    join.is_some_and(|join| join.cidr_block.contains(':'))
}

#[cfg(test)]
#[path = "checks_tests.rs"]
mod tests;
