//! `weir manifests`: renders the CRDs and the Helm chart, without its hooks.

mod chart;
mod functions;
mod options;
#[cfg(test)]
mod real;
#[cfg(test)]
mod tests;

use anyhow::{Context, Result, ensure};
use crds::net::{parse_dual_cidrs, parse_dual_ips};
use serde::Deserialize;
use serde_json::Value;

use chart::Release;
pub(crate) use options::Options;
use options::Part;

/// The templates that hold objects, in the order in which they are applied.
const FILES: [(Part, &str); 8] = [
    (Part::Ovn, "node-certificates.yaml"),
    (Part::Ovn, "ovn-central.yaml"),
    (Part::Ovn, "ovs-ovn.yaml"),
    (Part::KubeOvn, "kube-ovn-controller.yaml"),
    (Part::KubeOvn, "kube-ovn-cni.yaml"),
    (Part::KubeOvn, "monitoring.yaml"),
    (Part::KubeOvn, "speaker.yaml"),
    (Part::KubeOvn, "admission.yaml"),
];

/// Renders the manifests as YAML.
///
/// # Errors
/// If an option is invalid.
pub(crate) fn render(options: &Options, namespace: &str) -> Result<String> {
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

/// The objects of an installation, CRDs first. `values` override the chart's defaults, as in Helm.
///
/// # Errors
/// If the values are invalid.
pub(crate) fn objects(values: &Value, namespace: &str) -> Result<Vec<Value>> {
    let mut merged = chart::defaults()?;
    json_patch::merge(&mut merged, values);
    let release = Release::new(&merged, namespace)?;
    let mut texts = definitions()?;
    for (_, file) in FILES {
        texts.push(release.render(file)?);
    }
    parse(&stream(&texts))
}

fn definitions() -> Result<Vec<String>> {
    Ok(crds::yaml::all()?.into_iter().map(|(_, yaml)| yaml).collect())
}

/// Joins YAML documents, without the blank lines that empty helpers leave.
fn stream(texts: &[String]) -> String {
    let lines = texts.iter().flat_map(|text| std::iter::once("---").chain(text.lines()));
    lines.filter(|line| line.is_empty() || !line.trim().is_empty()).flat_map(|line| [line, "\n"]).collect()
}

fn parse(yaml: &str) -> Result<Vec<Value>> {
    let documents = serde_yaml_ng::Deserializer::from_str(yaml).map(Option::<Value>::deserialize);
    Ok(documents.filter_map(Result::transpose).collect::<Result<_, _>>()?)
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
