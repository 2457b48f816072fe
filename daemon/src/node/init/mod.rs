//! The loop that initialises and maintains the node.
//!
//! It sets the chassis annotation, the encapsulation settings, the tunnel bridge (userspace datapath), `ovn0` and
//! the `NetworkUnavailable` condition, and publishes the [`NodeNetwork`](crate::pod::plug::NodeNetwork) that ADD
//! needs. No failure ends the process: each is recorded with a remedy in [`NodeStatus`] and retried.

mod bridge;
mod join;
mod ovn0;
mod report;
mod run;
pub mod tunnel;

use std::collections::BTreeMap;

use crate::ovs::{OVN0, Ovs};

pub(crate) use ovn0::Join;
pub(crate) use run::Initialiser;
pub use run::Inputs;

/// Why a step cannot be completed yet.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct StepError {
    /// The step.
    pub(crate) step: &'static str,
    /// What is missing.
    pub reason: String,
    /// What an operator can do about it.
    pub remedy: String,
}

impl StepError {
    /// A reason and its remedy.
    pub fn new(step: &'static str, reason: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { step, reason: reason.into(), remedy: remedy.into() }
    }
}

/// Waits until ovs-vswitchd has applied the database, including `interface`. It sets an internal interface's MAC by
/// taking the link down and up shortly after creating it, which would drop any configuration made in between.
///
/// # Errors
/// On timeout.
pub(crate) async fn acted(ovs: &Ovs, step: &'static str, interface: &str) -> Result<(), StepError> {
    if ovs.applied().await {
        return Ok(());
    }
    let reason = format!("ovs-vswitchd has not applied the configuration of interface {interface}");
    Err(StepError::new(step, reason, "is ovs-vswitchd running, and does `ovs-appctl version` answer?"))
}

impl std::fmt::Display for StepError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.step, self.reason)?;
        if self.remedy.is_empty() { Ok(()) } else { write!(f, " ({})", self.remedy) }
    }
}

/// The node's initialisation status.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct NodeStatus {
    /// Every step is done.
    pub ready: bool,
    /// Steps that are not, by name.
    pub missing: BTreeMap<&'static str, StepError>,
    /// The tunnel interface in use.
    pub tunnel_interface: Option<String>,
    /// Its address.
    pub encap_ip: Option<String>,
    /// MTU of pods.
    pub mtu: Option<u32>,
    /// The userspace datapath is in use.
    pub userspace: bool,
    /// The join gateways answer; unknown until they were asked.
    pub gateway_reachable: Option<bool>,
}
