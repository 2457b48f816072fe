//! Installs missing Debian packages. It checks for programs, not packages, so another vendor's containerd is
//! accepted.

use anyhow::{Result, bail};

use crate::progress::{say, step};
use crate::run::{command, find_program, run};

/// Programs the lab runs, with the Debian package that brings each.
const PROGRAMS: &[(&str, &str)] = &[
    ("containerd", "containerd"),
    ("containerd-shim-runc-v2", "containerd"),
    ("ctr", "containerd"),
    ("runc", "runc"),
    ("iptables", "iptables"),
    ("ipset", "ipset"),
    ("nft", "nftables"),
    ("conntrack", "conntrack"),
    ("busybox", "busybox"),
    ("buildah", "buildah"),
    ("mmdebstrap", "mmdebstrap"),
    ("ip", "iproute2"),
    ("ethtool", "ethtool"),
    ("nsenter", "util-linux"),
    ("mount", "mount"),
    ("pgrep", "procps"),
    ("curl", "curl"),
    ("ping", "iputils-ping"),
    ("iperf3", "iperf3"),
    ("tcpdump", "tcpdump"),
    ("strace", "strace"),
    ("jq", "jq"),
];

/// Packages without a program of their own: certificates for the package
/// registries, and the keys that Debian signs its releases with.
const DATA: &[(&str, &str)] = &[
    ("/etc/ssl/certs/ca-certificates.crt", "ca-certificates"),
    ("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"),
];

/// Installs what is missing, which requires Debian and root.
pub fn ensure() -> Result<()> {
    ensure_programs(&[])
}

/// As [`ensure`], with more programs and their packages.
pub fn ensure_programs(more: &[(&'static str, &'static str)]) -> Result<()> {
    let mut missing: Vec<&str> = PROGRAMS
        .iter()
        .chain(more)
        .filter(|(program, _)| find_program(program).is_none())
        .chain(DATA.iter().filter(|(file, _)| !std::path::Path::new(file).exists()))
        .map(|(_, package)| *package)
        .collect();
    missing.sort_unstable();
    missing.dedup();
    if missing.is_empty() {
        return Ok(());
    }
    if find_program("apt-get").is_none() {
        bail!("these programs' packages are missing, and there is no apt-get: {}", missing.join(" "));
    }
    say(format!("packages to install: {}", missing.join(" ")));
    step("apt-get update", || run("apt-get", ["update", "-q"]))?;
    step("apt-get install", || {
        let mut install = command("apt-get", ["install", "-q", "-y", "--no-install-recommends"]);
        install.args(&missing).env("DEBIAN_FRONTEND", "noninteractive");
        crate::run::check(&mut install)
    })
}
