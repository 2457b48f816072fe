//! The fields of the CRDs and the values of the chart, with their types and enumerated values.

use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use crate::{Entries, children, elements, read, text};

/// The names, scopes and fields of the CRDs, such as `Vlan/v1.spec.id: integer`.
pub fn crds(source: &Path) -> Result<Entries> {
    let mut entries = Entries::new();
    for file in children(&source.join("deploy/chart/definitions"))? {
        let crd: Value = serde_saphyr::from_str(&read(&file)?)?;
        let (spec, names) = (&crd["spec"], &crd["spec"]["names"]);
        let kind = text(&names["kind"]);
        entries.insert(format!("{kind} scope {}", text(&spec["scope"])));
        for name in elements(&names["shortNames"]).chain([&names["singular"], &crd["metadata"]["name"]]) {
            entries.insert(format!("{kind} name {}", text(name)));
        }
        for version in elements(&spec["versions"]).filter(|version| version["served"] == true) {
            let schema = &version["schema"]["openAPIV3Schema"];
            walk(schema, schema, &format!("{kind}/{}", text(&version["name"])), &mut entries);
        }
    }
    Ok(entries)
}

/// The chart's values, such as `values.image.tag: string`.
pub fn chart(source: &Path) -> Result<Entries> {
    let schema = serde_json::from_str(&read(&source.join("deploy/chart/values.schema.json"))?)?;
    let mut entries = Entries::new();
    walk(&schema, &schema, "values", &mut entries);
    Ok(entries)
}

fn walk(root: &Value, schema: &Value, path: &str, entries: &mut Entries) {
    if let Some(target) = text(&schema["$ref"]).strip_prefix('#').and_then(|pointer| root.pointer(pointer)) {
        return walk(root, target, path, entries);
    }
    let types = match &schema["type"] {
        Value::Null if schema["x-kubernetes-int-or-string"] == true => vec!["untyped", "integer", "string"],
        Value::Null => vec!["untyped"],
        Value::Array(types) => types.iter().map(text).collect(),
        single => vec![text(single)],
    };
    entries.extend(types.iter().map(|name| format!("{path}: {name}")));
    // The chart lists keywords that may have any letter case under `else`.
    let keywords = elements(&schema["enum"]).chain(elements(&schema["else"]["enum"]));
    entries.extend(keywords.map(|value| format!("{path} = {value}")));
    // Keywords that may have any letter case are listed by a rule.
    for rule in elements(&schema["x-kubernetes-validations"]) {
        if let Some(words) = text(&rule["message"]).strip_prefix("must be one of: ") {
            entries.extend(words.split(", ").map(|word| format!("{path} = {word:?}")));
        }
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        walk(root, field, &format!("{path}.{name}"), entries);
    }
    for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[key].is_object() {
            walk(root, &schema[key], &format!("{path}{suffix}"), entries);
        }
    }
}
