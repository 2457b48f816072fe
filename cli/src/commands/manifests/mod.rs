//! `weir manifests`: prints the objects that install Weir.

mod options;
mod running;
#[cfg(test)]
pub(super) mod tests;

use std::process::ExitCode;

use anyhow::Result;

use crate::cluster::Cluster;
use crate::manifests::{FILES, Part, Release, definitions, stream};
use crate::util::json::field;
use crate::util::output::print;
pub(crate) use options::Options;

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let manifests = render(options, cluster.namespace())?;
    // The CRDs change no traffic, and some remedies need their new fields.
    if options.wants(Part::Ovn) || options.wants(Part::KubeOvn) {
        running::check(cluster, &options.allow)?;
    }

    print(&manifests)?;
    Ok(ExitCode::SUCCESS)
}

/// Renders the manifests as YAML.
///
/// # Errors
/// If an option is invalid.
fn render(options: &Options, namespace: &str) -> Result<String> {
    let mut texts = if options.wants(Part::Crds) { definitions()? } else { Vec::new() };
    if options.wants(Part::Ovn) || options.wants(Part::KubeOvn) {
        let values = options.values()?;
        let release = Release::new(&values, namespace)?;
        if field(&values, "/networking/tunnelType").trim().eq_ignore_ascii_case("stt") {
            eprintln!("warning: with stt, the nodes get no network unless the image has OVN 25.03 or older");
        }
        for (_, file) in FILES.iter().filter(|(part, _)| options.wants(*part)) {
            texts.push(release.render(file)?);
        }
    }
    Ok(stream(&texts))
}
