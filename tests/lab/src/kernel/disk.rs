//! What guest nodes boot from: a disk image that they share, and an initramfs.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::images::Wanted;
use crate::node_init::INSIDE;
use crate::progress::step;
use crate::run::{check, command, run};
use crate::state::Lab;
use crate::{cache, debian, guest};

/// A node's programs, and those that tests run there. crun starts a container in a fraction of runc's time.
const PACKAGES: &str = "containerd crun kmod procps openssh-server iproute2 iptables nftables ipset conntrack \
    ipvsadm ethtool openssl socat curl iputils-ping busybox tcpdump iperf3 apache2-utils nginx wireguard-tools \
    systemd udev dbus apparmor linux-sysctl-defaults";
/// The modules needed to mount the disk and the shared folders.
const MODULES: [&str; 6] = ["virtio_pci", "virtio_blk", "crc32c_generic", "ext4", "9pnet_virtio", "9p"];

/// A file of the lab's guests: `disk`, `vmlinuz`, `initramfs`, or the SSH key `id`.
pub(super) fn file(lab: &Lab, name: &str) -> PathBuf {
    lab.path("guests").join(name)
}

/// Makes those files. The disk has the lab's images, since importing them under emulation would take minutes.
pub(super) fn make(lab: &Lab) -> Result<()> {
    let kernel = guest::kernel(&lab.cache, debian::SUITE)?;
    let packages: Vec<_> = PACKAGES.split(' ').collect();
    let root = debian::root_with(&lab.cache, "guest-node-root-4", "a node's programs", &packages)?;
    let seed = Wanted::of(lab)?.seed.context("the lab has no image store")?;
    step("make the guests' disk", || {
        cache::remove(&lab.path("guests"))?;
        fs::create_dir_all(lab.path("guests"))?;
        // In the cache's file system, for the hard links.
        let tree = tempfile::tempdir_in(lab.cache.root())?;
        let inside = |path: &str| tree.path().join(path.trim_start_matches('/'));
        for (from, to) in
            [(root, "/"), (kernel.join("lib/modules"), "/usr/lib/modules"), (seed, "/var/lib/containerd")]
        {
            fs::create_dir_all(inside(to))?;
            run("cp", [Path::new("-al"), &from.join("."), &inside(to)])?;
        }
        let programs = inside(&format!("{INSIDE}/kube"));
        fs::create_dir_all(&programs)?;
        for name in ["kubelet", "kube-proxy"] {
            fs::copy(lab.kube_program(name), programs.join(name))?;
        }
        let mut mke2fs =
            command("mke2fs", ["-q", "-t", "ext4", "-E", "lazy_itable_init=0,lazy_journal_init=0", "-d"]);
        check(mke2fs.arg(tree.path()).arg(file(lab, "disk")).arg("8G"))?;
        fs::copy(kernel.join("vmlinuz"), file(lab, "vmlinuz"))?;
        initramfs(&kernel, &file(lab, "initramfs"))?;
        check(
            command("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f"]).arg(file(lab, "id")),
        )
    })
}

fn initramfs(kernel: &Path, target: &Path) -> Result<()> {
    let tree = tempfile::tempdir()?;
    fs::copy(kernel.join("initial/busybox"), tree.path().join("busybox"))?;
    guest::copy_modules(kernel, &MODULES, &tree.path().join("modules"))?;
    fs::write(tree.path().join("init"), include_str!("../../kernel/initramfs.sh"))?;
    fs::set_permissions(tree.path().join("init"), fs::Permissions::from_mode(0o755))?;
    let pack = r#"find . | busybox cpio -o -H newc > "$0""#;
    check(command("sh", ["-ec", pack]).arg(target).current_dir(tree.path()))
}
