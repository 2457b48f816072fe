//! Reads a file of chart values.

use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use super::chart;
use crate::yaml::{self, Step};

/// Reads the file as Helm does, except that a value that must be a string needs no quotes.
pub(crate) fn read_values(file: &Path) -> Result<Value> {
    let schema = chart::schema()?;
    yaml::read_values(file, &|path| is_string(&schema, path))
}

fn is_string(root: &Value, path: &[Step]) -> bool {
    let mut schema = root;
    for step in path {
        schema = match step {
            Step::Key(key) => schema["properties"].get(key).unwrap_or(&schema["additionalProperties"]),
            Step::Item => &schema["items"],
        };
        if let Some(pointer) = schema["$ref"].as_str().and_then(|target| target.strip_prefix('#')) {
            schema = root.pointer(pointer).unwrap_or(&Value::Null);
        }
    }
    schema["type"] == "string"
}
