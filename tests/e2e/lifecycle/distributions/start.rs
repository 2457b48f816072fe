//! The getting-started page for a cluster of one's own.

use anyhow::Result;
use e2e::document;
use e2e::lifecycle::with_lab;
use lab::images::{self, Binaries};
use lab::plan::Family;
use lab::state::Lab;
use lab::{demo, install, node};

/// The name under which the page pushes the image.
const PUSHED: &str = concat!("registry.example.com/weir:v", env!("CARGO_PKG_VERSION"));

/// What kubeadm would leave, on nodes that have pulled the image.
fn create(name: &str) -> Result<Lab> {
    let lab = demo::prepare_bare(name, 2, Family::Ipv4, Binaries::Build)?;
    install::apply_dns(&lab)?;
    super::add_helm(&lab)?;

    for on in lab.nodes()? {
        node::exec(
            &lab,
            &on,
            ["ctr", "--namespace=k8s.io", "images", "tag", "--force", images::WEIR, PUSHED],
        )?;
    }
    Ok(lab)
}

#[test]
fn getting_started_works_as_documented() -> Result<()> {
    let steps = super::getting_started("cluster")?;
    with_lab("start", create, |cluster| steps.iter().try_for_each(|step| document::run(cluster, step)))
}
