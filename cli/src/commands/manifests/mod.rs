//! `weir manifests`: prints the objects that install Weir.

mod options;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use crds::net::{parse_dual_cidrs, parse_dual_ips};

use crate::cluster::Cluster;
use crate::manifests::{FILES, Part, Release, definitions, stream};
use crate::util::output::print;
pub(crate) use options::Options;

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    print(&render(options, cluster.namespace())?)?;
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
        check_networks(&release, values["networking"]["podGateway"].as_str().unwrap_or_default())?;
        if values["tls"]["enabled"] == true {
            let secret = &values["tls"]["secretName"];
            eprintln!("weir: the pods need the Secret {secret}, which is not printed; see `weir tls create`");
        }
        for (_, file) in FILES.iter().filter(|(part, _)| options.wants(*part)) {
            texts.push(release.render(file)?);
        }
    }
    Ok(stream(&texts))
}

/// The address arithmetic that a template cannot do.
fn check_networks(release: &Release, gateways: &str) -> Result<()> {
    let cidrs = |name: &str| {
        parse_dual_cidrs(&release.render(&format!("weir.{name}"))?)
            .with_context(|| format!("networking.{name}"))
    };
    let (pods, join, services) = (cidrs("podCIDR")?, cidrs("joinCIDR")?, cidrs("serviceCIDR")?);
    for (a, b, what) in [
        (&pods, &join, "pod and join"),
        (&pods, &services, "pod and Service"),
        (&join, &services, "join and Service"),
    ] {
        ensure!(!a.overlaps(b), "the {what} CIDRs overlap: {a} and {b}");
    }
    for gateway in parse_dual_ips(gateways).context("invalid pod gateway")?.iter() {
        ensure!(pods.contains(&gateway), "the pod gateway {gateway} is not in the pod CIDR {pods}");
    }
    Ok(())
}
