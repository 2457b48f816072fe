//! Decides from a workload's state what to restart next and when a rollout is complete.

use std::num::NonZeroUsize;

use super::state::{PodState, Workload};
use crate::cluster::wait::Progress;
use crate::cluster::workloads::CENTRAL;

/// The next step of restarting a DaemonSet's pods.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Delete these pods; `left` includes them.
    Restart { pods: Vec<PodState>, left: usize },
    /// This node must recover first.
    Await(String),
    /// Only these pods on unreachable nodes are still outdated.
    Finish(Vec<PodState>),
}

const UNOBSERVED: &str = "Kubernetes has not processed the latest change yet";

fn is_outdated(pod: &PodState) -> bool {
    !pod.current && !pod.terminating && !pod.skipped
}

/// The pods to restart, in order. Broken ones are first: restarting them costs nothing and may fix them.
pub(super) fn outdated(workload: &Workload) -> Vec<&PodState> {
    let mut pods: Vec<_> = workload.pods.iter().filter(|pod| is_outdated(pod) && !pod.unreachable).collect();
    pods.sort_by_key(|pod| (pod.unready.is_none(), &pod.node));
    pods
}

pub(super) fn outdated_and_down(workload: &Workload) -> Vec<PodState> {
    workload.pods.iter().filter(|pod| is_outdated(pod) && pod.unreachable).cloned().collect()
}

pub(super) fn next(workload: &Workload, parallel: NonZeroUsize) -> Progress<Step> {
    if !workload.observed {
        return Progress::pending(UNOBSERVED.to_owned());
    }
    let outdated = outdated(workload);
    if outdated.is_empty() {
        return Progress::Done(Step::Finish(outdated_and_down(workload)));
    }
    if workload.pods.len() < workload.desired {
        return Progress::pending(format!("only {} of {} pods exist", workload.pods.len(), workload.desired));
    }
    let is_recovering = |pod: &&PodState| match pod.unreachable {
        // The node went down after its update, perhaps because of it.
        true => pod.current && !pod.terminating,
        false => pod.terminating || (pod.current && (pod.unready.is_some() || pod.network_problem.is_some())),
    };
    Progress::Done(match workload.pods.iter().filter(|pod| !pod.skipped).find(is_recovering) {
        Some(pod) => Step::Await(pod.node.clone()),
        None => Step::Restart {
            left: outdated.len(),
            pods: outdated.into_iter().take(parallel.get()).cloned().collect(),
        },
    })
}

fn pod_problem(pod: &PodState) -> Option<String> {
    let problem = match (pod.terminating, pod.current) {
        (true, _) => "terminating",
        (false, false) => "outdated",
        (false, true) => pod.unready.as_deref()?,
    };
    Some(format!("{pod} is {problem}"))
}

/// What keeps a node from counting as restarted and healthy.
pub(super) fn node_problem(workload: &Workload, node: &str) -> Option<String> {
    let mut pods = workload.pods.iter().filter(|pod| pod.node == node).peekable();
    if pods.peek().is_none() {
        // Unless one is missing, the node was deleted or is no longer selected.
        return (workload.pods.len() < workload.desired).then(|| format!("node {node} has no pod yet"));
    }
    pods.find_map(|pod| match pod.unreachable {
        true => Some(format!("node {node} is unreachable")),
        false => pod_problem(pod).or_else(|| Some(format!("node {node}: {}", pod.network_problem.as_ref()?))),
    })
}

