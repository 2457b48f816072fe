//! Cilium, built from its Go module and installed with its own chart. It needs nodes with their own kernel.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cache::{Cache, Key};
use crate::go_source::{self, Build};
use crate::plan::{API_PORT, Family, HOST_CONTROL, Net};
use crate::run::{check, command};
use crate::state::Lab;
use crate::{api, debian, demo, install, kernel, life, secondary, source_folder};

const MODULE: &str = "github.com/cilium/cilium@v1.18.2";
const LINK_FLAGS: &str = "-X github.com/cilium/cilium/pkg/version.ciliumVersion=1.18.2";
const IMAGE: &str = "localhost/cilium:lab";
const READY: Duration = Duration::from_secs(120);
const PACKAGES: &[&str] = &["clang", "bpftool", "iproute2", "iptables", "ipset", "kmod"];

fn file(name: &str) -> PathBuf {
    source_folder().join("cilium").join(name)
}

/// The archive of one image for the agent and the operator.
pub fn archive(cache: &Cache) -> Result<PathBuf> {
    let build = Build {
        name: "cilium",
        module: MODULE,
        packages: &["./daemon", "./operator", "./plugins/cilium-cni", "./cilium-dbg"],
        tags: "osusergo,ipam_provider_operator",
        link_flags: LINK_FLAGS,
        cgo: false,
    };
    let programs = build.folder(cache)?;
    let script = file("image.sh");
    let key = Key::default().text("programs", &programs.to_string_lossy()).file("script", &script)?;
    cache.get("image-cilium", &format!("{}.tar", key.finish()), |draft| {
        let root = debian::root_with(cache, "cilium-root", "Clang", PACKAGES)?;
        let source = go_source::download(cache, MODULE)?;
        debian::write_image(cache, &root, IMAGE, draft, |copy| {
            check(command("bash", [&script, &source, &programs]).current_dir(copy))
        })
    })
}

/// Brings up two IPv4 guests whose only network plugin is Cilium.
pub fn lab_without_weir(name: &str) -> Result<Lab> {
    kernel::add_images(&demo::control_plane(name, Family::Ipv4, None)?, &[archive(&Cache::open()?)?])?;
    let lab = demo::prepare_bare_guests(name, 2, Family::Ipv4)?;

    secondary::install_loopback(&lab)?;
    install_with(&lab, &[])?;
    life::wait_nodes_ready(&lab, READY)?;
    Ok(lab)
}

/// Chains Cilium after Weir. The guests must have [`archive`].
pub fn install(lab: &Lab) -> Result<()> {
    api::apply(lab, include_str!("../cilium/chain.yaml"))?;
    install_with(lab, &[&format!("--values={}", file("chained.yaml").display())])
}

/// Installs or upgrades Cilium with these further arguments of Helm. By default it is the only network plugin.
pub fn install_with(lab: &Lab, arguments: &[&str]) -> Result<()> {
    ensure!(kernel::is_used(lab), "Cilium needs a lab with guests");
    let chart = go_source::download(&lab.cache, MODULE)?.join("install/kubernetes/cilium");
    let api_server = lab.plan.primary(Net::Management, HOST_CONTROL);
    let mut helm = install::helm_command(lab)?;
    helm.args(["upgrade", "--install", "cilium"]).arg(chart).arg("--values").arg(file("values.yaml"));
    helm.args(arguments).arg(format!("--set=k8sServiceHost={api_server},k8sServicePort={API_PORT}"));
    check(helm.arg(format!("--set=image.override={IMAGE},operator.image.override={IMAGE}")))?;
    install::wait_rollout(lab, "daemonset", "cilium")
}
