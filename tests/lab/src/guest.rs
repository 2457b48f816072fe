//! Runs a command under Debian's kernel in QEMU, for features that the machine's kernel may lack: the OVS
//! datapath, tunnels, VLAN links, bonds, netem and policing.
//!
//! The guest sees the machine's files, keeps its changes in memory and has no network device. Its CPU is
//! emulated, so it runs anywhere but its timings are meaningless.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::cache::Cache;
use crate::progress::step;
use crate::run::{capture, check, command};
use crate::{debian, packages};

/// Increment this when the build steps change, to invalidate the cache.
const RECIPE: &str = "1";
pub(crate) const QEMU: &str = "qemu-system-x86_64";
/// The modules needed to mount the machine's root.
const ROOT_MODULES: [&str; 4] = ["virtio_pci", "9pnet_virtio", "9p", "overlay"];
/// Prefixes of the environment variables passed to the command.
const VARIABLES: [&str; 5] = ["PATH", "HOME", "WEIR_", "CARGO", "RUST"];
/// A panic stops the guest. The other arguments shorten the emulated boot.
pub(crate) const KERNEL_ARGUMENTS: &str = "console=ttyS0 quiet panic=-1 mitigations=off init_on_alloc=0 cryptomgr.notests tsc=reliable no_timer_check";

/// Runs a command in a new guest, in the current directory, and returns its exit status. Fails with the
/// console output if the guest stops first.
pub fn run(cache: &Cache, suite: &str, words: &[String]) -> Result<u8> {
    boot(cache, suite, words, command(QEMU, [""; 0]))
}

/// Like [`run`], with an emulated Intel 82576, which has SR-IOV. Its cable leads nowhere.
pub fn run_with_sriov(cache: &Cache, suite: &str, words: &[String]) -> Result<u8> {
    // Debian 12's QEMU lacks the device.
    let root = debian::root_with(cache, "qemu-root", "QEMU", &["qemu-system-x86"])?;
    let libraries = root.join("usr/lib/x86_64-linux-gnu");
    let mut qemu = Command::new(libraries.join("ld-linux-x86-64.so.2"));
    qemu.arg("--library-path").arg(&libraries).arg(root.join("usr/bin").join(QEMU));
    qemu.env("QEMU_MODULE_DIR", libraries.join("qemu"));
    for firmware in ["usr/share/qemu", "usr/share/seabios"] {
        qemu.arg("-L").arg(root.join(firmware));
    }
    qemu.args(["-machine", "q35", "-device", "pcie-root-port,id=nic-slot,chassis=1"]);
    qemu.args(["-netdev", "hubport,id=cable,hubid=0", "-device", "igb,bus=nic-slot,netdev=cable,romfile="]);
    boot(cache, suite, words, qemu)
}

fn boot(cache: &Cache, suite: &str, words: &[String], mut qemu: Command) -> Result<u8> {
    ensure!(cfg!(target_arch = "x86_64"), "the guest requires an x86-64 machine");
    packages::ensure_programs(&[(QEMU, "qemu-system-x86"), ("depmod", "kmod")])?;
    let kernel = kernel(cache, suite)?;
    let job = tempfile::tempdir()?;
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    fs::write(job.path().join("run"), script(&std::env::current_dir()?, variables, words))?;
    let console = job.path().join("console");

    qemu.args(["-nodefaults", "-no-reboot", "-display", "none", "-nic", "none"]);
    qemu.args(["-accel", "tcg,thread=multi", "-cpu", "Nehalem", "-smp", "2", "-m", "4G"]);
    qemu.arg("-kernel").arg(kernel.join("vmlinuz")).args(["-append", KERNEL_ARGUMENTS]);
    qemu.arg("-initrd").arg(initramfs(&kernel, job.path())?);
    qemu.arg("-serial").arg(format!("file:{}", console.display()));
    qemu.args(["-device", "virtio-serial", "-chardev", "stdio,id=out", "-device", "virtconsole,chardev=out"]);
    let modules = kernel.join("lib/modules");
    for (tag, path, readonly) in
        [("machine", Path::new("/"), "on"), ("modules", &modules, "on"), ("job", job.path(), "off")]
    {
        let path = path.display().to_string().replace(',', ",,");
        let options = format!("mount_tag={tag},readonly={readonly},security_model=none,multidevs=remap");
        qemu.arg("-virtfs").arg(format!("local,path={path},{options}"));
    }
    // Use a pipe: QEMU makes its output non-blocking, which would affect everything that shares it.
    let mut guest = qemu.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot run QEMU")?;
    let mut output = guest.stdout.take().context("no pipe from QEMU")?;
    if std::io::copy(&mut output, &mut std::io::stdout()).is_err() {
        guest.kill()?;
    }
    let ended = guest.wait()?;
    let status = fs::read_to_string(job.path().join("status")).ok().and_then(|text| text.trim().parse().ok());
    status.with_context(|| {
        let console = fs::read_to_string(&console).unwrap_or_default();
        format!("the guest ended before its command (QEMU: {ended}); its console:\n{console}")
    })
}

