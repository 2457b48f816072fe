//! Makes the API server refuse what would be stored without effect: unknown fields, and fields that Weir does not serve.
//!
//! Only new problems are refused, since an object of Kube-OVN or an earlier release must stay editable, also for the
//! controller. The rules therefore read the stored spec as an optional `oldSelf`. Kubernetes 1.29 drops that option:
//! it passes a plain `oldSelf`, which the same expressions accept, and skips the rules for a new object.

use serde_json::{Value, json};

use super::{LONG_LIST, Schema};

const KEEPS_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

impl Schema {
    /// Makes the API server refuse an object with an unknown field, whichever validation the client asks for.
    ///
    /// The API server would normally drop such a field, which can widen a rule. Here it keeps the field. CEL cannot read
    /// it, but counts it in the object's size. Call this after adding all fields.
    pub(crate) fn closed(self) -> Self {
        let rule = format!("size(dyn(self)) == {}", self.known_count("self"));
        let message = self.unknown_message();
        self.open().rule(&rule, &message)
    }

    /// Closes every block of a spec. At its top level, the unknown fields that are already stored may stay.
    pub(super) fn closed_spec(mut self) -> Self {
        self.close_fields();
        if self.0.contains_key(KEEPS_UNKNOWN) {
            return self;
        }

        let unknown = format!("size(spec) - ({})", self.known_count("spec"));
        let rule = format!("[dyn(self), dyn(dyn(oldSelf).orValue({{}}))].map(spec, {unknown}).isSorted()");
        let message = self.unknown_message();
        self.open().rule_with_stored(&rule, &message)
    }

    /// Refuses a spec for which a condition newly holds. The condition reads `self` only by optional fields (`self.?a`).
    pub(super) fn refuse_new(self, condition: &str, message: &str) -> Self {
        let rule = format!("!({condition}) || {}", condition.replace("self.?", "oldSelf.?"));
        self.rule_with_stored(&rule, message)
    }

    fn rule_with_stored(self, rule: &str, message: &str) -> Self {
        self.with_rule(json!({ "rule": rule, "message": message, "optionalOldSelf": true }))
    }

    fn close_fields(&mut self) {
        let fields = self.0.get_mut("properties").and_then(Value::as_object_mut);
        fields.into_iter().flat_map(|fields| fields.values_mut()).for_each(close);
    }

    /// The expression for the number of known fields that a variable has.
    fn known_count(&self, variable: &str) -> String {
        let count = |name: &str| {
            let is_untyped = self.0["properties"][name]
                .as_object()
                .is_some_and(|field| field.contains_key(KEEPS_UNKNOWN) && !field.contains_key("type"));
            match name {
                // These are reserved words of CEL.
                "import" | "namespace" => format!("(has({variable}.__{name}__) ? 1 : 0)"),
                // CEL's type for the object lacks such a field.
                _ if is_untyped => format!("(has(dyn({variable}).{name}) ? 1 : 0)"),
                _ => format!("(has({variable}.{name}) ? 1 : 0)"),
            }
        };
        self.fields().map(count).collect::<Vec<_>>().join(" + ")
    }

    fn unknown_message(&self) -> String {
        format!("has an unknown field; the known fields are {}", self.fields().collect::<Vec<_>>().join(", "))
    }
}

/// Closes a field and the blocks within it, unless it is closed already or belongs to another API.
fn close(field: &mut Value) {
    if let Some(items) = field.get_mut("items").filter(|items| is_open_block(items)) {
        close(items);
        // The API server multiplies the limits of nested lists. For a list without one, it estimates how many items fit
        // into a request, which is few enough if they have required fields.
        if items.get("required").is_none() && field.get("maxItems").is_none() {
            field["maxItems"] = LONG_LIST.into();
        }
    } else if is_open_block(field) {
        let mut block = Schema(field.as_object().cloned().unwrap_or_default());
        block.close_fields();
        *field = block.closed().0.into();
    } else if let Some(items) = field.get_mut("items") {
        close(items);
    } else if let Some(Value::Object(fields)) = field.get_mut("properties") {
        fields.values_mut().for_each(close);
    }
}

fn is_open_block(schema: &Value) -> bool {
    schema.get("properties").is_some() && schema.get(KEEPS_UNKNOWN).is_none()
}
