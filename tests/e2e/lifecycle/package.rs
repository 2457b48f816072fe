//! Installs what a release would publish: the image and the chart from `make release`, and the CLI from
//! `cargo install`. They are built from the commit `WEIR_PACKAGE_REV` (default `HEAD`), not the work tree.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::document;
use e2e::lifecycle::with_lab;
use lab::cache::Cache;
use lab::images::{self, Wanted};
use lab::install::{self, Options};
use lab::plan::Family;
use lab::progress::step;
use lab::run::{capture, check, command};
use lab::state::Lab;
use lab::{api, checks, life, programs, release, seed, workspace_folder};
use serde_json::Value;

use crate::distributions::{add_helm, readme_example, run};

const IMAGE: &str = "localhost/weir:package";
const CHART: &str = concat!("weir-", env!("CARGO_PKG_VERSION"), ".tgz");
const ARCHIVE: &str = concat!("weir-", env!("CARGO_PKG_VERSION"), "-image.tar");
const NAMESPACE: &str = "network";

/// Host paths that differ from the defaults: Talos' data directories, and sockets elsewhere.
const MOVED: [(&str, &str); 5] = [
    ("ovnData", "/var/lib/ovn"),
    ("ovsData", "/var/lib/openvswitch"),
    ("ovnRun", "/run/weir/ovn"),
    ("ovsRun", "/run/weir/ovs"),
    ("agentRun", "/run/weir/agent"),
];

/// A folder outside the checkout with the files of `make release`, and with `bin/weir` from `cargo install`.
fn artifacts() -> Result<PathBuf> {
    let cache = Cache::open()?;
    lab::demo::tools(&cache)?;
    let revision = std::env::var("WEIR_PACKAGE_REV").unwrap_or_else(|_| "HEAD".into());
    let commit =
        capture(command("git", ["rev-parse", "--verify", &revision]).current_dir(workspace_folder()))?;
    let (commit, url) = (commit.trim(), format!("file://{}", workspace_folder().display()));
    let folder = cache.get("package", &format!("{commit}-{}", images::profile()), |draft| {
        std::fs::create_dir_all(draft)?;
        let clone = tempfile::tempdir()?;
        check(command("git", ["clone", "--no-checkout", &url]).arg(clone.path()))?;
        check(command("git", ["checkout", commit]).current_dir(&clone))?;
        release::make_release(&cache, clone.path(), IMAGE, draft)?;
        let mut cargo =
            command("nice", ["cargo", "install", "--locked", "--debug", "--git", &url, "--rev", commit]);
        cargo.args(["cli", "--root"]).arg(draft).arg("--target-dir").arg(cache.root().join("package-target"));
        step("cargo install", || check(cargo.env("CARGO_INCREMENTAL", "0").current_dir(draft)))
    })?;
    cache.prune("package", 1)?;
    Ok(folder)
}

/// The release's static CLI.
fn released_cli() -> String {
    format!("weir-{}-linux-{}", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH)
}

/// Three nodes that have no other image of Weir, with CoreDNS. `cli` is a file in `artifacts`.
fn create_bare(name: &str, artifacts: &Path, cli: &str) -> Result<Lab> {
    let cache = Cache::open()?;
    let programs = programs::ensure(&cache)?;
    let lab = life::up(name, 0, Family::Dual, &programs, &cache)?;
    let mut archives = images::base_archives(&cache, &programs)?;
    archives.push(artifacts.join(ARCHIVE));
    Wanted { seed: Some(seed::ensure(&cache, &archives)?), archives }.save(&lab)?;
    life::up(name, 3, Family::Dual, &programs, &cache)?;
    images::import(&lab)?;

    for command in ["bin/kubectl-ko", "bin/weir"] {
        std::fs::copy(artifacts.join(cli), lab.path(command))?;
    }
    install::apply_dns(&lab)?;
    Ok(lab)
}

