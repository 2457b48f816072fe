//! Creates a cluster with Weir from scratch, for `make lab` and the end-to-end tests. Independent steps run
//! concurrently.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::cache::Cache;
use crate::datapath::Datapath;
use crate::images::{self, Binaries, Wanted};
use crate::install::Options;
use crate::kernel::{self, Nodes};
use crate::kube_proxy::{self, Mode};
use crate::ovn::Ovn;
use crate::plan::Family;
use crate::programs::Programs;
use crate::progress::at_once;
use crate::state::Lab;
use crate::{debian, install, life, packages, programs, seed, weir_layers};

/// Installs or builds the external tools that labs and integration tests need.
pub fn tools(cache: &Cache) -> Result<Programs> {
    let programs = basic_tools(cache)?;
    programs::gobgp(cache)?;
    programs::multus(cache)?;
    Ok(programs)
}

/// The tools that `make test` needs: all but GoBGP and Multus, which take minutes to compile.
pub fn basic_tools(cache: &Cache) -> Result<Programs> {
    lab_tools(cache)?;
    programs::cni_plugins(cache)?;
    programs::cni_tools(cache)?;
    debian::ovs_root(cache)?;
    programs::ensure(cache)
}

/// The tools that every lab needs.
fn lab_tools(cache: &Cache) -> Result<Programs> {
    packages::ensure()?;
    let mut built = None;
    // Compiling is CPU-bound and installing packages is network-bound.
    at_once::<()>(vec![
        Box::new(|| {
            let programs = built.insert(programs::ensure(cache)?);
            images::base_archives(cache, programs)?;
            programs::helm(cache).map(drop)
        }),
        Box::new(|| weir_layers::without_programs(cache, Ovn::selected()?.as_ref()).map(drop)),
    ])?;
    built.context("no programs")
}

/// Starts only the control plane, with the Kubernetes programs in a folder or else the usual ones. The other
/// functions here continue with that lab.
pub fn control_plane(name: &str, family: Family, kubernetes: Option<PathBuf>) -> Result<Lab> {
    let cache = Cache::open()?;
    let mut programs = lab_tools(&cache)?;
    programs.kube = kubernetes.unwrap_or(programs.kube);
    life::up(name, 0, family, &programs, &cache)
}

/// Brings a lab up (or takes the one that is up), makes and imports the images
/// and installs Weir.
pub fn prepare(name: &str, nodes: u8, family: Family, binaries: Binaries, options: &Options) -> Result<Lab> {
    prepare_on(Nodes::default(), name, nodes, family, binaries, options)
}

/// Like [`prepare`], with either kind of node.
pub fn prepare_on(
    kind: Nodes,
    name: &str,
    nodes: u8,
    family: Family,
    binaries: Binaries,
    options: &Options,
) -> Result<Lab> {
    if options.has_speaker() {
        programs::gobgp(&Cache::open()?)?;
    }
    let lab = boot(kind, name, nodes, family, binaries, options.kube_proxy)?;
    install::install(&lab, options)?;
    Ok(lab)
}

/// Like [`prepare`], but installs neither Weir nor CoreDNS.
pub fn prepare_bare(name: &str, nodes: u8, family: Family, binaries: Binaries) -> Result<Lab> {
    boot(Nodes::default(), name, nodes, family, binaries, Mode::default())
}

/// Like [`prepare_bare`], with nodes that have their own kernel.
pub fn prepare_bare_guests(name: &str, nodes: u8, family: Family) -> Result<Lab> {
    boot(Nodes::Guests, name, nodes, family, Binaries::Build, Mode::default())
}

pub(crate) fn boot(
    kind: Nodes,
    name: &str,
    nodes: u8,
    family: Family,
    binaries: Binaries,
    proxy: Mode,
) -> Result<Lab> {
    let cache = Cache::open()?;
    // Build first, since the compiler would starve a starting cluster, but during the downloads.
    at_once::<()>(vec![
        Box::new(|| lab_tools(&cache).map(drop)),
        Box::new(|| if binaries == Binaries::Build { images::build_binaries() } else { Ok(()) }),
    ])?;
    let programs = programs::ensure(&cache)?;
    let enough = match Lab::open(name)? {
        Some(lab) => life::is_up(&lab)? && lab.nodes()?.len() >= usize::from(nodes),
        None => false,
    };
    let further_images = Lab::open(name)?.map(|lab| kernel::further_images(&lab)).unwrap_or_default();
    // The new nodes' image store is made while the control plane starts.
    let mut wanted = None;
    at_once::<()>(vec![
        Box::new(|| {
            let mut archives = images::base_archives(&cache, &programs)?;
            archives.push(images::weir_archive(&cache, &programs, Binaries::AsTheyAre)?);
            archives.extend(further_images);
            let seed = if enough { None } else { Some(seed::ensure(&cache, &archives)?) };
            wanted = Some(Wanted { archives, seed });
            Ok(())
        }),
        Box::new(|| life::up(name, 0, family, &programs, &cache).map(drop)),
    ])?;
    let mut lab = Lab::existing(name)?;
    if kind == Nodes::Userspace {
        lab.select_datapath(Datapath::Userspace)?;
    }
    wanted.context("no images")?.save(&lab)?;
    kube_proxy::set(&lab, proxy)?;
    if kind == Nodes::Guests {
        kernel::up(&lab, nodes)?;
    } else {
        ensure!(!kernel::is_used(&lab), "lab {name} has guests: take it down first");
        life::up(name, nodes, family, &programs, &cache)?;
    }
    // Import images first: a kubelet that misses one tries to pull it and then backs off for ten seconds.
    images::import(&lab)?;
    install::install_plugin(&lab)?;
    Ok(lab)
}
