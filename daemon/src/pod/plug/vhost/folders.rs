//! Mounts a pod's volume where ovs-vswitchd finds it, under a path that is short enough for a socket.
//!
//! The pod controls the volume's content. The mount follows no symbolic link, which could lead the switch to any
//! other socket of the node.

use std::io;
use std::path::{Path, PathBuf};

use cni::error::code;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::pod::plug::add::failed;
use crate::pod::plug::error::PlugError;

const FOLDER: &str = "vhost_sockets";

#[derive(Debug)]
pub(crate) struct Folders {
    /// The kubelet's directory of pods.
    pods: PathBuf,
    /// A directory that ovs-vswitchd has under the same path, with mount propagation.
    base: PathBuf,
    /// Held from a mount until its port exists, and while unused mounts are removed.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Folders {
    pub(crate) fn new(kubelet: &Path, ovs_run: &Path) -> Self {
        let ovs_run = ovs_run.canonicalize().unwrap_or_else(|_| ovs_run.to_owned());
        Self { pods: kubelet.join("pods"), base: ovs_run.join(FOLDER), turn: tokio::sync::Mutex::default() }
    }

    pub(super) fn exist(&self) -> bool {
        self.base.exists()
    }

    pub(super) fn of_port(&self, port: &str) -> PathBuf {
        self.base.join(port)
    }

    /// Does nothing if the port has its mount.
    pub(super) fn mount(&self, port: &str, pod_uid: &str, volume: &str) -> Result<(), PlugError> {
        let source = self.pods.join(pod_uid).join("volumes/kubernetes.io~empty-dir").join(volume);
        if !source.symlink_metadata().is_ok_and(|found| found.is_dir()) {
            return Err(failed(format!("the pod has no emptyDir volume {volume} in {}", self.pods.display()))
                .code(code::INVALID_CONFIG)
                .remedy("add the volume to the pod and mount it in a container, or correct the chart value hostPaths.kubelet"));
        }
        let target = self.of_port(port);
        let refused = |error: io::Error| failed(format!("failed to mount the volume {volume}: {error}"));
        if !mounts().map_err(refused)?.iter().any(|(path, _)| *path == target) {
            bind_without_links(&source, &target).map_err(refused)?;
        }
        // Older kernels ignore the flag.
        let is_safe =
            |(path, options): &(PathBuf, String)| *path == target && options.contains("nosymfollow");
        if !mounts().map_err(refused)?.iter().any(is_safe) {
            return Err(failed("the kernel lacks the mount option nosymfollow, which vhost-user ports need")
                .code(code::INVALID_CONFIG)
                .remedy("use Linux 5.10 or later"));
        }
        Ok(())
    }

    /// Removes the mounts that hold none of these sockets.
    pub(super) fn keep_only(&self, sockets: &[PathBuf]) -> io::Result<()> {
        // Kube-OVN's paths start with /var/run, and have two levels.
        let relative =
            |socket: &PathBuf| PathBuf::from_iter(socket.iter().skip_while(|part| *part != FOLDER).skip(1));
        let used: Vec<PathBuf> = sockets.iter().map(|socket| self.base.join(relative(socket))).collect();
        let is_unused = |path: &PathBuf| !used.iter().any(|socket| socket.starts_with(path));
        let paths = mounts()?.into_iter().map(|(path, _)| path);
        for path in paths.filter(|path| path.starts_with(&self.base) && *path != self.base).filter(is_unused)
        {
            umount2(&path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?;
            // A directory that is not empty stays.
            let _ =
                path.ancestors().take_while(|folder| *folder != self.base).try_for_each(std::fs::remove_dir);
        }
        Ok(())
    }
}

/// The mount points of this process, with their options.
fn mounts() -> io::Result<Vec<(PathBuf, String)>> {
    let table = std::fs::read("/proc/self/mountinfo")?;
    let entry = |line: &str| {
        let mut fields = line.split(' ').skip(4);
        Some((PathBuf::from(fields.next()?), fields.next()?.to_owned()))
    };
    Ok(String::from_utf8_lossy(&table).lines().filter_map(entry).collect())
}

/// A bind mount takes its flags from its source, and a later change would not propagate. So a temporary mount gets
/// them first.
fn bind_without_links(source: &Path, target: &Path) -> io::Result<()> {
    let bind = |from: &Path, to: &Path, flags| {
        mount(Some(from), to, None::<&str>, MsFlags::MS_BIND | flags, None::<&str>)
    };
    let staging = std::env::temp_dir().join(format!("weir-vhost-{}", std::process::id()));
    std::fs::create_dir_all(&staging)?;
    std::fs::create_dir_all(target)?;
    bind(source, &staging, MsFlags::empty())?;
    let flags = MsFlags::from_bits_retain(libc::MS_NOSYMFOLLOW)
        | MsFlags::MS_REMOUNT
        | MsFlags::MS_NODEV
        | MsFlags::MS_NOSUID
        | MsFlags::MS_NOEXEC;
    let bound = bind(source, &staging, flags).and_then(|()| bind(&staging, target, MsFlags::empty()));
    umount2(&staging, MntFlags::MNT_DETACH)?;
    std::fs::remove_dir(&staging)?;
    Ok(bound?)
}
