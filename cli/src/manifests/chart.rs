//! The Helm chart in `deploy/chart`, compiled in and rendered without Helm.

use std::sync::LazyLock;

use anyhow::{Result, anyhow, ensure};
use gotmpl::{Template, TemplateError};
use serde_json::{Value, json};

use super::functions;

macro_rules! chart_file {
    ($name:expr) => {
        include_str!(concat!("../../../deploy/chart/", $name))
    };
}

macro_rules! templates {
    ($($name:literal),*) => {
        &[$(($name, chart_file!(concat!("templates/", $name)))),*]
    };
}

/// Names and sources of all templates except the CRDs, the hooks, _cluster.tpl and prometheus.yaml.
const TEMPLATES: &[(&str, &str)] = templates![
    "_addresses.tpl",
    "_agent.tpl",
    "_checks.tpl",
    "_helpers.tpl",
    "_spelling.tpl",
    "admission.yaml",
    "checks.yaml",
    "flows.yaml",
    "global-services.yaml",
    "ipsec.yaml",
    "kube-ovn-cni.yaml",
    "kube-ovn-controller.yaml",
    "monitoring.yaml",
    "node-certificates.yaml",
    "ovn-central.yaml",
    "ovn-ic-server.yaml",
    "ovs-ovn.yaml",
    "routed-dns.yaml",
    "speaker.yaml",
    "tenant-dns.yaml",
    "tenant-roles.yaml",
    "webhook.yaml"
];

/// Stands in for _cluster.tpl. Without Helm, the value `admissionPolicy.enabled=false` says that Kubernetes is too old.
const CLUSTER: &str = r#"{{ define "weir.servesAdmissionPolicies" }}
{{- if or (not .Values.admissionPolicy) (kindIs "invalid" .Values.admissionPolicy.enabled) .Values.admissionPolicy.enabled }}true{{ end }}
{{- end }}"#;

/// A static, since `include` calls back into it.
static PARSED: LazyLock<gotmpl::Result<Template>> = LazyLock::new(|| {
    let root = functions::register(Template::new("chart")).func("include", |args| match args {
        [gotmpl::Value::String(name), data] => Ok(gotmpl::Value::String(execute(name, data)?.into())),
        _ => Err(TemplateError::Exec("include needs a name and a value".into())),
    });
    TEMPLATES.iter().try_fold(root.parse(CLUSTER)?, |root, (name, source)| match name.starts_with('_') {
        true => root.parse(source),
        false => root.parse(&format!("{{{{ define {name:?} }}}}{source}{{{{ end }}}}")),
    })
});

fn execute(name: &str, data: &gotmpl::Value) -> gotmpl::Result<String> {
    let parsed = PARSED.as_ref().map_err(|error| TemplateError::Exec(error.to_string()))?;
    parsed.execute_template_to_string(name, data)
}

/// The chart's default values.
pub(crate) fn defaults() -> Result<Value> {
    Ok(serde_saphyr::from_str(chart_file!("values.yaml"))?)
}

/// The JSON schema of the values.
pub(super) fn schema() -> Result<Value> {
    Ok(serde_json::from_str(chart_file!("values.schema.json"))?)
}

/// The chart with valid values and a namespace.
pub(crate) struct Release {
    data: gotmpl::Value,
}

impl Release {
    /// Checks a complete set of values against the schema and the chart's own rules.
    pub(crate) fn new(values: &Value, namespace: &str) -> Result<Self> {
        validate(values)?;
        ensure!(
            values["monitoring"]["prometheusOperator"] != true && values["monitoring"]["dashboard"] != true,
            "monitoring.prometheusOperator and monitoring.dashboard need Helm"
        );
        let data = gotmpl::to_value(&json!({"Values": values, "Release": {"Namespace": namespace}}))?;
        let release = Self { data };
        release.render("checks.yaml")?;
        Ok(release)
    }

    /// Renders a file or a named template.
    pub(crate) fn render(&self, name: &str) -> Result<String> {
        execute(name, &self.data).map_err(|error| match error {
            TemplateError::Exec(message) => anyhow!(message),
            other => anyhow!("failed to render {name}: {other}"),
        })
    }
}

fn validate(values: &Value) -> Result<()> {
    const URL: &str = "file:///values.schema.json";
    let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
    let broken = |error| anyhow!("failed to compile the chart's schema: {error:#}");
    compiler.add_resource(URL, schema()?).map_err(broken)?;
    let schema = compiler.compile(URL, &mut schemas).map_err(broken)?;
    schemas.validate(values, schema).map_err(|error| {
        let causes: Vec<_> = error.causes.iter().map(ToString::to_string).collect();
        anyhow!("invalid values: {}", causes.join("; "))
    })
}
