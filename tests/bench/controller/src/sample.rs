//! The measurements of a run, as stored in its JSON file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What was measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Creating pods.
    Create,
    /// Deleting pods.
    Delete,
    /// Creating Services.
    Services,
    /// Creating NetworkPolicies.
    Policies,
    /// Creating pods one at a time.
    OnePod,
    /// Starting the controller while a new pod waits.
    Restart,
    /// Killing the northbound database's leader and then creating a pod.
    LeaderChange,
}

/// One measurement. Times end when the last object is done; all else includes the work that follows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    /// What was measured.
    pub step: Step,
    /// Whether each app had a Service and a NetworkPolicy.
    pub loaded: bool,
    /// The objects created or deleted.
    pub objects: usize,
    /// The pods that existed before.
    pub pods_before: usize,
    /// Whether the null writer stood in for the controller.
    pub null: bool,
    /// From the first request until the last object was done.
    pub seconds: f64,
    /// The median time from an object's request until it was done.
    pub p50_ms: f64,
    /// The 99th percentile of that time.
    pub p99_ms: f64,
    /// The controller's CPU time.
    pub controller_cpu_s: f64,
    /// The CPU time of northd.
    pub northd_cpu_s: f64,
    /// The CPU time of the API server and etcd.
    pub api_cpu_s: f64,
    /// The controller's peak resident memory.
    pub peak_kib: f64,
    /// Its resident memory afterwards.
    pub resident_kib: f64,
    /// Its northbound transactions.
    pub transactions: u64,
    /// Its API writes, by verb and resource.
    pub api_writes: BTreeMap<String, u64>,
    /// ACL rows inserted, changed or deleted.
    pub acl_changes: u64,
    /// The change in the number of logical flows.
    pub logical_flows: i64,
    /// Whether the controller was still busy when the benchmark stopped waiting for it.
    pub still_busy: bool,
}

/// All measurements of one controller.
#[derive(Debug, Serialize, Deserialize)]
pub struct Run {
    /// The controller's name in tables and plots.
    pub name: String,
    /// The processor, memory and kernel.
    pub machine: String,
    /// The measurements, in the order taken.
    pub samples: Vec<Sample>,
}
