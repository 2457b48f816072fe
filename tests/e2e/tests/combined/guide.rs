//! Manifests in the shape of those in Kube-OVN's user guide, one file per page.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::{apply, cluster_test};
use lab::api;

use super::{gateways, shows};

#[apply(cluster_test)]
fn every_object_becomes_ready(cluster: &Cluster) -> Result<()> {
    let _gateways = gateways(cluster, "--all")?;
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/combined/guide"))?;
    let files: BTreeSet<_> = files.map(|file| Ok(file?.path())).collect::<Result<_>>()?;
    let pages = files.iter().map(fs::read_to_string).collect::<Result<Vec<_>, _>>()?;
    let _all = Manifest::apply(cluster, &pages.join("---\n"))?.ready()?;

    // What Kube-OVN's clients wait for.
    let gateway = "pods -A -l ovn.kubernetes.io/vpc-nat-gw=true";
    shows(cluster, gateway, ".items[0].metadata.annotations", r#"/vpc_nat_gw_init":"true""#)?;
    let eips = api::list(&cluster.lab, "/apis/kubeovn.io/v1/iptables-eips")?;
    ensure!(
        !eips.is_empty() && eips.iter().all(|eip| eip["spec"]["v4ip"] == eip["status"]["ip"]),
        "{eips:?}"
    );
    Ok(())
}
