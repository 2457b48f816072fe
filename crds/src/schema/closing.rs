//! Makes the API server refuse what would be stored without effect: unknown fields, and fields that Weir does not serve.
//!
//! Only new problems are refused, since an object of Kube-OVN or an earlier release must stay editable, also for the
//! controller. The rules therefore read the stored spec as an optional `oldSelf`. Kubernetes 1.29 drops that option:
//! it passes a plain `oldSelf`, which the same expressions accept, and skips the rules for a new object.

use schemars::Schema;
use serde_json::{Value, json};

use super::{LONG_LIST, add_rule, rule};

pub(super) const KEEPS_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// Makes the API server refuse an object with an unknown field, whichever validation the client asks for. Every block
/// within a spec is closed. A spec states this itself if no stored object can have an unknown field.
///
/// The API server would normally drop such a field, which can widen a rule. Here it keeps the field. CEL cannot read
/// it, but counts it in the object's size.
pub(crate) fn closed(object: &mut Schema) {
    object.insert(KEEPS_UNKNOWN.into(), true.into());
    rule(format!("size(dyn(self)) == {}", known_count(object, "self")), unknown_message(object))(object);
}

/// Refuses a spec for which a condition newly holds. The condition reads `self` only by optional fields (`self.?a`).
pub(crate) fn refuse_new(condition: &str, message: &str) -> impl Fn(&mut Schema) {
    let rule = format!("!({condition}) || {}", condition.replace("self.?", "oldSelf.?"));
    move |spec| add_rule_with_stored(spec, &rule, message)
}

/// Closes every block of a spec. At its top level, the unknown fields that are already stored may stay.
pub(super) fn close_spec(spec: &mut Schema) {
    close_fields(spec);
    if spec.insert(KEEPS_UNKNOWN.into(), true.into()).is_some() {
        return;
    }

    let unknown = format!("size(spec) - ({})", known_count(spec, "spec"));
    let rule = format!("[dyn(self), dyn(dyn(oldSelf).orValue({{}}))].map(spec, {unknown}).isSorted()");
    add_rule_with_stored(spec, &rule, &unknown_message(spec));
}

fn add_rule_with_stored(spec: &mut Schema, rule: &str, message: &str) {
    add_rule(spec, json!({ "rule": rule, "message": message, "optionalOldSelf": true }));
}

fn close_fields(object: &mut Schema) {
    let fields = object.get_mut("properties").and_then(Value::as_object_mut);
    fields.into_iter().flat_map(|fields| fields.values_mut()).for_each(close);
}

/// Closes a field and the blocks within it.
fn close(field: &mut Value) {
    if let Some(items) = field.get_mut("items") {
        close(items);
        // The API server multiplies the limits of nested lists. For a list without one, it estimates how many items fit
        // into a request, which is few enough if they have required fields.
        let needs_limit = items.get("properties").is_some() && items.get("required").is_none();
        if needs_limit && field.get("maxItems").is_none() {
            field["maxItems"] = LONG_LIST.into();
        }
    } else if field.get("properties").is_some()
        && let Ok(block) = <&mut Schema>::try_from(field)
    {
        close_fields(block);
        closed(block);
    }
}

fn fields(object: &Schema) -> impl Iterator<Item = (&String, &Value)> {
    object.get("properties").and_then(Value::as_object).into_iter().flatten()
}

/// The expression for the number of known fields that a variable has.
fn known_count(object: &Schema, variable: &str) -> String {
    let count = |(name, field): (&String, &Value)| {
        let is_untyped = field.get(KEEPS_UNKNOWN).is_some() && field.get("type").is_none();
        match name.as_str() {
            // These are reserved words of CEL.
            "import" | "namespace" => format!("(has({variable}.__{name}__) ? 1 : 0)"),
            // CEL's type for the object lacks such a field.
            _ if is_untyped => format!("(has(dyn({variable}).{name}) ? 1 : 0)"),
            _ => format!("(has({variable}.{name}) ? 1 : 0)"),
        }
    };
    fields(object).map(count).collect::<Vec<_>>().join(" + ")
}

fn unknown_message(object: &Schema) -> String {
    let names: Vec<_> = fields(object).map(|(name, _)| name.as_str()).collect();
    format!("has an unknown field; the known fields are {}", names.join(", "))
}
