//! The lab's checks with the oldest and newest programs that Weir supports, and with CRI-O.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::lifecycle::with_lab;
use lab::cache::Cache;
use lab::checks::show;
use lab::images::Binaries;
use lab::install::{self, Options, RELEASE};
use lab::plan::Family;
use lab::progress::step;
use lab::run::check;
use lab::state::Lab;
use lab::{api, cri_o, demo, versions, workspace_folder};

fn create(name: &str, kubernetes: Option<PathBuf>) -> Result<Lab> {
    demo::control_plane(name, Family::Dual, kubernetes)?;
    demo::prepare_bare(name, 2, Family::Dual, Binaries::Build)
}

fn expect_nodes(cluster: &Cluster, field: &str, expected: &str) -> Result<()> {
    for node in api::list(&cluster.lab, "/api/v1/nodes")? {
        let found = api::text(&node, &format!("/status/nodeInfo/{field}"));
        ensure!(found.contains(expected), "{field} is {found}");
    }
    Ok(())
}

fn install_and_check(lab: &Lab) -> Result<()> {
    install::install(lab, &Options { tenant_checks: true, ..Options::default() })?;
    show::pass(lab)
}

#[test]
fn the_oldest_kubernetes_and_helm() -> Result<()> {
    let kubernetes = versions::oldest_kubernetes(&Cache::open()?)?;
    with_lab(
        "oldest",
        |name| create(name, Some(kubernetes)),
        |cluster| {
            let lab = &cluster.lab;
            expect_nodes(cluster, "kubeletVersion", versions::OLDEST_KUBERNETES)?;
            let helm = |verb: &str, arguments: &[&str]| {
                let mut helm = Command::new(versions::oldest_helm(&lab.cache)?);
                helm.env("KUBECONFIG", lab.kubeconfig()).current_dir(workspace_folder());
                helm.args([verb, RELEASE, "--namespace", SYSTEM]).args(arguments);
                step(&format!("helm {verb}"), || check(&mut helm))
            };
            let values = format!("--values={}", install::values_file(lab, &Options::default())?.display());
            install::label_members(lab, &Options::default())?;
            helm("install", &["deploy/chart", &values])?;
            install::apply_dns(lab)?;
            helm("upgrade", &["deploy/chart", &values, "--set", "controller.podConntrackLimit=100000"])?;
            install::wait_ready(lab)?;
            show::pass(lab)?;

            // This Kubernetes has no admission policies.
            e2e::routed::with_class(cluster, || {
                e2e::routed::create(
                    cluster,
                    "Pod",
                    "team-a",
                    "a",
                    e2e::routed::pod_spec("n1", "exec sleep 3600"),
                )?;
                e2e::load_balancer::expect_warning(cluster, "team-a", "a", "Kubernetes 1.30")
            })
        },
    )
}

#[test]
fn the_newest_kubernetes() -> Result<()> {
    let kubernetes = versions::newest_kubernetes(&Cache::open()?)?;
    with_lab(
        "newest",
        |name| create(name, Some(kubernetes)),
        |cluster| {
            expect_nodes(cluster, "kubeletVersion", versions::NEWEST_KUBERNETES)?;
            install_and_check(&cluster.lab)
        },
    )
}

#[test]
fn cri_o_as_the_runtime() -> Result<()> {
    with_lab(
        "cri-o",
        |name| create(name, None),
        |cluster| {
            cri_o::install(&cluster.lab)?;
            install_and_check(&cluster.lab)?;
            expect_nodes(cluster, "containerRuntimeVersion", "cri-o://")
        },
    )
}
