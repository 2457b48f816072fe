//! Locates the diagnostics socket of the controller or a daemon.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::cluster::{Cluster, Container};

/// The controller's socket in its pod.
const CONTROLLER_SOCKET: &str = "/run/kube-ovn/controller.sock";
/// The agent's socket in its pod and on its node.
const DAEMON_SOCKET: &str = "/run/kube-ovn/daemon.sock";

/// Where to send a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A local socket.
    Local(PathBuf),
    /// A socket in a pod, reached through that pod's `weir`.
    Pod(Container, &'static str),
}

impl Target {
    /// The process at a socket, a node's daemon, or else the leading controller. Inside a controller's pod, that is
    /// the controller itself, with no cluster access needed.
    pub(crate) fn find(cluster: &Cluster, socket: Option<&Path>, node: Option<&str>) -> Result<Self> {
        match (socket, node) {
            (Some(socket), _) => Ok(Self::Local(socket.into())),
            (_, Some(node)) => Ok(Self::Pod(cluster.daemon(node)?, DAEMON_SOCKET)),
            _ => find_controller(cluster, Path::new(CONTROLLER_SOCKET)),
        }
    }
}

/// Whether this program runs in the pod of a live controller.
pub(crate) fn is_beside_controller() -> bool {
    UnixStream::connect(CONTROLLER_SOCKET).is_ok()
}

fn find_controller(cluster: &Cluster, local: &Path) -> Result<Target> {
    // The file outlives a controller that was killed.
    if UnixStream::connect(local).is_ok() {
        return Ok(Target::Local(local.into()));
    }
    let pod = leader(cluster)?;
    Ok(Target::Pod(Container { pod, container: "kube-ovn-controller" }, CONTROLLER_SOCKET))
}

/// The pod of the leading controller, or any controller's when none leads.
fn leader(cluster: &Cluster) -> Result<String> {
    const LABEL: &str = "app=kube-ovn-controller";
    let holder = cluster.output(&[
        "get",
        "lease",
        "kube-ovn-controller",
        "--ignore-not-found",
        "--output",
        "jsonpath={.spec.holderIdentity}",
    ])?;
    let pods = cluster.output(&[
        "get",
        "pods",
        "--selector",
        LABEL,
        "--output",
        "jsonpath={.items[*].metadata.name}",
    ])?;
    match leading(&holder, &pods) {
        Some(pod) => Ok(pod.to_owned()),
        None => cluster.pod(LABEL, None),
    }
}

/// The holder's identity begins with its pod's name.
fn leading<'a>(holder: &str, pods: &'a str) -> Option<&'a str> {
    pods.split_whitespace().find(|pod| {
        holder
            .strip_prefix(pod)
            .is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '-'))
    })
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[test]
    fn a_local_socket_counts_only_while_something_listens() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("controller.sock");
        let cluster = Cluster::new("echo".into(), "kube-system".into());
        let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert_eq!(find_controller(&cluster, &socket).unwrap(), Target::Local(socket.clone()));
        drop(listener);
        assert!(socket.exists());
        assert!(matches!(find_controller(&cluster, &socket).unwrap(), Target::Pod(..)));
    }

    #[rstest]
    #[case("c-abc", "c-xyz c-abc", Some("c-abc"))]
    #[case("c-abc_0f2e", "c-xyz c-abc", Some("c-abc"))]
    #[case("c-abcd", "c-abc", None)]
    #[case("", "c-abc", None)]
    fn the_leader_is_the_holder(#[case] holder: &str, #[case] pods: &str, #[case] pod: Option<&str>) {
        assert_eq!(leading(holder, pods), pod);
    }
}
