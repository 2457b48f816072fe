//! Derives structural schemas from Rust types.
//!
//! A nested struct refuses unknown fields. `#[schemars(extend("x-weir-keywords" = [..]))]` restricts a text, or the
//! texts of a list, as [`Schema::only_keywords`] does.

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value};

use super::{KEYWORDS, Schema, closed_selector};

/// Marks the fields that come from a type.
pub(super) const DERIVED: &str = "x-weir-derived";

/// The schema of a `LabelSelector` field.
pub(crate) fn selector(_: &mut SchemaGenerator) -> schemars::Schema {
    closed_selector().0.into()
}

impl Schema {
    /// Adds the fields of a struct to an object.
    pub(crate) fn with_fields_of<T: JsonSchema>(mut self) -> Self {
        let generated = generate::<T>();
        let own = self.0.entry("properties").or_insert_with(|| Map::new().into());
        for (name, field) in generated["properties"].as_object().into_iter().flatten() {
            own[name] = structural(field).with(DERIVED, true).0.into();
        }
        self
    }
}

/// The schema of a struct, as the value of a field.
pub(super) fn of<T: JsonSchema>() -> Schema {
    let mut schema = structural(&generate::<T>());
    schema.0.retain(|key, _| !["$schema", "title"].contains(&key.as_str()));
    schema
}

fn generate<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::draft07().with(|settings| settings.inline_subschemas = true);
    settings.into_generator().into_root_schema_for::<T>().to_value()
}

fn structural(generated: &Value) -> Schema {
    let mut schema = Schema(generated.as_object().cloned().unwrap_or_default());
    schema.0.remove("default");
    // An `Option` has a second type, null. The API server treats a null as an absent field.
    if let Some(first) = generated["type"].get(0) {
        schema = schema.with("type", first.clone());
    }
    if let Some(description) = generated["description"].as_str() {
        schema = schema.about(&description.replace('\n', " "));
    }
    // A builder made this part.
    if generated.get("x-kubernetes-validations").is_some() {
        return schema;
    }
    if let Some(fields) = generated["properties"].as_object() {
        let fields = fields.iter().map(|(name, field)| (name.clone(), Value::from(structural(field).0)));
        return schema.with("properties", Map::from_iter(fields)).closed();
    }
    let keywords = schema.0.remove(KEYWORDS).unwrap_or_default();
    let keywords: Vec<&str> = keywords.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let restrict = |text: Schema| if keywords.is_empty() { text } else { text.only_keywords(&keywords) };
    match generated.get("items") {
        Some(items) => schema.with("items", restrict(structural(items)).0),
        None => restrict(schema),
    }
}
