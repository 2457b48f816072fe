//! Builds container images into the cache and imports them into each node's containerd. Nothing is pulled.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::cache::{Cache, Key};
use crate::oci::{Image, write_archive};
use crate::ovn::Ovn;
use crate::programs::Programs;
use crate::progress::{Heartbeat, at_once, quiet_step, step};
use crate::run::{capture, check, command, find_program};
use crate::state::{Lab, Node, read_json, write_json};
use crate::{docker_archive, node, seed, source_folder, weir_layers, workspace_folder};

/// The image that test pods run: busybox with all its applets.
pub const BUSYBOX: &str = "docker.io/library/busybox:lab";
/// The public name by which the examples and the manual ask for it.
const PUBLIC_BUSYBOX: &str = "docker.io/library/busybox:1.37";
/// Weir's image, as the manifests name it.
pub const WEIR: &str = concat!("docker.io/weir/weir:v", env!("CARGO_PKG_VERSION"));

/// The kind of Weir's image in the cache.
const WEIR_ARCHIVES: &str = "image-weir";

/// Name of the CoreDNS image.
pub fn coredns_name() -> String {
    "localhost/coredns:lab".to_owned()
}

/// Increment this when the small images change, to invalidate the cache.
const RECIPE: &str = "2";

/// Archives of pause, busybox and CoreDNS.
pub fn base_archives(cache: &Cache, programs: &Programs) -> Result<Vec<PathBuf>> {
    let busybox = find_program("busybox").context("busybox is missing")?;
    let pause_source = source_folder().join("pause.c");
    let pause_key = Key::default().text("recipe", RECIPE).file("pause.c", &pause_source)?.finish();
    let pause = cache.get("image-pause", &format!("{pause_key}.tar"), |draft| {
        let root = tempfile::tempdir()?;
        let program = root.path().join("pause");
        let mut cc = command("cc", ["-Os", "-static", "-s", "-o"]);
        check(cc.arg(&program).arg(&pause_source)).context("the pause program needs a C compiler")?;
        let names = [node::PAUSE_IMAGE];
        let image = Image { names: &names, entrypoint: &["/pause"], user: "65535:65535", ..Image::default() };
        write_archive(draft, root.path(), &image)
    })?;
    let busybox_key = Key::default()
        .text("recipe", RECIPE)
        .text("name", PUBLIC_BUSYBOX)
        .file("busybox", &busybox)?
        .finish();
    let busybox = cache.get("image-busybox", &format!("{busybox_key}.tar"), |draft| {
        let root = tempfile::tempdir()?;
        busybox_root(root.path(), &busybox)?;
        let names = [BUSYBOX, PUBLIC_BUSYBOX];
        write_archive(draft, root.path(), &Image { names: &names, command: &["sh"], ..Image::default() })
    })?;
    let program = programs.coredns.join("coredns");
    let coredns_key = Key::default().text("recipe", RECIPE).file("coredns", &program)?.finish();
    let coredns = cache.get("image-coredns", &format!("{coredns_key}.tar"), |draft| {
        let root = tempfile::tempdir()?;
        fs::copy(&program, root.path().join("coredns"))?;
        let name = coredns_name();
        let names = [name.as_str()];
        write_archive(
            draft,
            root.path(),
            &Image { names: &names, entrypoint: &["/coredns"], ..Image::default() },
        )
    })?;
    Ok(vec![pause, busybox, coredns])
}

/// A root file system with Debian's dynamically linked busybox; the static one cannot resolve names.
pub(crate) fn busybox_root(root: &Path, busybox: &Path) -> Result<()> {
    for folder in ["bin", "etc", "tmp", "root", "proc", "sys", "dev", "var/run", "var/tmp", "usr", "www"] {
        fs::create_dir_all(root.join(folder))?;
    }
    for folder in ["tmp", "var/tmp"] {
        fs::set_permissions(root.join(folder), fs::Permissions::from_mode(0o1777))?;
    }
    copy_program(root, busybox, "busybox")?;
    let applets = capture(command("busybox", ["--list"]).env("LC_ALL", "C"))?;
    for applet in applets.lines().filter(|name| *name != "busybox") {
        symlink("busybox", root.join("bin").join(applet))?;
    }
    for (file, text) in [
        ("etc/passwd", "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n"),
        ("etc/group", "root:x:0:\nnogroup:x:65534:\n"),
        ("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n"),
    ] {
        fs::write(root.join(file), text)?;
    }
    Ok(())
}

/// Copies a program to `/bin/NAME` of a root file system, with its shared libraries.
pub(crate) fn copy_program(root: &Path, program: &Path, name: &str) -> Result<()> {
    let target = root.join("bin").join(name);
    // Copying onto an applet's link would overwrite busybox.
    crate::cache::remove(&target)?;
    fs::copy(program, target)?;
    copy_libraries(root, program)
}

