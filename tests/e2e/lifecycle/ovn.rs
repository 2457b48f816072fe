//! An upgrade from the OVN of Debian's stable suite to the one that `WEIR_NEXT_OVN` names.

use std::mem::ManuallyDrop;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::load::start_pod;
use e2e::servers::{self, PORT, eventually};
use e2e::workload::Namespace;
use lab::cache::Cache;
use lab::install::{self, Options};
use lab::ovn::Ovn;
use lab::progress::say;
use lab::{images, programs};
use serde_json::json;

use crate::upgrade::{
    EXTERNAL_GATEWAY, bare_lab, check_traffic, connect_vpc, helm, import, start_workloads, survive, weir,
};

/// The one release of northd and of every node's ovn-controller, and the northbound schema's version.
pub(crate) fn versions(cluster: &Cluster) -> Result<([u32; 3], String)> {
    let release = |output: String| {
        let version = output.split_whitespace().nth(1).and_then(crds::ovn_release::parse);
        version.with_context(|| format!("no version in {output}"))
    };
    let northd = release(cluster.in_central(&["ovn-northd", "--version"])?)?;
    for node in cluster.nodes()? {
        let own = release(cluster.in_switch(&node, &["ovn-controller", "--version"])?)?;
        ensure!(own == northd, "{} runs OVN {own:?}, and northd is {northd:?}", node.name);
    }
    let schema = ["ovsdb-client", "get-schema-version", "unix:/run/ovn/ovnnb_db.sock"];
    Ok((northd, cluster.in_central(&schema)?))
}

fn next_ovn() -> Result<Ovn> {
    Ovn::fetch(&std::env::var("WEIR_NEXT_OVN").context("WEIR_NEXT_OVN is not set; run `make test-ovn`")?)
}

/// Gives the nodes an image with that OVN, under the tag `next`.
fn import_next(cluster: &Cluster, next: &Ovn) -> Result<()> {
    let cache = Cache::open()?;
    let image = "docker.io/weir/weir:next";
    import(cluster, &images::archive_with(&cache, &programs::ensure(&cache)?, Some(next), image)?)
}

#[test]
fn a_cluster_upgrades_with_every_address_intact() -> Result<()> {
    upgrade_to(&next_ovn()?, |cluster| install::install(&cluster.lab, &Options::default()))
}

/// An old ovn-controller would learn no new port if northd were upgraded before it.
#[test]
fn a_pod_that_starts_midway_reaches_every_node() -> Result<()> {
    let next = next_ovn()?;
    with_lab("ovn", bare_lab, |cluster| {
        import_next(cluster, &next)?;
        install::install(&cluster.lab, &Options::default())?;
        let namespace = Namespace::create(cluster, "midway")?;
        let on = |name, node| (name, node, json!({}));
        let running = servers::start(&namespace, [on("a", "n1"), on("b", "n2"), on("c", "n3")])?;

        let version = |node| cluster.in_switch(&cluster.lab.node(node)?, &["ovn-controller", "--version"]);
        let old = version("n1")?;
        helm(cluster, "upgrade", "--force-conflicts --set image.tag=next,hooks.wait=false")?;
        eventually("the first node to be upgraded", || {
            ensure!(version("n1")? != old, "it runs {old}");
            Ok(())
        })?;

        cluster.kubectl(&["-n", SYSTEM, "delete", "job/weir-rollout-2", "--cascade=foreground"])?;

        let started = servers::start(&namespace, [on("on-new", "n1"), on("on-old", "n3")])?;
        for client in &started {
            for server in running.iter().chain(&started).filter(|server| server.name != client.name) {
                servers::reachable(cluster, &client.source(), &server.addresses, PORT)?;
            }
        }
        ensure!(version("n3")? == old, "the last node is already upgraded");

        weir(cluster, "upgrade --pause=0")?;
        versions(cluster)?;
        ensure!(version("n3")? != old, "the last node still runs {old}");
        Ok(())
    })
}

/// Upgrades what `install_old` has installed, under load, to the present programs with a newer OVN.
pub(crate) fn upgrade_to(next: &Ovn, install_old: impl FnOnce(&Cluster) -> Result<()>) -> Result<()> {
    with_lab("ovn", bare_lab, |cluster| {
        import_next(cluster, next)?;
        cluster.kubectl(&["label", "node", "n2", "n3", EXTERNAL_GATEWAY])?;
        install_old(cluster)?;
        let kept = ManuallyDrop::new(Namespace::create(cluster, "kept")?);
        connect_vpc(cluster, &kept)?;
        start_workloads(&kept)?;
        check_traffic(cluster, &kept)?;
        let before = versions(cluster)?;

        survive(cluster, &kept, "ovn", || {
            helm(cluster, "upgrade", "--force-conflicts --set image.tag=next,hooks.wait=true").map(say)
        })?;

        e2e::databases::assert_closed(cluster)?;
        let after = versions(cluster)?;
        ensure!(before.0 < after.0 && before.1 != after.1, "before: {before:?}, after: {after:?}");
        start_pod(cluster, &kept, "after", "n3").map(drop)
    })
}
