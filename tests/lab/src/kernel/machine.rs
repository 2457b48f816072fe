//! One guest node: its files, its QEMU process, and commands in it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Result, bail};
use serde_json::{Value, json};

use super::{disk, kubeadm};
use crate::guest::{KERNEL_ARGUMENTS, QEMU, quoted};
use crate::images::Wanted;
use crate::plan::Net;
use crate::process::Launch;
use crate::run::{check, command, output};
use crate::state::{Lab, Node, read_json, write_json};
use crate::{cache, cgroup, netns, node, node_init};

/// Writes a guest's files and adds its ports to the lab's bridges.
pub(super) fn create(lab: &Lab, node: &Node) -> Result<()> {
    let (dir, plan) = (lab.node_dir(node), &lab.plan);
    netns::remove_node(plan, &node.name, node.number)?;
    cache::remove(&dir)?;
    node::configure(lab, node)?;
    let etc = dir.join("etc");
    fs::rename(dir.join("upper/etc"), etc.join("host"))?;
    fs::write(etc.join("init.sh"), include_str!("../../kernel/init.sh"))?;
    fs::write(etc.join("clock.sh"), include_str!("../../kernel/clock.sh"))?;
    fs::write(etc.join("node-ip"), read_json::<node_init::Config>(&dir.join("init-config.json"))?.node_ip)?;
    fs::write(etc.join("network"), netns::add_guest(plan, node)?.join("\n") + "\n")?;
    fs::copy(disk::file(lab, "id.pub"), etc.join("ssh.pub"))?;
    let containerd = fs::read_to_string(etc.join("containerd.toml"))?;
    fs::write(
        etc.join("containerd.toml"),
        containerd.replace(r#"BinaryName = "runc""#, r#"BinaryName = "crun""#),
    )?;
    let mut kubelet: Value = read_json(&etc.join("kubelet.json"))?;
    // Less periodic work, and more patience.
    kubelet["localStorageCapacityIsolation"] = false.into();
    kubelet["evictionHard"] = json!({});
    kubelet["runtimeRequestTimeout"] = "10m".into();
    write_json(&etc.join("kubelet.json"), &kubelet)?;
    if kubeadm::manages(lab, node) {
        kubeadm::configure(lab, node, &containerd)?;
    }

    let mut overlay = command("qemu-img", ["create", "-q", "-f", "qcow2", "-F", "raw", "-b"]);
    check(overlay.arg(disk::file(lab, "disk")).arg(dir.join("disk")))?;
    write_json(&dir.join("images.json"), &Wanted::of(lab)?.archives)?;
    write_json(&dir.join("node.json"), node)
}

/// Starts QEMU, and records it as the node's process 1.
pub(crate) fn boot(lab: &Lab, node: &Node) -> Result<()> {
    let (dir, plan) = (lab.node_dir(node), &lab.plan);
    let option = |name: &str| dir.join(name).display().to_string().replace(',', ",,");
    let mut qemu = command(QEMU, ["-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio"]);
    // A busy guest's clock advances 4 ns per instruction, so the machine's load causes no timeouts in it.
    qemu.args(["-accel", "tcg", "-icount", "shift=2,sleep=on", "-cpu", "Nehalem", "-smp", "1", "-m", "3G"]);
    qemu.arg("-kernel").arg(disk::file(lab, "vmlinuz")).arg("-initrd").arg(disk::file(lab, "initramfs"));
    let system = if kubeadm::manages(lab, node) { "net.ifnames=0" } else { "audit=0 apparmor=0" };
    // Without norandmaps, QEMU would translate a program again for each process.
    qemu.args(["-append", &format!("{KERNEL_ARGUMENTS} norandmaps nowatchdog {system}")]);
    qemu.args([
        "-drive",
        &format!("file={},if=virtio,cache=unsafe", option("disk")),
        "-device",
        "virtio-rng-pci",
    ]);
    for folder in ["etc", "log"] {
        qemu.args([
            "-virtfs",
            &format!("local,path={},mount_tag={folder},security_model=none", option(folder)),
        ]);
    }
    for net in Net::ALL {
        let (port, mac) = (netns::port(&node.member(), net), netns::mac(plan, net, node.host()));
        // The VLANs' userspace switch would forward unfinished checksums.
        let offload = if net == Net::Physical { ",csum=off" } else { "" };
        qemu.args(["-netdev", &format!("tap,id={port},ifname={port},script=no,downscript=no")]);
        qemu.args(["-device", &format!("virtio-net-pci,netdev={port},romfile=,mac={mac}{offload}")]);
    }
    let group = plan.cgroup(&node.name);
    cgroup::make(&group)?;
    let launch = Launch {
        lab: &lab.program(),
        cgroup: &group,
        netns: Some(&plan.netns("net")),
        log: &dir.join("log/console.log"),
        record: dir.join("init.json"),
    };
    launch.start(&qemu).map(drop)
}

/// Prepares the end of QEMU. Without `power`, the guest first writes its files to the disk.
pub(crate) fn shut_down(lab: &Lab, node: &Node, power: bool) {
    // The guest may hang, or have no connection to close.
    if !power {
        let _ = output(ssh(lab, node, &[]).arg("sync"));
    }
    let _ = output(&mut ssh(lab, node, &["-O", "exit"]));
}

fn ssh(lab: &Lab, node: &Node, flags: &[&str]) -> Command {
    let dir = lab.node_dir(node);
    let mut ssh = command("ssh", ["-F", "/dev/null", "-i"]);
    ssh.arg(disk::file(lab, "id")).args(flags);
    ssh.arg(format!("-oUserKnownHostsFile={}", dir.join("known_hosts").display()));
    // One shared connection, since a handshake takes seconds.
    ssh.arg(format!("-oControlPath={}", dir.join("ssh").display()));
    let options = "ControlMaster=auto ControlPersist=300 IdentitiesOnly=yes BatchMode=yes LogLevel=error \
        StrictHostKeyChecking=accept-new KexAlgorithms=curve25519-sha256 ConnectTimeout=120 ServerAliveInterval=40";
    ssh.args(options.split(' ').map(|option| format!("-o{option}")));
    ssh.arg(format!("root@{}", lab.plan.primary(Net::Management, node.host())));
    ssh
}

/// Replaces this process by a command in the guest. Returns only on error.
pub fn become_shell(lab: &Lab, node: &Node, words: &[String]) -> Result<()> {
    let words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
    let line = format!("PATH={} exec {}", node_init::path_variable(), words.join(" "));
    bail!("cannot run ssh: {}", ssh(lab, node, &[]).arg(line).exec());
}
