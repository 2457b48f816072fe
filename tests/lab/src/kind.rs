//! A laptop: a lab's node with Debian's Docker and kind, kubectl, Helm, and a clone that belongs to an ordinary user.
//!
//! No registry is in reach, so Docker already has Weir's image, and a stand-in for kind's node image.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cache::{Cache, Key};
use crate::programs::{CONDA_KUBERNETES, Programs};
use crate::progress::{Look, step, wait_for};
use crate::run::{capture, check, command};
use crate::state::{Lab, Node};
use crate::{conda, debian, go_source, host, images, node, oci, programs, source_folder, workspace_folder};

/// The source of the files in the node image.
const KIND_MODULE: &str = "sigs.k8s.io/kind@v0.30.0";
const NODE_IMAGE: &str = "kindest/node:lab";
const USER: &str = "newcomer";
const CLONE: &str = "/home/newcomer/weir";

/// Starts a lab whose only node is the laptop.
pub fn up(name: &str) -> Result<Lab> {
    let cache = Cache::open()?;
    let packages = ["docker.io", "docker-cli", "kind", "iptables", "make", "mount", "procps"];
    let root = debian::root_with(&cache, "docker-root", "Docker and kind", &packages)?;
    let node_image = node_image(&cache)?;

    let lab = host::lab(name)?;
    let laptop = host::add(&lab, "kind/docker.sh", Some(&root))?;
    host::add_programs(&lab, &laptop, &[&lab.kube_program("kubectl"), &programs::helm(&cache)?])?;
    node::start(&lab, &laptop)?;
    wait_for("Docker", Duration::from_secs(60), || {
        node::exec(&lab, &laptop, ["docker", "info"]).map(Look::Ready)
    })?;

    step("load the images into Docker", || load_images(&lab, &laptop, &node_image))?;
    add_user(&lab, &laptop)?;
    Ok(lab)
}

/// A command that runs a bash script as the user, in the clone.
pub fn shell(lab: &Lab, script: &str) -> Result<Command> {
    let mut shell = node::command_in(lab, &lab.node("n1")?)?;
    shell.args(["setpriv", "--reuid", USER, "--regid", USER, "--init-groups", "--reset-env"]);
    shell.args(["env", "--chdir", CLONE, &format!("KIND_NODE_IMAGE={NODE_IMAGE}")]);
    shell.args(["bash", "-euo", "pipefail", "-c", script]);
    Ok(shell)
}

fn load_images(lab: &Lab, laptop: &Node, node_image: &Path) -> Result<()> {
    let settings =
        ["ENV container=docker", "STOPSIGNAL SIGRTMIN+3", r#"ENTRYPOINT ["/usr/local/bin/lab-entrypoint"]"#];
    let mut import = vec!["docker", "import"];
    import.extend(settings.into_iter().flat_map(|setting| ["--change", setting]));
    host::feed(lab, laptop, &[&import[..], &["-", NODE_IMAGE]].concat(), node_image)?;

    let weir = host::archives(lab)?.pop().context("no image of Weir")?;
    host::feed(lab, laptop, &["docker", "load"], &weir)
}

fn add_user(lab: &Lab, laptop: &Node) -> Result<()> {
    let sources = lab.path("run/sources.tar");
    let pack = r#"git ls-files --cached --others --exclude-standard | tar --create --ignore-failed-read --files-from - --file "$0""#;
    check(command("sh", ["-c", pack]).arg(&sources).current_dir(workspace_folder()))?;

    let unpack = format!(
        "useradd --create-home --groups docker {USER}; mkdir {CLONE}; tar -xC {CLONE}; chown -R {USER}: {CLONE}"
    );
    host::feed(lab, laptop, &["sh", "-ec", &unpack], &sources)
}

/// The files of the node image, as a tar archive.
fn node_image(cache: &Cache) -> Result<PathBuf> {
    let programs = crate::demo::basic_tools(cache)?;
    let package = format!("kubernetes-node={CONDA_KUBERNETES}");
    let kubeadm = conda::install(cache, "conda-kubeadm", &[&package], &["kubeadm"], |_| Ok(()));
    let kubeadm = kubeadm.context("kubeadm needs micromamba")?.join("kubeadm");

    let scripts = source_folder().join("kind");
    let key = Key::default()
        .text("kubernetes", CONDA_KUBERNETES)
        .text("kind", KIND_MODULE)
        .folder("scripts", &scripts)?;
    let archive = cache.get("kind-node", &format!("{}.tar", key.finish()), |draft| {
        let folder = tempfile::tempdir_in(cache.root().join("tmp"))?;
        let root = folder.path().join("root");

        let mut make = command("bash", [scripts.join("node-root.sh"), root.clone()]);
        make.arg(go_source::download(cache, KIND_MODULE)?).args([CONDA_KUBERNETES, node::PAUSE_IMAGE]);
        make.args([&kubeadm, &programs.kube("kubelet"), &programs.kube("kubectl")]);
        step("make the node image (minutes, once per machine)", || check(&mut make))?;

        // kubeadm and the examples would pull these.
        let preloaded = root.join("kind/images");
        write_control_plane(cache, &programs, &kubeadm, &preloaded.join("control-plane.tar"))?;
        for (number, archive) in images::base_archives(cache, &programs)?.iter().take(2).enumerate() {
            fs::copy(archive, preloaded.join(format!("{number}.tar")))?;
        }

        check(command("tar", ["--create", "--numeric-owner", "--file"]).arg(draft).arg(".").current_dir(root))
    })?;
    cache.prune("kind-node", 1)?;
    Ok(archive)
}

/// One image under the names of all of kubeadm's, except the pause image.
fn write_control_plane(cache: &Cache, programs: &Programs, kubeadm: &Path, archive: &Path) -> Result<()> {
    let folder = tempfile::tempdir_in(cache.root().join("tmp"))?;
    let root = folder.path().join("root");
    let base = debian::root_with(cache, "iptables-root", "iptables", &["iptables"])?;
    check(command("cp", ["-al"]).arg(base).arg(&root))?;

    let bin = root.join("usr/local/bin");
    for name in ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"] {
        fs::copy(programs.kube(name), bin.join(name))?;
    }
    fs::copy(programs.kube("etcd"), root.join("opt/etcd"))?;
    fs::copy(programs.coredns.join("coredns"), root.join("opt/coredns"))?;
    fs::copy(source_folder().join("kind/control-plane.sh"), bin.join("etcd"))?;
    symlink("etcd", bin.join("coredns"))?;

    let layer = folder.path().join("layer.tar");
    check(
        command("tar", ["--create", "--exclude=./dev/*", "--file"]).arg(&layer).arg(".").current_dir(root),
    )?;

    let listed = capture(Command::new(kubeadm).args([
        "config",
        "images",
        "list",
        "--kubernetes-version",
        CONDA_KUBERNETES,
    ]))?;
    let names: Vec<_> = listed.lines().filter(|name| !name.contains("/pause:")).collect();
    let image =
        oci::Image { names: &names, entrypoint: &["/usr/local/bin/coredns"], ..oci::Image::default() };
    oci::write_layer(archive, &fs::read(layer)?, &image)
}
