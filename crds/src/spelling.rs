//! Reads values as people type them, so that all other code can compare them exactly.
//!
//! The schemas say which fields are keywords, addresses or durations. The stored object keeps the user's spelling, and a
//! value that is not understood stays as it is, for its kind to report.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;

use crate::Kind;
use crate::schema::{ADDRESS, DURATION, KEYWORDS, VERBATIM};

/// The schemas of specs by kind. IP objects are left out: they are numerous, and programs write them.
static SCHEMAS: LazyLock<BTreeMap<&str, Value>> = LazyLock::new(|| {
    let kinds = crate::KINDS.iter().filter(|info| info.kind != crate::Ip::INFO.kind);
    kinds.map(|info| (info.kind, info.spec_schema())).collect()
});

/// Gives the values in the spec of a kind, such as `Subnet`, their canonical spelling.
pub fn normalize(kind: &str, spec: &mut Value) {
    if let Some(schema) = SCHEMAS.get(kind) {
        normalize_value(schema, spec);
    }
}

/// The entries of a list in an annotation. Commas and line breaks separate them.
pub fn entries(list: &str) -> impl Iterator<Item = &str> + Clone {
    list.split([',', '\n']).map(str::trim).filter(|entry| !entry.is_empty())
}

/// A boolean flag, as Go's `strconv.ParseBool` reads it.
///
/// # Errors
/// For any other text.
pub fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

/// A boolean environment variable. An empty one counts as false.
///
/// # Errors
/// As [`boolean`].
pub fn switch(text: &str) -> Result<bool, String> {
    if text.trim().is_empty() { Ok(false) } else { boolean(text.trim()) }
}

/// An address without the prefix length that denotes a single host.
pub fn address(text: &str) -> &str {
    let text = text.trim();
    let suffix = if text.contains(':') { "/128" } else { "/32" };
    text.strip_suffix(suffix).filter(|rest| !rest.is_empty()).unwrap_or(text)
}

fn normalize_value(schema: &Value, value: &mut Value) {
    match value {
        _ if schema.is_null() || schema[VERBATIM] == true => {}
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, field)| normalize_value(&schema["properties"][name], field));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| normalize_value(&schema["items"], item)),
        Value::Number(seconds) if schema[DURATION] == true => *value = seconds.to_string().into(),
        Value::String(text) => {
            let trimmed = text.trim_start().trim_end_matches(|c: char| c == ',' || c.is_whitespace());
            // An empty value often means "any", which a stray comma must not become.
            if !trimmed.is_empty() {
                *text = canonical(schema, trimmed);
            }
        }
        _ => {}
    }
}

fn canonical(schema: &Value, text: &str) -> String {
    if schema[DURATION] == true {
        return text.to_ascii_lowercase();
    }
    if schema[ADDRESS] == true {
        return Vec::from_iter(entries(text).map(address)).join(",");
    }
    let mut keywords = schema[KEYWORDS].as_array().into_iter().flatten().filter_map(Value::as_str);
    let meant = keywords.find(|forms| forms.split('|').any(|form| form.eq_ignore_ascii_case(text)));
    meant.and_then(|forms| forms.split('|').next()).unwrap_or(text).to_owned()
}