/// Such nodes with the members' labels, and an empty namespace for Weir.
fn create(name: &str, artifacts: &Path) -> Result<Lab> {
    let lab = create_bare(name, artifacts, "bin/weir")?;
    install::set_namespace(&lab, NAMESPACE)?;
    install::label_members(&lab, &three_members())?;
    api::kubectl(&lab, ["create", "namespace", NAMESPACE])?;
    Ok(lab)
}

fn three_members() -> Options {
    Options { members: 3, ..Options::default() }
}

/// Runs `helm VERB weir CHART` with the lab's values and the packaged image.
fn helm(lab: &Lab, artifacts: &Path, verb: &str, arguments: &[&str]) -> Result<()> {
    let mut helm = install::helm_command(lab)?;
    helm.args([verb, install::RELEASE, CHART, "--values"]).arg(install::values_file(lab, &three_members())?);
    helm.arg(format!("--set=image.repository={IMAGE},image.tag=")).args(arguments);
    step(&format!("helm {verb}"), || check(helm.current_dir(artifacts)))
}

fn wait_ready(lab: &Lab) -> Result<()> {
    install::WORKLOADS.iter().try_for_each(|(kind, name)| install::wait_rollout(lab, kind, name))?;
    life::wait_nodes_ready(lab, Duration::from_secs(90))?;
    install::wait_rollout(lab, "deployment", "coredns")
}

fn assert_network_works(lab: &Lab) -> Result<()> {
    wait_ready(lab)?;
    checks::show::pass(lab)
}

fn certificates(lab: &Lab) -> Result<Value> {
    Ok(api::get(lab, &format!("/api/v1/namespaces/{NAMESPACE}/secrets/kube-ovn-tls"))?["data"].take())
}

/// The UIDs of the pods of Weir's workloads.
fn pods(lab: &Lab) -> Result<BTreeSet<String>> {
    let path = format!(
        "/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app+in+(ovn-central,ovs,kube-ovn-controller,kube-ovn-cni)"
    );
    Ok(api::list(lab, &path)?.iter().map(|pod| api::text(pod, "/metadata/uid").to_owned()).collect())
}

#[test]
fn artifacts_build_from_a_clean_clone() -> Result<()> {
    let artifacts = artifacts()?;
    let version = capture(Command::new(artifacts.join("bin/weir")).arg("--version"))?;
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
    assert!(artifacts.join(CHART).is_file() && artifacts.join(ARCHIVE).is_file());
    let sums = capture(command("sha256sum", ["--check", "SHA256SUMS"]).current_dir(&artifacts))?;
    assert_eq!(sums.lines().count(), 5, "{sums}");
    let name = CHART.trim_end_matches(".tgz");
    // No library is found there.
    let cli = format!("/{}", released_cli());
    let version = capture(Command::new("chroot").arg(&artifacts).args([&cli, "--version"]))?;
    assert_eq!(version.trim(), concat!("weir ", env!("CARGO_PKG_VERSION")));
    for (part, package) in [("image", "pkg:deb/debian/ovn-host@"), ("crates", "pkg:cargo/rustls@")] {
        assert!(
            std::fs::read_to_string(artifacts.join(format!("{name}-{part}.spdx.json")))?.contains(package)
        );
    }
    Ok(())
}

