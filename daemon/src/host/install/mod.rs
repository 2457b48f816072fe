//! Installation of CNI plugins, the CNI configuration and sysctls on the node.
//!
//! Files are replaced atomically and only if they differ. The init container calls [`prepare_node`] for the plugins
//! and sysctls. The daemon installs the [`conflist`] once it can serve, which makes the node Ready.

mod atomic;
pub(crate) mod chain;
pub(crate) mod conflist;
mod plugins;
mod sysctl;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

pub(crate) use atomic::{Outcome, replace};
pub use plugins::Installed;
pub(crate) use plugins::{install_kubectl, install_plugins};
pub use sysctl::{enable_forwarding, loosen_reverse_path};

use crate::host::firewall::Family;

/// Where the kubectl plugin is installed, if the node's directory is mounted there.
const KUBECTL_FOLDER: &str = "/usr/local/bin";

/// Installs the plugins from `source` into `plugins` and enables forwarding for the families in `pod_ips`
/// (`POD_IPS`). Returns log lines.
///
/// # Errors
/// If the `kube-ovn` plugin cannot be installed, or a sysctl fails for a reason other than permissions.
pub fn prepare_node(source: &Path, plugins: &Path, pod_ips: &str) -> io::Result<Vec<String>> {
    let mut done = Vec::new();
    for installed in install_plugins(source, plugins)? {
        done.push(format!("plugin {}: {}", installed.name, installed.what));
    }
    if let Some(installed) = install_kubectl(source, Path::new(KUBECTL_FOLDER))? {
        done.push(format!("kubectl plugin {}: {}", installed.name, installed.what));
    }
    for change in enable_forwarding(&families(pod_ips))? {
        done.push(format!("sysctl {change}"));
    }
    Ok(done)
}

fn families(pod_ips: &str) -> BTreeSet<Family> {
    pod_ips.split(',').filter_map(|ip| ip.trim().parse().ok()).map(|ip| Family::of(&ip)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_of_a_pod() {
        assert_eq!(families("172.30.0.11,fd00::1"), BTreeSet::from([Family::V4, Family::V6]));
        assert_eq!(families("fd00::1"), BTreeSet::from([Family::V6]));
        assert!(families("").is_empty());
    }
}
