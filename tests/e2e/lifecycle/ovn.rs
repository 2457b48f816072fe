//! An upgrade from the OVN of Debian's stable suite to the one that `WEIR_NEXT_OVN` names.

use std::mem::ManuallyDrop;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::lifecycle::with_lab;
use e2e::load::start_pod;
use e2e::workload::Namespace;
use lab::cache::Cache;
use lab::install::{self, Options};
use lab::ovn::Ovn;
use lab::progress::say;
use lab::{images, programs};

use crate::upgrade::{
    EXTERNAL_GATEWAY, bare_lab, check_traffic, connect_vpc, helm, import, start_workloads, survive,
};

/// The one release of northd and of every node's ovn-controller, and the northbound schema's version.
fn versions(cluster: &Cluster) -> Result<([u32; 3], String)> {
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

#[test]
fn a_cluster_upgrades_with_every_address_intact() -> Result<()> {
    let setting = std::env::var("WEIR_NEXT_OVN").context("WEIR_NEXT_OVN is not set; run `make test-ovn`")?;
    upgrade_to(&Ovn::fetch(&setting)?, |cluster| install::install(&cluster.lab, &Options::default()))
}

/// Upgrades what `install_old` has installed, under load, to the present programs with a newer OVN.
pub(crate) fn upgrade_to(next: &Ovn, install_old: impl FnOnce(&Cluster) -> Result<()>) -> Result<()> {
    let cache = Cache::open()?;
    with_lab("ovn", bare_lab, |cluster| {
        let image = "docker.io/weir/weir:next";
        import(cluster, &images::archive_with(&cache, &programs::ensure(&cache)?, Some(next), image)?)?;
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

        let after = versions(cluster)?;
        ensure!(before.0 < after.0 && before.1 != after.1, "before: {before:?}, after: {after:?}");
        start_pod(cluster, &kept, "after", "n3").map(drop)
    })
}