/// Copies the shared libraries of a program to a root file system.
pub(crate) fn copy_libraries(root: &Path, program: &Path) -> Result<()> {
    for line in capture(command("ldd", [""; 0]).arg(program))?.lines() {
        let (library, target) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            // The image has no ld.so.cache, so its loader searches only the standard folders.
            [name, "=>", library, ..] => (library, root.join("lib").join(name)),
            [loader, ..] if loader.starts_with('/') => (loader, root.join(loader.trim_start_matches('/'))),
            _ => continue,
        };
        fs::create_dir_all(target.parent().context("a library path has no parent directory")?)?;
        fs::copy(library, target)?;
    }
    Ok(())
}

/// Where Weir's programs come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binaries {
    /// Built now, with [`profile`].
    Build,
    /// Already in the target directory.
    AsTheyAre,
}

/// Crates whose programs the image holds, besides the CNI executable.
const CRATES: &[&str] = &["controller", "daemon", "cli", "central", "monitor", "gateway", "speaker", "dns"];
/// The CNI executable is linked statically, because it runs on the node with whatever libc that has.
pub(crate) const SHIM: &[&str] = &["rustc", "--quiet", "-p", "cni", "--bin", "kube-ovn"];
pub(crate) const STATIC: &[&str] =
    &["--", "-C", "target-feature=+crt-static", "-C", "relocation-model=static"];
/// Those programs, by the names that they have in the image.
pub(crate) const BINARIES: &[&str] = &[
    "kube-ovn-controller",
    "kube-ovn-daemon",
    "kube-ovn-speaker",
    "kube-ovn",
    "weir",
    "weir-central",
    "weir-monitor",
    "weir-gateway",
    "weir-dns",
];

/// The cargo profile for the image: `WEIR_LAB_PROFILE`, or `dev`, which compiles fastest.
pub fn profile() -> String {
    std::env::var("WEIR_LAB_PROFILE").ok().filter(|name| !name.is_empty()).unwrap_or_else(|| "dev".into())
}

fn is_debug(profile: &str) -> bool {
    ["dev", "test"].contains(&profile)
}

/// The folder of Weir's programs.
pub fn program_folder() -> PathBuf {
    let set = std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
    let profile = profile();
    let folder = if is_debug(&profile) { "debug" } else { &profile };
    set.unwrap_or_else(|| workspace_folder().join("target")).join(folder)
}

/// Builds Weir's programs.
pub fn build_binaries() -> Result<()> {
    build_programs(BINARIES)
}

/// Builds some of Weir's programs.
pub fn build_programs(programs: &[&str]) -> Result<()> {
    let profile = profile();
    step(&format!("build Weir's programs ({profile})"), || {
        let _heartbeat = Heartbeat::start(Duration::from_secs(20), |since| {
            format!("  still building Weir's programs ({:.0} s)", since.as_secs_f64())
        });
        let mut build = cargo(&["build", "--quiet", "--profile", &profile]);
        // Incremental compilation slows the first build, and most labs have no other.
        if profile == "dev" {
            build.arg("--config=profile.dev.incremental=false");
        }
        // The selection decides the features of dependencies. Tests and benchmarks select the workspace, and releases these crates.
        if profile != "dist" {
            build.arg("--workspace");
        } else {
            build.args(CRATES.iter().flat_map(|name| ["-p", name]));
        }
        // A static CNI executable compiles its dependencies again. A lab's nodes have the machine's libc, so only
        // benchmarks need that.
        let (static_ones, others): (Vec<&str>, Vec<&str>) =
            programs.iter().partition(|name| !is_debug(&profile) && SHIM.last() == Some(name));
        if !others.is_empty() {
            check(
                build.args(others.iter().flat_map(|name| ["--bin", name])).current_dir(workspace_folder()),
            )?;
        }
        if static_ones.is_empty() {
            return Ok(());
        }
        let mut shim = cargo(SHIM);
        shim.args(["--profile", &profile]).args(STATIC);
        check(shim.current_dir(workspace_folder()))
    })
}

/// Cargo, without the variables that it sets for a test. Build scripts that watch them would run again.
fn cargo(arguments: &[&str]) -> Command {
    let mut cargo = command(&std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()), arguments);
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// The archive of Weir's image, built from `deploy/Dockerfile` with programs compiled outside it. `WEIR_OVN`
/// selects its OVN.
pub fn weir_archive(cache: &Cache, programs: &Programs, binaries: Binaries) -> Result<PathBuf> {
    if binaries == Binaries::Build {
        build_binaries()?;
    }
    archive_with(cache, programs, Ovn::selected()?.as_ref(), WEIR)
}