#[test]
fn chart_installs_with_moved_host_paths() -> Result<()> {
    let artifacts = artifacts()?;
    let test = |cluster: &Cluster| {
        let lab = &cluster.lab;
        let moved = MOVED.map(|(key, path)| format!("hostPaths.{key}={path}")).join(",");
        let settings = ["--set", &moved, "--set=hostPaths.modules=,hostPaths.dbus="];
        helm(lab, &artifacts, "install", &settings)?;
        assert_network_works(lab)?;
        for node in cluster.nodes()? {
            cluster
                .sh(&node, "ls /var/lib/ovn/ovnnb_db.db /var/lib/openvswitch/conf.db /opt/cni/bin/macvlan")?;
            let stray = "ls -d /etc/origin/* /run/ovn/* /run/openvswitch/* /run/kube-ovn/* 2>/dev/null; true";
            assert_eq!(cluster.sh(&node, stray)?, "");

            // It must run with whatever libc the node has.
            let libraries = cluster.sh(&node, "ldd /opt/cni/bin/kube-ovn 2>&1 || true")?;
            assert_eq!(libraries.trim(), "not a dynamic executable");
        }
        cluster.in_central(&[
            "sh",
            "-ec",
            "for tool in curl ping arping tcpdump nc; do command -v $tool; done",
        ])?;
        cluster.kubectl(&["ko", "status"])?;

        // An upgrade restores a CRD, and leaves the certificates and the pods alone.
        let before = (certificates(lab)?, pods(lab)?);
        let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/vlans.kubeovn.io";
        let patch = r#"[{"op": "remove", "path": "/spec/names/shortNames"}]"#;
        cluster.kubectl(&["patch", "crd", "vlans.kubeovn.io", "--type=json", "-p", patch])?;
        helm(lab, &artifacts, "upgrade", &settings)?;
        assert_eq!(api::get(lab, definition)?["spec"]["names"]["shortNames"][0], "vlan");
        wait_ready(lab)?;
        assert!(before == (certificates(lab)?, pods(lab)?), "the upgrade replaced certificates or pods");

        cluster.kubectl(&["delete", "namespace", checks::show::NAMESPACE])?;
        cluster.kubectl(&["-n", "kube-system", "delete", "deployment", "coredns", "--cascade=foreground"])?;
        step("helm uninstall", || install::helm(lab, ["uninstall", install::RELEASE]))?;
        assert_eq!(cluster.kubectl(&["-n", NAMESPACE, "get", "deployments", "-o", "name"])?, "");
        api::get(lab, "/apis/kubeovn.io/v1/subnets/ovn-default").map(drop)
    };
    with_lab("package", |name| create(name, &artifacts), test)
}

#[test]
fn cli_installs_and_helm_adopts() -> Result<()> {
    let artifacts = artifacts()?;
    let test = |cluster: &Cluster| {
        let lab = &cluster.lab;
        cluster.kubectl(&["ko", "tls", "create"])?;
        let mut weir = Command::new(artifacts.join("bin/weir"));
        weir.args(["-n", NAMESPACE, "manifests", "--image", IMAGE, "--values"]);
        api::apply(
            lab,
            &capture(weir.arg(install::values_file(lab, &three_members())?).current_dir(&artifacts))?,
        )?;
        assert_network_works(lab)?;
        document::run(cluster, &readme_example()?)?;

        let before = (certificates(lab)?, pods(lab)?);
        helm(lab, &artifacts, "install", &["--take-ownership", "--server-side=false"])?;
        wait_ready(lab)?;
        assert!(before == (certificates(lab)?, pods(lab)?), "adopting replaced certificates or pods");

        // Helm can now change and remove fields that kubectl applied.
        helm(lab, &artifacts, "upgrade", &["--set=controller.replicas=2,controller.resources=null"])?;
        let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/kube-ovn-controller");
        let spec = &api::get(lab, &path)?["spec"];
        assert_eq!(spec["replicas"], 2);
        assert_eq!(spec["template"]["spec"]["containers"][0]["resources"]["requests"], Value::Null);
        wait_ready(lab)
    };
    with_lab("package", |name| create(name, &artifacts), test)
}

#[test]
fn the_released_files_alone_run_the_readme_example() -> Result<()> {
    let artifacts = artifacts()?;
    let test = |cluster: &Cluster| {
        add_helm(&cluster.lab)?;
        // There is no clone in that folder.
        run(cluster, &format!("cd /; weir install --image {IMAGE}"), None)?;
        document::run(cluster, &readme_example()?)
    };
    with_lab("package", |name| create_bare(name, &artifacts, &released_cli()), test)
}
