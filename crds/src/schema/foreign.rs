//! Schemas for `#[schemars(schema_with = "..")]`: of Kubernetes' own types, and of fields that admit more than their
//! Rust type says.

use schemars::{Schema, SchemaGenerator, json_schema};

use super::{DURATION, KEEPS_UNKNOWN, KEYWORDS};

/// A whole number without a format or limits, as many of Kube-OVN's fields are.
pub(crate) fn integer(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "integer" })
}

/// A number or a text.
pub(crate) fn int_or_text(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true })
}

/// A duration in any letter case, or a number of seconds.
pub(crate) fn duration(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true, DURATION: true })
}

/// An object whose shape is that of another API.
pub(crate) fn foreign_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", KEEPS_UNKNOWN: true })
}

/// Any value.
pub(crate) fn anything(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ KEEPS_UNKNOWN: true })
}

/// A label selector.
pub(crate) fn selector(generator: &mut SchemaGenerator) -> Schema {
    let labels = json_schema!({ "type": "object", "additionalProperties": { "type": "string" } });
    let fields = json_schema!({ "matchLabels": labels, "matchExpressions": requirements(generator) });
    json_schema!({ "type": "object", "properties": fields })
}

/// A list of label selectors.
pub(crate) fn selectors(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "array", "items": selector(generator) })
}

/// A list of requirements on labels or fields.
pub(crate) fn requirements(_: &mut SchemaGenerator) -> Schema {
    let fields = json_schema!({
        "key": { "type": "string" },
        "operator": { "type": "string", KEYWORDS: ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"] },
        "values": { "type": "array", "items": { "type": "string" } },
    });
    let requirement =
        json_schema!({ "type": "object", "properties": fields, "required": ["key", "operator"] });
    json_schema!({ "type": "array", "items": requirement })
}

/// The tolerations of pods.
pub(crate) fn tolerations(_: &mut SchemaGenerator) -> Schema {
    let fields = json_schema!({
        "key": { "type": "string" },
        "operator": { "type": "string", KEYWORDS: ["Equal", "Exists"] },
        "value": { "type": "string" },
        "effect": { "type": "string", KEYWORDS: ["NoSchedule", "PreferNoSchedule", "NoExecute"] },
        "tolerationSeconds": { "type": "integer", "format": "int64" },
    });
    json_schema!({ "type": "array", "items": { "type": "object", "properties": fields } })
}