/// A folder with a release's `vmlinuz`, its `lib/modules`, and in `initial` the initial file system without `init`.
pub(crate) fn kernel(cache: &Cache, suite: &str) -> Result<PathBuf> {
    cache.get("guest-kernel", &format!("{suite}-{RECIPE}"), |draft| {
        step(&format!("fetch the kernel of Debian {suite} (once per machine)"), || {
            let unpacked = draft.join("unpacked");
            fs::create_dir_all(draft.join("lib"))?;
            fs::create_dir_all(draft.join("initial"))?;
            let only = ["--mode=root", "--variant=extract", "--include=linux-image-amd64,busybox-static"];
            check(command("mmdebstrap", only).arg(suite).arg(&unpacked))?;
            // Below usr since trixie.
            let take = |name: &str, to: &str| {
                let mut places = ["usr", ""].into_iter().map(|top| unpacked.join(top).join(name));
                let from =
                    places.find(|path| path.exists()).with_context(|| format!("{suite} has no {name}"))?;
                fs::rename(from, draft.join(to)).with_context(|| format!("cannot move {name}"))
            };
            take("lib/modules", "lib/modules")?;
            take("bin/busybox", "initial/busybox")?;
            let version = fs::read_dir(draft.join("lib/modules"))?.next().context("no modules")??.file_name();
            take(&format!("boot/vmlinuz-{}", version.display()), "vmlinuz")?;
            fs::remove_dir_all(&unpacked)?;

            check(command("depmod", ["--basedir"]).arg(draft).arg(&version))?;
            copy_modules(draft, &ROOT_MODULES, &draft.join("initial/modules"))
        })
    })
}

/// Copies modules and their dependencies into a new folder, named in the order of loading.
pub(crate) fn copy_modules(kernel: &Path, names: &[&str], folder: &Path) -> Result<()> {
    fs::create_dir(folder)?;
    let version = fs::read_dir(kernel.join("lib/modules"))?.next().context("no modules")??.file_name();
    let mut modprobe = command("modprobe", ["--all", "--show-depends", "--dirname"]);
    let needed = capture(modprobe.arg(kernel).arg("--set-version").arg(version).args(names))?;
    for (position, module) in module_files(&needed).into_iter().enumerate() {
        let name = module.file_name().unwrap_or_default().display();
        fs::copy(module, folder.join(format!("{position:02}-{name}")))?;
    }
    Ok(())
}

/// The files that `modprobe --show-depends` names, each once, in the order of loading.
fn module_files(listing: &str) -> Vec<&Path> {
    let mut files = Vec::new();
    for file in listing.lines().filter_map(|line| Some(Path::new(line.strip_prefix("insmod ")?.trim()))) {
        if !files.contains(&file) {
            files.push(file);
        }
    }
    files
}

/// Packs the initramfs into `folder` as two concatenated archives.
fn initramfs(kernel: &Path, folder: &Path) -> Result<PathBuf> {
    fs::write(folder.join("init"), include_str!("../guest-init.sh"))?;
    fs::set_permissions(folder.join("init"), fs::Permissions::from_mode(0o755))?;
    let pack =
        r#"(echo init | busybox cpio -o -H newc; cd "$0"; find . | busybox cpio -o -H newc) > initramfs"#;
    check(command("sh", ["-ec", pack]).arg(kernel.join("initial")).current_dir(folder))?;
    Ok(folder.join("initramfs"))
}

/// A word for the shell.
pub(crate) fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// The job as a shell script.
fn script(folder: &Path, variables: impl Iterator<Item = (String, String)>, words: &[String]) -> String {
    let passed = variables.filter(|(name, _)| VARIABLES.iter().any(|start| name.starts_with(start)));
    let line = passed.map(|(name, value)| format!("{name}={value}")).chain(words.iter().cloned());
    let line: Vec<String> = line.map(|word| quoted(&word)).collect();
    let folder = quoted(&folder.to_string_lossy());
    format!("cd {folder} && exec env TERM=dumb TMPDIR=/run/tmp {}\n", line.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_get_quoted_arguments_and_selected_variables() {
        let variables = [("WEIR_A", "it's $HOME"), ("OTHER", "x")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        let words = ["sh", "-c", r#"echo "$PWD|$WEIR_A|$OTHER|$0""#, "two 'words'"].map(str::to_owned);
        let script = script(Path::new("/usr"), variables.into_iter(), &words);
        assert_eq!(capture(&mut command("sh", ["-c", &script])).unwrap(), "/usr|it's $HOME||two 'words'\n");
    }

    #[test]
    fn a_module_that_two_need_is_loaded_once_and_first() {
        let listing = "builtin virtio_pci\ninsmod /a.ko \ninsmod /b.ko \ninsmod /a.ko \ninsmod /c.ko \n";
        assert_eq!(module_files(listing), ["/a.ko", "/b.ko", "/c.ko"].map(Path::new));
    }
}
