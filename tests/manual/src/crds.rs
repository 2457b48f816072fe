//! The page of the custom resources' fields.

use std::fs;
use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use crate::{code, escape, table};

/// Fields whose structure Kubernetes defines, and which are therefore not taken apart.
const STANDARD: [&str; 8] = [
    "affinity",
    "conditions",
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

pub(crate) fn page(definitions: &Path) -> Result<String> {
    let mut kinds = Vec::new();
    for file in fs::read_dir(definitions)? {
        let mut crd: Value = serde_yaml_ng::from_str(&fs::read_to_string(file?.path())?)?;
        kinds.push(crd["spec"].take());
    }
    let name = |kind: &Value| text(&kind["names"]["kind"]).to_owned();
    kinds.sort_by_key(|kind| name(kind).to_lowercase());
    let mut page = String::from(
        "All kinds have the `apiVersion` `kubeovn.io/v1`, and `kubectl explain` prints the same descriptions. [Validation](validation.md)\n\
         explains their conditions, and [compatibility](compatibility.md#features) lists what Weir accepts but does not implement.\n",
    );
    let schema = |kind: &Value| kind["versions"][0]["schema"]["openAPIV3Schema"].clone();
    let overview = |kind: &Value| {
        let link = format!("[{}](#{})", name(kind), name(kind).to_lowercase());
        [link, text(&schema(kind)["description"]).into()]
    };
    page += &table(["kind", "what it is"], kinds.iter().map(overview));
    for kind in &kinds {
        let (names, schema) = (&kind["names"], schema(kind));
        let names: Vec<_> = [&names["plural"]].into_iter().chain(elements(&names["shortNames"])).collect();
        page += &format!(
            "\n## {}\n\n{} {}; for kubectl, {}.\n",
            name(kind),
            escape(text(&schema["description"])),
            if kind["scope"] == "Cluster" { "Cluster-scoped" } else { "Namespaced" },
            names.iter().map(|name| code(text(name))).collect::<Vec<_>>().join(" or ")
        );
        for part in ["spec", "status"] {
            let mut rows = Vec::new();
            fields(&schema["properties"][part], "", &mut rows);
            page += &table([part, "type", "meaning"], rows);
        }
    }
    Ok(page)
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
        if !STANDARD.contains(&name.as_str()) {
            fields(field, &format!("{prefix}{name}."), rows);
            fields(&field["items"], &format!("{prefix}{name}[]."), rows);
        }
    }
}

fn type_of(field: &Value) -> String {
    let values: Vec<_> =
        elements(&field["enum"]).map(|value| code(text(value))).filter(|it| !it.is_empty()).collect();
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
