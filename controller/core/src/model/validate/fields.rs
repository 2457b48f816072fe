//! Spec fields that the API server stores but that no schema names, or that it stored before the schema had their type.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;

use super::{excerpt, summary};
use crate::model::compiled::Kind;

/// The schemas of specs, by plural name.
static SCHEMAS: LazyLock<BTreeMap<&str, Value>> =
    LazyLock::new(|| crds::KINDS.iter().map(|kind| (kind.plural, kind.spec_schema())).collect());

/// A warning about the unknown fields of a spec.
pub(crate) fn unknown(kind: Kind, spec: &Value) -> Option<String> {
    let mut warnings = Vec::new();
    find_unknown(SCHEMAS.get(kind.plural())?, spec, "spec", &mut warnings);
    summary(&warnings)
}

fn find_unknown(schema: &Value, value: &Value, path: &str, warnings: &mut Vec<String>) {
    match (schema.get("properties"), value) {
        (Some(known), Value::Object(fields)) => {
            for (name, field) in fields {
                let path = format!("{path}.{}", excerpt(name, 64));
                if let Some(schema) = known.get(name) {
                    find_unknown(schema, field, &path, warnings);
                } else {
                    let hint = closest_in(schema, name).map(|known| format!(" (did you mean {known}?)"));
                    warnings.push(format!("unknown field {path} has no effect{}", hint.unwrap_or_default()));
                }
            }
        }
        (None, Value::Array(items)) if schema["type"] == "array" => {
            for (index, item) in items.iter().enumerate() {
                find_unknown(&schema["items"], item, &format!("{path}[{index}]"), warnings);
            }
        }
        _ => warnings.extend(expected_type(schema, value).map(|expected| {
            format!("{path} is not {expected}, so its whole block is unreadable; correct it")
        })),
    }
}

/// The type that a value should have, if it has another.
fn expected_type(schema: &Value, value: &Value) -> Option<&'static str> {
    let (fits, expected) = match schema["type"].as_str()? {
        "object" => (value.is_object(), "an object"),
        "array" => (value.is_array(), "a list"),
        "string" => (value.is_string(), "a string"),
        "boolean" => (value.is_boolean(), "true or false"),
        "integer" => (value.is_i64(), "a whole number"),
        _ => return None,
    };
    (!fits && !value.is_null()).then_some(expected)
}

fn closest_in<'a>(schema: &'a Value, name: &str) -> Option<&'a str> {
    ovn_syntax::closest(name, schema["properties"].as_object()?.keys().map(String::as_str))
}

/// The top-level field of a kind's spec that a name resembles.
pub(super) fn closest(kind: Kind, name: &str) -> Option<&'static str> {
    closest_in(SCHEMAS.get(kind.plural())?, name)
}

/// Whether a spec has an unknown field that resembles this one.
pub(crate) fn misspells(kind: Kind, spec: &Value, field: &str) -> bool {
    spec.as_object()
        .into_iter()
        .flatten()
        .any(|(name, _)| name != field && closest(kind, name) == Some(field))
}

/// Warnings about entries of `namespaces` that no namespace can have as its name.
pub(crate) fn namespaces(names: &[impl AsRef<str>]) -> impl Iterator<Item = String> {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    names.iter().map(AsRef::as_ref).filter(move |name| name.len() > 63 || !name.chars().all(legal)).map(
        |name| {
            format!("namespaces: {:?} is not a namespace name; list one name per entry", excerpt(name, 80))
        },
    )
}
