//! The names of Weir's workloads, and which of them are installed.

use std::fmt;

use anyhow::Result;
use k8s_openapi::api::apps::v1::DaemonSet;

use super::Connection;

/// One of Weir's workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) name: &'static str,
    pub(crate) is_daemon_set: bool,
}

pub(crate) const CENTRAL: Name = Name { name: "ovn-central", is_daemon_set: false };
pub(crate) const OVS: Name = Name { name: "ovs-ovn", is_daemon_set: true };
/// It replaces [`OVS`] on DPDK nodes, and exists only with the chart value `dpdk.enabled`.
pub(crate) const OVS_DPDK: Name = Name { name: "ovs-ovn-dpdk", is_daemon_set: true };
pub(crate) const CONTROLLER: Name = Name { name: "kube-ovn-controller", is_daemon_set: false };
pub(crate) const DAEMON: Name = Name { name: "kube-ovn-cni", is_daemon_set: true };
pub(crate) const IPSEC: Name = Name { name: "ovn-ipsec", is_daemon_set: true };

/// Selects the pods of both DaemonSets that run Open vSwitch.
pub(crate) const SWITCH_PODS: &str = "app in (ovs,ovs-dpdk)";
/// Selects the pods of the databases, the switches, the controller and the daemon.
pub(crate) const MAIN_PODS: &str = "app in (ovn-central,ovs,ovs-dpdk,kube-ovn-controller,kube-ovn-cni)";

/// The DaemonSets that run Open vSwitch: [`OVS`], and [`OVS_DPDK`] if it is installed.
pub(crate) async fn switches(connection: &Connection<'_>) -> Result<Vec<Name>> {
    let dpdk = connection.api::<DaemonSet>().get_opt(OVS_DPDK.name).await?;
    Ok([OVS].into_iter().chain(dpdk.map(|_| OVS_DPDK)).collect())
}

impl Name {
    /// `KIND/NAME`, as kubectl takes it.
    pub(crate) fn with_kind(self) -> String {
        let kind = if self.is_daemon_set { "daemonset" } else { "deployment" };
        format!("{kind}/{self}")
    }

    pub(crate) fn is_switch(self) -> bool {
        self == OVS || self == OVS_DPDK
    }

    /// The `app` label of its pods.
    pub(crate) fn app(self) -> &'static str {
        match self {
            OVS => "ovs",
            OVS_DPDK => "ovs-dpdk",
            _ => self.name,
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
