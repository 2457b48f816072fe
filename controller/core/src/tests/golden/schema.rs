//! Validates objects against the CRD schemas. The API server would drop an unknown field, and Weir would
//! patch it forever.

use serde_json::Value;

/// What is wrong with an object's spec and status, by path.
pub(super) fn problems(kind: &str, object: &Value) -> Vec<String> {
    let definition = crds::KINDS.iter().find(|info| info.kind == kind).expect("a known kind");
    let mut found = Vec::new();
    let parts = [("spec", Some(definition.spec_schema())), ("status", definition.status_schema())];
    for (part, schema) in parts {
        match (object.get(part), schema) {
            (Some(value), Some(schema)) => walk(value, &schema, part, &mut found),
            (Some(_), None) => found.push(format!("{part}: not in the schema")),
            (None, _) => {}
        }
    }
    found
}

fn walk(value: &Value, schema: &Value, path: &str, found: &mut Vec<String>) {
    let right = match schema["type"].as_str() {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_i64() || value.is_u64(),
        Some("number") => value.is_number(),
        _ => true,
    };
    if !right {
        found.push(format!("{path}: {value} is no {}", schema["type"]));
    }
    if schema["enum"].as_array().is_some_and(|allowed| !allowed.contains(value)) {
        found.push(format!("{path}: {value} is not one of {}", schema["enum"]));
    }
    for rule in schema["x-kubernetes-validations"].as_array().into_iter().flatten() {
        if let Some(words) = rule["message"].as_str().and_then(|text| text.strip_prefix("must be one of: "))
            && !words.split(", ").any(|word| value == word)
        {
            found.push(format!("{path}: {value} is not one of {words}"));
        }
    }
    for name in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        if value.get(name).is_none() {
            found.push(format!("{path}.{name}: required"));
        }
    }
    for (name, child) in value.as_object().into_iter().flatten() {
        let inner = schema["properties"].get(name).or_else(|| schema.get("additionalProperties"));
        match inner {
            Some(inner) => walk(child, inner, &format!("{path}.{name}"), found),
            None if schema.get("properties").is_none()
                && schema["x-kubernetes-preserve-unknown-fields"] == true => {}
            None => found.push(format!("{path}.{name}: unknown")),
        }
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        walk(item, &schema["items"], &format!("{path}[{index}]"), found);
    }
}

#[test]
fn a_field_that_would_be_dropped_is_found() {
    let object = serde_json::json!({ "spec": { "cidrBlok": "10.0.0.0/8", "default": "yes" }, "status": {} });
    assert_eq!(problems("Subnet", &object).len(), 2);
}
