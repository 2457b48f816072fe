//! Runs the commands of the getting-started page, from a cluster without a network onwards.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use e2e::document;
use e2e::lifecycle::with_lab;
use lab::images::Binaries;
use lab::plan::Family;
use lab::state::Lab;
use lab::{demo, install, programs};

/// What kind or kubeadm would leave, and a Helm that selects the userspace datapath, since the kernel may lack the other.
fn create(name: &str) -> Result<Lab> {
    let lab = demo::prepare_bare(name, 2, Family::Ipv4, Binaries::Build)?;
    install::apply_dns(&lab)?;
    let (helm, wrapper) = (programs::helm(&lab.cache)?, lab.path("bin/helm"));
    let values = "--set networking.datapath=netdev --set networking.tunnelInterface=eth1";
    fs::write(&wrapper, format!("#!/bin/sh\nexec '{}' \"$@\" {values}\n", helm.display()))?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    Ok(lab)
}

#[test]
fn getting_started_works_as_documented() -> Result<()> {
    let page = fs::read_to_string(lab::workspace_folder().join("docs/start/getting-started.md"))?;
    let steps = document::steps(&page)?;
    ensure!(steps.len() >= 9, "only {} steps in the page", steps.len());
    with_lab("start", create, |cluster| steps.iter().try_for_each(|step| document::run(cluster, step)))
}