/// Whether all pods that can run are up to date and ready.
pub(super) fn rolled_out(workload: &Workload) -> Progress<()> {
    if !workload.observed {
        return Progress::pending(UNOBSERVED.to_owned());
    }
    let (desired, pods) = (workload.desired, &workload.pods);
    let running = || pods.iter().filter(|pod| !pod.is_left_out() && !pod.node.is_empty());
    let finished = running().filter(|pod| pod_problem(pod).is_none()).count();
    let left_out = pods.iter().filter(|pod| pod.is_left_out()).count();
    let unscheduled = || pods.iter().filter(|pod| pod.node.is_empty());
    // A replica may have nowhere to go while a node is down.
    let excused = left_out + unscheduled().count().min(workload.unreachable_nodes);
    let least = match workload.name {
        CENTRAL => desired / 2 + 1,
        _ => 1,
    };
    let needed = desired.saturating_sub(excused).max(least.min(desired));
    let problem = match running().find_map(pod_problem) {
        None if finished >= needed => return Progress::Done(()),
        None => unscheduled().find_map(pod_problem),
        problem => problem,
    };
    let mut reasons = vec![format!("{finished} of {desired} pods are up to date and ready")];
    reasons.extend(problem);
    reasons.extend(
        pods.iter().find(|pod| pod.unreachable).map(|pod| format!("node {} is unreachable", pod.node)),
    );
    Progress::Pending { finished, reason: reasons.join("; ") }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;
    use crate::cluster::workloads::{CONTROLLER, DAEMON, Name, OVS};

    /// Three desired pods. Those in the comma-separated list are on n1, n2 and so on, and described by words.
    fn workload(name: Name, pods: &str) -> Workload {
        let pod = |(index, words): (usize, &str)| PodState {
            name: format!("p{}", index + 1),
            node: if words.contains("pending") { String::new() } else { format!("n{}", index + 1) },
            current: words.contains("new"),
            terminating: words.contains("terminating"),
            unready: (words.contains("unready") || words.contains("pending")).then(|| "not ready".to_owned()),
            network_problem: words.contains("no-network").then(|| "no network".to_owned()),
            unreachable: words.contains("down"),
            skipped: words.contains("skipped"),
            ..PodState::default()
        };
        let unreachable_nodes = pods.matches("down").count();
        let pods = pods.split(',').enumerate().map(pod).collect();
        Workload { name, observed: true, desired: 3, pods, unreachable_nodes }
    }

    #[rstest]
    #[case::unchanged("new, new, new", "finish")]
    #[case::unchanged_with_a_dead_node("new, new down, new", "finish")]
    #[case::in_order("new, old, old", "restart n2")]
    #[case::broken_first("old, old, old unready", "restart n3")]
    #[case::past_a_dead_node("old down, old, old", "restart n2")]
    #[case::dead_nodes_last("old down, new, new", "finish n1")]
    #[case::dead_since_the_last_upgrade("new down terminating, old, old", "restart n2")]
    #[case::another_run_is_at_work("old terminating, old, old", "await n1")]
    #[case::replacement_missing("old, old", "pending")]
    #[case::repeated_after_a_failure("new unready, old, old", "await n1")]
    #[case::network_broke("new no-network, old, old", "await n1")]
    #[case::node_died_of_it("new down, old, old", "await n1")]
    #[case::failure_skipped("new unready skipped, old, old", "restart n2")]
    #[case::skipped_stays("old skipped, old down skipped, new", "finish")]
    fn next_step(#[case] pods: &str, #[case] expected: &str) {
        let step = match next(&workload(OVS, pods), NonZeroUsize::MIN) {
            Progress::Pending { .. } => "pending".to_owned(),
            Progress::Done(Step::Restart { pods, .. }) => {
                pods.iter().fold("restart".to_owned(), |text, pod| text + " " + &pod.node)
            }
            Progress::Done(Step::Await(node)) => format!("await {node}"),
            Progress::Done(Step::Finish(pods)) => {
                pods.iter().fold("finish".to_owned(), |text, pod| text + " " + &pod.node)
            }
        };
        assert_eq!(step, expected);
    }

    #[test]
    fn a_batch_starts_only_when_the_last_has_recovered() {
        let (two, old) = (NonZeroUsize::new(2).unwrap(), workload(OVS, "old, old, old"));
        assert_eq!(next(&old, two), Progress::Done(Step::Restart { pods: old.pods[..2].to_vec(), left: 3 }));
        assert_eq!(
            next(&workload(OVS, "new, new unready, old"), two),
            Progress::Done(Step::Await("n2".into()))
        );
    }

    #[test]
    fn nothing_is_decided_from_a_stale_status() {
        let stale = Workload { observed: false, ..workload(OVS, "new, new, new") };
        assert!(matches!(next(&stale, NonZeroUsize::MIN), Progress::Pending { .. }));
        assert!(matches!(rolled_out(&stale), Progress::Pending { .. }));
    }

    #[rstest]
    #[case("old, old, new", None)]
    #[case("old, old", Some("node n3 has no pod yet"))]
    #[case("old, old, old terminating", Some("pod p3 on node n3 is terminating"))]
    #[case("old, old, new unready", Some("pod p3 on node n3 is not ready"))]
    #[case("old, old, new no-network", Some("node n3: no network"))]
    #[case("old, old, new down", Some("node n3 is unreachable"))]
    fn recovery(#[case] pods: &str, #[case] expected: Option<&str>) {
        assert_eq!(node_problem(&workload(OVS, pods), "n3").as_deref(), expected);
    }

    #[rstest]
    #[case(CENTRAL, "new, new, new", true)]
    #[case(CENTRAL, "new, new, old", false)]
    #[case(CENTRAL, "new, new", false)]
    #[case(CENTRAL, "new, new, new unready", false)]
    #[case(CENTRAL, "new, new, new pending", false)]
    #[case::dead_member(CENTRAL, "new, new, new down", true)]
    #[case::evicted_member(CENTRAL, "new, new, new down terminating, new pending", true)]
    #[case::replacement_starting(CENTRAL, "new, new, new down terminating, new unready", false)]
    #[case::no_quorum(CENTRAL, "new, new down, new down", false)]
    #[case::stalled(CENTRAL, "old, old, old down terminating, new pending", false)]
    #[case(CONTROLLER, "new, old down, old down", true)]
    #[case(CONTROLLER, "new down, new down, new down", false)]
    #[case(DAEMON, "new, old down, old skipped", true)]
    #[case(DAEMON, "new, old down, old", false)]
    fn completion(#[case] name: Name, #[case] pods: &str, #[case] done: bool) {
        assert_eq!(rolled_out(&workload(name, pods)) == Progress::Done(()), done);
    }
}
