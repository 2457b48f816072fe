//! Node sysctls, set in the calling thread's network namespace.
//!
//! The changes are narrower than Kube-OVN's. The reverse-path filter is loosened on `ovn0` only, not disabled
//! everywhere. Enabling IPv6 forwarding makes the kernel ignore router advertisements, so `accept_ra` is raised to
//! preserve a default route learned from them.

use std::collections::BTreeSet;
use std::fs;
use std::io;

use crate::host::firewall::Family;
use crate::host::sys::{SysctlOutcome, write_sysctl};

/// Enables IP forwarding. Returns the changed settings as `path=value`.
///
/// # Errors
/// If a write fails for a reason other than permissions or an unsupported family.
pub fn enable_forwarding(families: &BTreeSet<Family>) -> io::Result<Vec<String>> {
    let mut changed = Vec::new();
    if families.contains(&Family::V4) {
        set("net/ipv4/ip_forward", "1", &mut changed)?;
    }
    if families.contains(&Family::V6) {
        if read("net/ipv6/conf/all/forwarding").as_deref() == Some("0") {
            for link in listening_links() {
                // 2: accept router advertisements even when forwarding.
                set(&format!("net/ipv6/conf/{link}/accept_ra"), "2", &mut changed)?;
            }
        }
        set("net/ipv6/conf/all/forwarding", "1", &mut changed)?;
    }
    Ok(changed)
}

/// Allows asymmetric routing on `link` (`ovn0`), as with a gateway on another node. The kernel uses the greater of
/// this value and the one for all links, so 2 (loose) overrides a strict default (1).
///
/// # Errors
/// If the write fails for a reason other than permissions.
pub fn loosen_reverse_path(link: &str) -> io::Result<SysctlOutcome> {
    write_sysctl(&format!("net/ipv4/conf/{link}/rp_filter"), "2")
}

fn set(path: &str, value: &str, changed: &mut Vec<String>) -> io::Result<()> {
    if write_sysctl(path, value)? == SysctlOutcome::Written {
        changed.push(format!("{path}={value}"));
    }
    Ok(())
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/sys/{path}")).ok().map(|text| text.trim().to_owned())
}

/// Links that would stop accepting router advertisements once forwarding is on.
fn listening_links() -> Vec<String> {
    let Ok(links) = fs::read_dir("/proc/sys/net/ipv6/conf") else { return Vec::new() };
    links
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|link| !matches!(link.as_str(), "all" | "default" | "lo"))
        .filter(|link| read(&format!("net/ipv6/conf/{link}/accept_ra")).as_deref() == Some("1"))
        .collect()
}
