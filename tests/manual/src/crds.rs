//! The page of the custom resources' fields.

use std::fs;
use std::path::Path;

use anyhow::{Result, bail};
use crds::KindInfo;
use serde_json::Value;

use crate::{code, table};

/// Fields whose structure Kubernetes defines, and which are therefore not taken apart.
const STANDARD: [&str; 7] = [
    "affinity",
    "gatewayNodeSelectors",
    "namespaceSelector",
    "namespaceSelectors",
    "nodeSelector",
    "podSelector",
    "tolerations",
];

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn elements(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Fails if a field of a supported spec has no description.
pub(crate) fn page(definitions: &Path) -> Result<String> {
    let mut kinds = crds::KINDS.to_vec();
    kinds.sort_by_key(|info| info.kind);

    let mut page = String::from(
        "All kinds have the `apiVersion` `kubeovn.io/v1`, and `kubectl explain` prints the same descriptions. Weir writes their status;\n\
         [validation](validation.md) explains its conditions.\n",
    );
    let link = |name: &str| format!("[{name}](#{})", name.to_lowercase());
    page += &table(["kind", "what it is"], kinds.iter().map(|info| [link(info.kind), info.purpose.into()]));

    for info in &kinds {
        let file = definitions.join(format!("{}.{}.yaml", info.plural, crds::GROUP));
        let definition: Value = serde_saphyr::from_str(&fs::read_to_string(file)?)?;
        page += &section(info, &definition["spec"])?;
    }
    Ok(page)
}

fn section(info: &KindInfo, kind: &Value) -> Result<String> {
    let KindInfo { kind: name, purpose, guide, .. } = info;
    let (names, schema) = (&kind["names"], &kind["versions"][0]["schema"]["openAPIV3Schema"]["properties"]);
    let names = [&names["plural"]].into_iter().chain(elements(&names["shortNames"]));
    let mut section = format!(
        "\n## {name}\n\n{purpose} See [how to use it](../tasks/{guide}.md). {}; for kubectl, {}.\n",
        if kind["scope"] == "Cluster" { "Cluster-scoped" } else { "Namespaced" },
        names.map(|name| code(text(name))).collect::<Vec<_>>().join(" or ")
    );
    let mut rows = Vec::new();
    fields(&schema["spec"], "", &mut rows);
    if let Some([field, ..]) = rows.iter().find(|[.., meaning]| meaning.is_empty()) {
        bail!("{field} of {name} needs a description in crds/src/kinds");
    }
    section += &table(["spec", "type", "meaning"], rows);
    if let Some(status) = schema["status"]["properties"].as_object() {
        section +=
            &format!("\nStatus: {}.\n", status.keys().map(|name| code(name)).collect::<Vec<_>>().join(", "));
    }
    Ok(section)
}

fn fields(object: &Value, prefix: &str, rows: &mut Vec<[String; 3]>) {
    for (name, field) in object["properties"].as_object().into_iter().flatten() {
        let mut kind = type_of(field);
        if elements(&object["required"]).any(|required| required == name) {
            kind += ", required";
        }
        if !field["default"].is_null() {
            kind += &format!(", default {}", code(field["default"].to_string().trim_matches('"')));
        }
        rows.push([code(&format!("{prefix}{name}")), kind, text(&field["description"]).into()]);
        if !STANDARD.contains(&name.as_str()) && field["description"] != "Not supported." {
            fields(field, &format!("{prefix}{name}."), rows);
            fields(&field["items"], &format!("{prefix}{name}[]."), rows);
        }
    }
}

fn type_of(field: &Value) -> String {
    let keywords = elements(&field["x-kubernetes-validations"])
        .filter_map(|rule| text(&rule["message"]).strip_prefix("must be one of: "));
    let values: Vec<_> = keywords.flat_map(|words| words.split(", ")).map(code).collect();
    match (text(&field["type"]), field["minimum"].as_f64(), field["maximum"].as_f64()) {
        _ if !values.is_empty() => values.join(", "),
        _ if field["x-kubernetes-int-or-string"] == true => "integer or string".into(),
        ("array", ..) => format!("list of {}", type_of(&field["items"])),
        ("object", ..) if field["additionalProperties"].is_object() => "map".into(),
        ("", ..) => "any".into(),
        (_, Some(minimum), Some(maximum)) => format!("{minimum} to {maximum}"),
        (name, ..) => name.into(),
    }
}
