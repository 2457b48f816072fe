//! The names of Weir's workloads.

use std::fmt;

/// One of Weir's workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) name: &'static str,
    pub(crate) is_daemon_set: bool,
}

pub(crate) const CENTRAL: Name = Name { name: "ovn-central", is_daemon_set: false };
pub(crate) const OVS: Name = Name { name: "ovs-ovn", is_daemon_set: true };
pub(crate) const CONTROLLER: Name = Name { name: "kube-ovn-controller", is_daemon_set: false };
pub(crate) const DAEMON: Name = Name { name: "kube-ovn-cni", is_daemon_set: true };
pub(crate) const IPSEC: Name = Name { name: "ovn-ipsec", is_daemon_set: true };

impl Name {
    /// The `app` label of its pods.
    pub(crate) fn app(self) -> &'static str {
        if self == OVS { "ovs" } else { self.name }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
