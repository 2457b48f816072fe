//! Raises machine-wide sysctls for the first lab, and restores them after the last.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::state::{read_json, write_json};
use crate::{cache, netns};

/// Minimum values. Each kubelet, containerd and watching pod uses inotify instances, and neighbour tables are
/// shared by all namespaces. User-Mode Linux maps each page of a process separately.
const SETTINGS: &[(&str, u64)] = &[
    ("fs/inotify/max_user_instances", 8192),
    ("fs/inotify/max_user_watches", 524_288),
    ("net/ipv4/neigh/default/gc_thresh3", 8192),
    ("net/ipv6/neigh/default/gc_thresh3", 8192),
    ("vm/max_map_count", 1 << 20),
];

/// One file per machine. Like the settings, it does not survive a reboot.
fn saved_file() -> PathBuf {
    PathBuf::from("/run/weir-lab-machine.json")
}

fn setting(name: &str) -> PathBuf {
    Path::new("/proc/sys").join(name)
}

/// Raises settings that are too low. The first lab saves the old values.
pub fn prepare() -> Result<()> {
    let mut saved: BTreeMap<String, u64> =
        if saved_file().exists() { read_json(&saved_file())? } else { BTreeMap::new() };
    for &(name, least) in SETTINGS {
        let Ok(text) = fs::read_to_string(setting(name)) else { continue };
        let now: u64 = text.trim().parse().with_context(|| format!("{name} is {text:?}"))?;
        if now < least {
            saved.entry(name.to_owned()).or_insert(now);
            write_json(&saved_file(), &saved)?;
            fs::write(setting(name), least.to_string()).with_context(|| format!("cannot set {name}"))?;
        }
    }
    Ok(())
}

/// Restores the settings if no lab is left.
pub fn restore() -> Result<()> {
    if !saved_file().exists() || netns::any_lab() {
        return Ok(());
    }
    let saved: BTreeMap<String, u64> = read_json(&saved_file())?;
    for (name, value) in saved {
        fs::write(setting(&name), value.to_string()).with_context(|| format!("cannot restore {name}"))?;
    }
    cache::remove(&saved_file())
}
