//! Turns what schemars derives from a Rust type into a structural schema.

use schemars::generate::SchemaSettings;
use schemars::transform::transform_subschemas;
use schemars::{JsonSchema, Schema};
use serde_json::Value;

/// The schema of a type, with its notes.
pub(crate) fn derive<T: JsonSchema>() -> Schema {
    let settings = SchemaSettings::draft07().with(|settings| settings.inline_subschemas = true);
    let mut schema = settings.into_generator().subschema_for::<T>();
    make_structural(&mut schema);
    schema
}

fn make_structural(schema: &mut Schema) {
    // An `Option` has a second type, null. The API server treats a null as an absent field.
    if let Some(first) = schema.get("type").and_then(|types| types.get(0)).cloned() {
        schema.insert("type".into(), first);
    }
    // The API server knows no unsigned formats.
    if schema.get("format").and_then(Value::as_str).is_some_and(|format| format.starts_with("uint")) {
        schema.remove("format");
    }
    if let Some(Value::String(description)) = schema.get_mut("description") {
        *description = description.replace('\n', " ");
    }

    transform_subschemas(&mut make_structural, schema);
}
