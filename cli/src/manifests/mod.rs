//! Renders the CRDs and the Helm chart, without its hooks.

#[cfg(test)]
mod address_tests;
mod chart;
mod functions;
#[cfg(test)]
pub(crate) mod real;
mod values;

use anyhow::Result;
use clap::ValueEnum;
use serde_json::Value;
use serde_saphyr::{DuplicateKeyPolicy, NonFiniteFloatPolicy};

pub(crate) use chart::{Release, defaults};
pub(crate) use values::read_values;

/// A group of documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// Custom resource definitions
    Crds,
    /// OVN databases, ovn-northd and Open vSwitch
    Ovn,
    /// Controller and node agent
    KubeOvn,
}

/// The templates that hold objects, in the order in which they are applied.
pub(crate) const FILES: [(Part, &str); 16] = [
    (Part::Ovn, "node-certificates.yaml"),
    (Part::Ovn, "ovn-central.yaml"),
    (Part::Ovn, "ovs-ovn.yaml"),
    (Part::Ovn, "ipsec.yaml"),
    (Part::Ovn, "ovn-ic-server.yaml"),
    (Part::KubeOvn, "kube-ovn-controller.yaml"),
    (Part::KubeOvn, "kube-ovn-cni.yaml"),
    (Part::KubeOvn, "global-services.yaml"),
    (Part::KubeOvn, "monitoring.yaml"),
    (Part::KubeOvn, "routed-dns.yaml"),
    (Part::KubeOvn, "speaker.yaml"),
    (Part::KubeOvn, "tenant-dns.yaml"),
    (Part::KubeOvn, "tenant-roles.yaml"),
    (Part::KubeOvn, "webhook.yaml"),
    (Part::KubeOvn, "flows.yaml"),
    (Part::KubeOvn, "admission.yaml"),
];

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

pub(crate) fn definitions() -> Result<Vec<String>> {
    Ok(crds::yaml::all()?.into_iter().map(|(_, yaml)| yaml).collect())
}

/// Joins YAML documents, without the blank lines that empty helpers leave.
pub(crate) fn stream(texts: &[String]) -> String {
    let lines = texts.iter().flat_map(|text| std::iter::once("---").chain(text.lines()));
    lines.filter(|line| line.is_empty() || !line.trim().is_empty()).flat_map(|line| [line, "\n"]).collect()
}

/// Parses what the chart rendered.
pub(crate) fn parse(yaml: &str) -> Result<Vec<Value>> {
    // As in YAML 1.2, so that a user's value which a template leaves unquoted stays a string where it can.
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        allow_numeric_underscores: false,
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        budget: None,
        with_snippet: false,
    };
    Ok(serde_saphyr::from_multiple_with_options(yaml, options)?)
}