/// The archive of Weir's image with the programs as they are, named `image`, and with this OVN or else the
/// stable suite's.
pub fn archive_with(cache: &Cache, programs: &Programs, ovn: Option<&Ovn>, image: &str) -> Result<PathBuf> {
    let base = weir_layers::without_programs(cache, ovn)?;
    let mut files = Vec::from(["portmap", "loopback", "macvlan"].map(|name| programs.cni.join(name)));
    if let Some(gobgp) = crate::programs::gobgp_if_used(cache)? {
        files.extend(["gobgp", "gobgpd"].map(|name| gobgp.join(name)));
    }

    let mut key = Key::default()
        .text("base", &base.to_string_lossy())
        .text("image", image)
        .text("programs", &programs_key()?);
    for file in &files {
        key = key.file(&file.file_name().unwrap_or_default().to_string_lossy(), file)?;
    }

    files.extend(BINARIES.iter().map(|name| program_folder().join(name)));
    let archive = cache.get(WEIR_ARCHIVES, &format!("{}.tar", key.finish()), |draft| {
        step("add the programs to Weir's image", || {
            docker_archive::add_layer(&base, &weir_layers::programs(&files)?, image, draft)
        })
    })?;
    // Keep a few, for other clones; each is up to 700 MB.
    cache.prune(WEIR_ARCHIVES, 3)?;
    Ok(archive)
}

/// The images that every node of a lab needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Wanted {
    /// Their archives.
    pub archives: Vec<PathBuf>,
    /// A prebuilt containerd store with these images, for new nodes.
    pub seed: Option<PathBuf>,
}

impl Wanted {
    fn file(lab: &Lab) -> PathBuf {
        lab.path("images.json")
    }

    /// The lab's saved image list.
    pub fn of(lab: &Lab) -> Result<Self> {
        let file = Self::file(lab);
        if file.exists() { read_json(&file) } else { Ok(Self::default()) }
    }

    /// Saves the list for nodes that are added later.
    pub fn save(&self, lab: &Lab) -> Result<()> {
        write_json(&Self::file(lab), self)
    }
}

fn record(lab: &Lab, node: &Node) -> PathBuf {
    lab.node_dir(node).join("images.json")
}

/// Copies the prebuilt store into a node before its first boot.
pub fn plant(lab: &Lab, node: &Node) -> Result<()> {
    let wanted = Wanted::of(lab)?;
    // If it was pruned from the cache, the images are imported instead.
    let Some(seed) = wanted.seed.filter(|seed| seed.exists()) else { return Ok(()) };
    seed::clone(&seed, &lab.node_dir(node).join("fs/var/lib/containerd"))?;
    write_json(&record(lab, node), &wanted.archives)
}

/// Imports the wanted archives into every node of a lab that lacks them.
pub fn import(lab: &Lab) -> Result<()> {
    import_into_all(lab, &Wanted::of(lab)?.archives)
}

/// Gives every node these images.
pub fn import_into_all(lab: &Lab, archives: &[PathBuf]) -> Result<()> {
    let nodes = lab.nodes()?;
    let work = nodes.iter().map(|node| -> Box<dyn FnOnce() -> Result<()> + Send> {
        Box::new(move || import_into(lab, node, archives))
    });
    at_once(work.collect()).map(drop)
}

/// Imports archives into one node.
pub fn import_into(lab: &Lab, node: &Node, archives: &[PathBuf]) -> Result<()> {
    let record = record(lab, node);
    let mut have: BTreeSet<PathBuf> = if record.exists() { read_json(&record)? } else { BTreeSet::new() };
    let missing: Vec<_> = archives.iter().filter(|archive| !have.contains(*archive)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let socket = node::wait_containerd(lab, node)?;
    quiet_step(&format!("images into {}", node.name), || {
        for archive in missing {
            let mut ctr = command("ctr", ["--address"]);
            ctr.arg(&socket)
                .args(["--namespace", "k8s.io", "images", "import", "--digests=false"])
                .arg(archive);
            check(&mut ctr)?;
            have.insert(archive.clone());
        }
        write_json(&record, &have)
    })
}

/// A hash of the programs' sizes and times, to detect whether the running ones are current. Hashing their content
/// would add seconds to every change of the chart's values.
pub fn programs_key() -> Result<String> {
    let mut key = Key::default();
    for name in BINARIES {
        let file =
            fs::metadata(program_folder().join(name)).with_context(|| format!("{name} is not built"))?;
        key = key.text(name, &format!("{} {:?}", file.len(), file.modified()?));
    }
    Ok(key.finish())
}
