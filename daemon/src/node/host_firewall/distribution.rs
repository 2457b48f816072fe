//! The ports through which a Kubernetes distribution administers and joins its nodes.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// The node's own root, since the daemon shares its processes.
pub(super) const NODE_ROOT: &str = "/proc/1/root";

/// Where Talos serves the names outside the cluster to CoreDNS.
pub(super) const TALOS_RESOLVER: IpAddr = IpAddr::V4(Ipv4Addr::new(169, 254, 116, 108));

/// A protocol, as nft names it, and a port.
pub(super) type Port = (&'static str, u16);

/// Talos' API, its certificate service and KubeSpan.
const TALOS: &[Port] = &[("tcp", 50_000), ("tcp", 50_001), ("udp", 51_820)];
/// Konnectivity and the API for joining controllers.
const K0S: &[Port] = &[("tcp", 8132), ("tcp", 9443)];
/// Dqlite and the cluster agent.
const MICROK8S: &[Port] = &[("tcp", 19_001), ("tcp", 25_000)];

/// Those of the distribution that is installed below `root`. Elsewhere, other software uses the same ports.
pub(super) fn ports(root: &Path) -> &'static [Port] {
    let release = std::fs::read_to_string(root.join("etc/os-release")).unwrap_or_default();

    if release.lines().any(|line| line.replace('"', "") == "ID=talos") {
        TALOS
    } else if root.join("run/k0s").is_dir() {
        K0S
    } else if root.join("var/snap/microk8s").is_dir() {
        MICROK8S
    } else {
        &[]
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case("ID=talos\n", "run", TALOS)]
    #[case("NAME=\"Talos\"\nID=\"talos\"\n", "run", TALOS)]
    #[case("ID=debian\n", "run/k0s", K0S)]
    #[case("ID=ubuntu\n", "var/snap/microk8s", MICROK8S)]
    #[case("ID=debian\nVARIANT_ID=talos\n", "run", &[])]
    fn only_the_installed_distribution_counts(
        #[case] release: &str,
        #[case] folder: &str,
        #[case] expected: &[Port],
    ) {
        let root = tempfile::tempdir().unwrap();
        for folder in ["etc", folder] {
            std::fs::create_dir_all(root.path().join(folder)).unwrap();
        }
        std::fs::write(root.path().join("etc/os-release"), release).unwrap();

        assert_eq!(ports(root.path()), expected);
    }
}
