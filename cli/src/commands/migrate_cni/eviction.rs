//! Evicts the pods of a node that are still on the other side.
//!
//! The API server enforces disruption budgets. Besides, each workload loses one ready pod at a time, so one without a
//! budget stays available too. The node stays schedulable, since a replacement may fit nowhere else.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, bail};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use super::helpers;
use super::owners::Owner;
use super::record::{Record, Side};
use super::workloads::{self, LOSSES, owner};
use crate::cluster::wait::Progress;
use crate::cluster::{Api, MetaExt, PodExt};
use crate::util::output::first_few;

/// What can be done now.
#[derive(Debug, Default)]
pub(super) struct Round<'a> {
    pub(super) evict: Vec<&'a Pod>,
    /// Why the node is not done yet, apart from those.
    pub(super) waiting: Vec<Reason>,
}

/// Why a node is not done yet.
#[derive(Debug)]
pub(super) enum Reason {
    /// The pod with this name is being deleted. That needs no attention, so only a timeout reports it.
    Terminating(String),
    Other(String),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Terminating(pod) => write!(f, "pod {pod} is terminating"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

fn is_serving(pod: &Pod) -> bool {
    pod.is_ready() && pod.metadata.deletion_timestamp.is_none()
}

fn replicas<'a>(pods: &'a [Pod], uid: &'a str) -> impl Iterator<Item = &'a Pod> {
    pods.iter().filter(move |pod| owner(pod).is_some_and(|owner| owner.uid == uid))
}

/// Chooses among the `leaving` pods, and adds their workloads to the record.
///
/// `desired` is asked for the count of a workload that has lost a pod and has no replacement.
pub(super) fn round<'a>(
    pods: &[Pod],
    leaving: &[&'a Pod],
    destination: Side,
    record: &mut Record,
    desired: impl Fn(&Owner) -> Result<Option<usize>>,
) -> Result<Round<'a>> {
    let serving = |uid: &str| replicas(pods, uid).filter(|pod| is_serving(pod)).count();
    for pod in leaving {
        if let Some((reference, workload)) = owner(pod).zip(Owner::of(pod)) {
            record.replicas.entry(reference.uid.clone()).or_insert_with(|| serving(&reference.uid));
            record.owners.insert(reference.uid.clone(), workload);
        }
    }

    let mut round = Round::default();
    let mut disrupted = BTreeSet::new();
    for (uid, before) in record.replicas.iter().filter(|(uid, count)| serving(uid) < **count) {
        let reason = if let Some(pod) = replicas(pods, uid).find(|pod| !is_serving(pod)) {
            let name = pod.metadata.full_name();
            match pod.unready() {
                Some(state) => Reason::Other(format!("pod {name} is {state}")),
                None => Reason::Terminating(name),
            }
        } else {
            let Some(workload) = record.owners.get(uid) else { continue };
            let now = serving(uid);
            Reason::Other(match desired(workload)? {
                Some(count) if now >= count => continue,
                Some(count) => format!("{workload} has {now} of its {count} pods; see its events"),
                // No further eviction can harm it.
                None if replicas(pods, uid).all(|pod| Side::of_pod(pod) == Some(destination)) => continue,
                None => format!(
                    "{workload} has {now} of its former {before} pods; if it was scaled down, restart its old pods yourself"
                ),
            })
        };
        round.waiting.push(reason);
        disrupted.insert(uid);
    }

    for pod in leaving {
        let name = pod.metadata.full_name();
        let loss = LOSSES.iter().find(|loss| (loss.affects)(pod) && !record.allowed.contains(loss.name));

        if pod.metadata.deletion_timestamp.is_some() {
            round.waiting.push(Reason::Terminating(name));
        } else if workloads::is_static(pod) {
            round.waiting.push(Reason::Other(format!("restart the static pod {name}")));
        } else if let Some(loss) = loss {
            round.waiting.push(Reason::Other(format!("evicting pod {name} needs --allow {}", loss.name)));
        } else if !pod.is_ready() || owner(pod).is_none_or(|owner| disrupted.insert(&owner.uid)) {
            round.evict.push(pod);
        }
    }
    Ok(round)
}

/// Why a wait has ended.
enum Change {
    /// Only the pods with these addresses remain.
    Remaining(Vec<String>),
    /// No pod remains, and all replacements are ready.
    Complete,
    TakenOver,
}

/// Moves the node's pods to a side. The timeout starts again whenever one has gone.
pub(super) fn run(api: &Api, record: &mut Record, node: &str, side: Side) -> Result<()> {
    let network = if side == Side::Weir { record.network.clone() } else { "kube-ovn".into() };
    let mut remaining = None;
    let mut told = BTreeSet::new();

    loop {
        let change = api.wait(&format!("the pods of node {node}"), || {
            step(api, record, node, side, remaining.as_deref(), &mut told)
        })?;
        match change {
            Change::Remaining(addresses) => {
                let kept = addresses.iter().map(String::as_str);
                helpers::run(api, node, &["release", &network].into_iter().chain(kept).collect::<Vec<_>>())?;
                remaining = Some(addresses);
            }
            Change::Complete => return Ok(()),
            Change::TakenOver => bail!("another `weir migrate-cni` has taken over"),
        }
    }
}

fn step(
    api: &Api,
    record: &mut Record,
    node: &str,
    side: Side,
    remaining: Option<&[String]>,
    told: &mut BTreeSet<String>,
) -> Result<Progress<Change>> {
    if !record.is_current(api.cluster)? {
        return Ok(Progress::Done(Change::TakenOver));
    }

    let pods = workloads::pods(api.cluster)?;
    let on_node = pods.iter().filter(|pod| pod.node_name() == node);
    let leaving: Vec<_> = on_node.filter(|pod| Side::of_pod(pod) == Some(side.other())).collect();
    let addresses: Vec<_> = leaving.iter().flat_map(|pod| pod.ips()).map(String::from).collect();
    if remaining != Some(&addresses) {
        return Ok(Progress::Done(Change::Remaining(addresses)));
    }

    let known = record.owners.len();
    let Round { evict, mut waiting } =
        round(&pods, &leaving, side, record, |owner| owner.desired(api.cluster))?;
    if record.owners.len() > known {
        record.save(api)?;
    }

    for pod in evict {
        let name = pod.metadata.full_name();
        let outcome = match request(api, pod) {
            Ok(()) => format!("evicted pod {name}"),
            Err(error) => format!("failed to evict pod {name}: {error:#}"),
        };
        waiting.insert(0, Reason::Other(outcome));
    }
    for reason in &waiting {
        if let Reason::Other(line) = reason
            && told.insert(line.clone())
        {
            eprintln!("  {line}");
        }
    }

    let waiting: Vec<_> = waiting.iter().map(Reason::to_string).collect();
    Ok(if waiting.is_empty() {
        Progress::Done(Change::Complete)
    } else {
        Progress::pending(first_few(&waiting, 3))
    })
}

fn request(api: &Api, pod: &Pod) -> Result<()> {
    let metadata = &pod.metadata;
    let path = format!("--raw=/api/v1/namespaces/{}/pods/{}/eviction", metadata.namespace(), metadata.name());
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": metadata.name},
        "deleteOptions": {"preconditions": {"uid": metadata.uid}},
    });
    api.cluster.pipe(&["create", &path, "--filename=-"], eviction.to_string().as_bytes()).map(drop)
}
