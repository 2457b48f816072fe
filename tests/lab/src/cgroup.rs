//! A lab's cgroups, version 1 or 2. Names are relative to the hierarchy's root.
//!
//! Every process that a lab starts, including pods, is in one of its cgroups, so they list exactly what
//! `down` must kill.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::sys::statfs::{CGROUP2_SUPER_MAGIC, statfs};
use nix::unistd::Pid;

/// Where the machine's hierarchies are mounted.
pub const MOUNT: &str = "/sys/fs/cgroup";

/// How the machine mounts its cgroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Version {
    /// One hierarchy per controller: their folder names under [`MOUNT`].
    V1(Vec<String>),
    /// The unified hierarchy.
    V2,
}

/// Detects the machine's cgroup version.
pub fn detect() -> Result<Version> {
    let kind = statfs(MOUNT).with_context(|| format!("cannot read {MOUNT}"))?.filesystem_type();
    if kind == CGROUP2_SUPER_MAGIC {
        return Ok(Version::V2);
    }
    let mut names = Vec::new();
    for entry in fs::read_dir(MOUNT)?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        // Skip the unified hierarchy, which has no controllers here, and the symlinks to combined ones such
        // as cpu,cpuacct.
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder && name != "unified" && entry.path().join("cgroup.procs").exists() {
            names.push(name);
        }
    }
    names.sort();
    if names.is_empty() {
        bail!("no cgroup hierarchies are mounted below {MOUNT}");
    }
    Ok(Version::V1(names))
}

/// The folders of a group, one per hierarchy.
fn folders(group: &str) -> Result<Vec<PathBuf>> {
    Ok(match detect()? {
        Version::V2 => vec![Path::new(MOUNT).join(group)],
        Version::V1(names) => names.iter().map(|name| Path::new(MOUNT).join(name).join(group)).collect(),
    })
}

/// Creates a cgroup and its ancestors.
pub fn make(group: &str) -> Result<()> {
    for folder in folders(group)? {
        let make = || fs::create_dir_all(&folder);
        make().with_context(|| format!("cannot create the cgroup {}", folder.display()))?;
        // In version 1, a new cpuset accepts no process until it has CPUs, assigned from the top down.
        let mut chain: Vec<&Path> =
            folder.ancestors().take_while(|path| path.join("cpuset.cpus").exists()).collect();
        chain.reverse();
        for pair in chain.windows(2) {
            let [above, below] = pair else { continue };
            for file in ["cpuset.cpus", "cpuset.mems"] {
                if fs::read_to_string(below.join(file)).is_ok_and(|value| value.trim().is_empty()) {
                    fs::write(below.join(file), fs::read(above.join(file))?)?;
                }
            }
        }
    }
    if detect()? == Version::V2 {
        let mut path = PathBuf::from(MOUNT);
        delegate(&path)?;
        // Controllers must be enabled in every ancestor.
        let parts: Vec<_> = Path::new(group).components().collect();
        for part in parts.iter().take(parts.len().saturating_sub(1)) {
            path.push(part);
            delegate(&path)?;
        }
    }
    Ok(())
}

/// Version 2: lets the groups below `folder` use all controllers it has.
pub fn delegate(folder: &Path) -> Result<()> {
    let controllers = fs::read_to_string(folder.join("cgroup.controllers"))?;
    let on: Vec<_> = controllers.split_whitespace().map(|name| format!("+{name}")).collect();
    let file = folder.join("cgroup.subtree_control");
    fs::write(&file, on.join(" "))
        .with_context(|| format!("cannot delegate controllers in {}", file.display()))
}

/// Moves the calling process into a group, in every hierarchy.
pub fn join(group: &str) -> Result<()> {
    for folder in folders(group)? {
        let file = folder.join("cgroup.procs");
        fs::write(&file, "0").with_context(|| format!("cannot join {}", folder.display()))?;
    }
    Ok(())
}

/// Limits the CPU time of a group, or lifts the limit.
pub fn limit_cpu(group: &str, millicores: Option<u32>) -> Result<()> {
    let (name, unlimited) =
        if detect()? == Version::V2 { ("cpu.max", "max") } else { ("cpu.cfs_quota_us", "-1") };
    let file = folders(group)?.into_iter().map(|folder| folder.join(name)).find(|file| file.exists());
    // Microseconds in each period of 100 ms.
    let quota = millicores.map_or(unlimited.to_owned(), |millicores| (millicores * 100).to_string());
    Ok(fs::write(file.with_context(|| format!("the cgroup {group} has no {name}"))?, quota)?)
}

/// Gives a group as much CPU time as this many busy processes beside it get. The default is that of one.
pub(crate) fn set_cpu_weight(group: &str, processes: u32) -> Result<()> {
    let (name, default) = if detect()? == Version::V2 { ("cpu.weight", 100) } else { ("cpu.shares", 1024) };
    let files = folders(group)?.into_iter().map(|folder| folder.join(name));
    for file in files.filter(|file| file.exists()) {
        let weight = (processes * default).to_string();
        fs::write(&file, weight).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// The processes of a group and of those below it.
pub fn processes(group: &str) -> Result<Vec<i32>> {
    let mut pids = Vec::new();
    for folder in folders(group)? {
        collect(&folder, &mut pids);
    }
    pids.sort_unstable();
    pids.dedup();
    Ok(pids)
}

fn collect(folder: &Path, pids: &mut Vec<i32>) {
    let text = fs::read_to_string(folder.join("cgroup.procs")).unwrap_or_default();
    pids.extend(text.lines().filter_map(|line| line.parse::<i32>().ok()).filter(|pid| *pid > 0));
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            collect(&entry.path(), pids);
        }
    }
}

/// Kills every process of a group and of those below it, and waits until none
/// is left.
pub fn kill_all(group: &str) -> Result<()> {
    let begun = Instant::now();
    loop {
        let pids = processes(group)?;
        if pids.is_empty() {
            return Ok(());
        }
        if begun.elapsed() > Duration::from_secs(20) {
            bail!("processes of {group} did not exit: {pids:?}");
        }
        for pid in pids {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Removes a group and those below it; they must be empty of processes.
pub fn remove(group: &str) -> Result<()> {
    let begun = Instant::now();
    for folder in folders(group)? {
        // Processes leave their cgroup shortly after they exit.
        while folder.exists() && remove_tree(&folder).is_err() {
            if begun.elapsed() > Duration::from_secs(10) {
                bail!("cannot remove the cgroup {}", folder.display());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    Ok(())
}

fn remove_tree(folder: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_tree(&entry.path())?;
        }
    }
    fs::remove_dir(folder)
}
