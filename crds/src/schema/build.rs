//! Schema builders.

use serde_json::{Map, Value, json};

/// Keys with this prefix are notes for Weir's own code, and are not part of a CRD.
const NOTE: &str = "x-weir-";
/// The note of [`Schema::keywords`].
pub(crate) const KEYWORDS: &str = "x-weir-keywords";
/// The note of [`Schema::verbatim`].
pub(crate) const VERBATIM: &str = "x-weir-verbatim";
/// The note of [`address`].
pub(crate) const ADDRESS: &str = "x-weir-address";
/// The note of [`duration`].
pub(crate) const DURATION: &str = "x-weir-duration";

/// The API server limits the estimated cost of rules, so a list with rules needs a maximum length. This one is about
/// what fits into an object.
pub(crate) const LONG_LIST: u32 = 32_768;

/// A structural OpenAPI schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema(pub(crate) Map<String, Value>);

impl Schema {
    fn of(r#type: &str) -> Self {
        Self(Map::from_iter([("type".to_owned(), r#type.into())]))
    }

    pub(super) fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.0.insert(key.to_owned(), value.into());
        self
    }

    /// The schema as JSON.
    pub fn to_json(&self) -> Value {
        let mut json = Value::Object(self.0.clone());
        remove_notes(&mut json);
        json
    }

    /// The names of an object's fields.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.0
            .get("properties")
            .and_then(Value::as_object)
            .into_iter()
            .flat_map(Map::keys)
            .map(String::as_str)
    }

    /// Human-readable meaning, shown by `kubectl explain`.
    pub(crate) fn about(self, text: &str) -> Self {
        self.with("description", text)
    }

    /// Words that [`crate::spelling`] reads in any letter case. `a|b` reads `b` as `a`. The controller reports other words.
    pub(crate) fn keywords(self, words: &[&str]) -> Self {
        self.with(KEYWORDS, json!(words))
    }

    /// Like [`Self::keywords`], but the API server refuses other words.
    pub(crate) fn only_keywords(self, words: &[&str]) -> Self {
        let canonical: Vec<&str> = words.iter().filter_map(|word| word.split('|').next()).collect();
        let message = format!("must be one of: {}", canonical.join(", "));
        self.keywords(words).max_length(24).shaped(&format!("(?i){}", words.join("|")), &message)
    }

    /// A text whose surrounding spaces and commas are significant.
    pub(crate) fn verbatim(self) -> Self {
        self.with(VERBATIM, true)
    }

    /// Only these values, for a status. A spec uses [`Self::only_keywords`].
    pub(crate) fn one_of(self, values: &[&str]) -> Self {
        self.with("enum", json!(values))
    }

    /// Value the API server fills in.
    pub(crate) fn default(self, value: impl Into<Value>) -> Self {
        self.with("default", value)
    }

    /// Inclusive limits of a number.
    pub(crate) fn range(self, min: i64, max: i64) -> Self {
        self.with("minimum", min).with("maximum", max)
    }

    /// Smallest number.
    pub(crate) fn at_least(self, min: i64) -> Self {
        self.with("minimum", min)
    }

    /// Largest integer.
    pub(crate) fn at_most(self, max: i64) -> Self {
        self.with("maximum", max)
    }

    /// Longest text.
    pub(crate) fn max_length(self, length: u32) -> Self {
        self.with("maxLength", length)
    }

    /// Longest list.
    pub(crate) fn max_items(self, length: u32) -> Self {
        self.with("maxItems", length)
    }

    /// A text that matches a regular expression, apart from what [`crate::spelling`] trims. This is a rule and not
    /// OpenAPI's `pattern`, so that a refusal prints the message instead of the expression.
    pub(crate) fn shaped(self, expression: &str, message: &str) -> Self {
        let or_number = if self.0.contains_key("type") { "" } else { "type(self) == int || " };
        self.rule(&format!(r"{or_number}self.matches(r'^\s*({expression})[\s,]*$')"), message)
    }

    /// None of these values.
    pub(crate) fn none_of(self, values: Value) -> Self {
        self.with("not", json!({ "enum": values }))
    }

    /// A list without duplicates, merged element by element.
    pub(crate) fn set(self) -> Self {
        self.with("x-kubernetes-list-type", "set")
    }

    /// Fields that must be present.
    pub(crate) fn required(self, fields: &[&str]) -> Self {
        self.with("required", json!(fields))
    }

    /// Unknown fields are kept.
    pub(crate) fn open(self) -> Self {
        self.with("x-kubernetes-preserve-unknown-fields", true)
    }

    /// A rule in the common expression language.
    pub(crate) fn rule(self, rule: &str, message: &str) -> Self {
        self.with_rule(json!({ "rule": rule, "message": message }))
    }

    pub(super) fn with_rule(mut self, rule: Value) -> Self {
        let rules = self.0.entry("x-kubernetes-validations").or_insert_with(|| json!([]));
        if let Value::Array(rules) = rules {
            rules.push(rule);
        }
        self
    }

    /// Can't change after creation.
    pub(crate) fn immutable(self) -> Self {
        self.rule("self == oldSelf", "This field is immutable.")
    }
}

fn remove_notes(schema: &mut Value) {
    if let Value::Object(fields) = schema {
        fields.retain(|key, _| !key.starts_with(NOTE));
        fields.values_mut().for_each(remove_notes);
    }
}

/// An IP address, or one per family. It may be written with `/32` or `/128`.
pub(crate) fn address() -> Schema {
    text().with(ADDRESS, true)
}

/// A duration in any letter case, or a number of seconds.
pub(crate) fn duration() -> Schema {
    int_or_text().with(DURATION, true)
}

/// A text.
pub(crate) fn text() -> Schema {
    Schema::of("string")
}

/// A truth value.
pub(crate) fn flag() -> Schema {
    Schema::of("boolean")
}

/// A whole number.
pub(crate) fn int() -> Schema {
    Schema::of("integer")
}

/// A whole number of 32 bits.
pub(crate) fn int32() -> Schema {
    int().with("format", "int32")
}

/// A number that may be larger than 64 bits hold.
pub(crate) fn number() -> Schema {
    Schema::of("number")
}

/// A list.
pub(crate) fn list(items: Schema) -> Schema {
    Schema::of("array").with("items", items.0)
}

/// A list of texts.
pub(crate) fn texts() -> Schema {
    list(text())
}

/// An object with these fields.
pub(crate) fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Schema)>) -> Schema {
    let fields: Map<String, Value> =
        fields.into_iter().map(|(name, schema)| (name.to_owned(), schema.0.into())).collect();
    Schema::of("object").with("properties", fields)
}

/// A map from text to text.
pub(crate) fn text_map() -> Schema {
    Schema::of("object").with("additionalProperties", json!({ "type": "string" }))
}

/// An object whose shape is that of another API.
pub(crate) fn foreign_object() -> Schema {
    Schema::of("object").open()
}

/// Any value.
pub(crate) fn anything() -> Schema {
    Schema(Map::new()).open()
}

/// A number or a text.
pub(crate) fn int_or_text() -> Schema {
    Schema(Map::new()).with("x-kubernetes-int-or-string", true)
}

/// A label selector.
pub(crate) fn label_selector() -> Schema {
    object([("matchLabels", text_map()), ("matchExpressions", list(requirement()))])
}

/// A label selector that refuses unknown fields, such as labels outside `matchLabels`.
pub(crate) fn closed_selector() -> Schema {
    object([("matchLabels", text_map()), ("matchExpressions", list(requirement().closed()))]).closed()
}

/// A label or field requirement.
pub(crate) fn requirement() -> Schema {
    let operator = text().keywords(&["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"]);
    object([("key", text()), ("operator", operator), ("values", texts())]).required(&["key", "operator"])
}

/// Tolerations of pods.
pub(crate) fn tolerations() -> Schema {
    list(object([
        ("key", text()),
        ("operator", text().keywords(&["Equal", "Exists"])),
        ("value", text()),
        ("effect", text().keywords(&["NoSchedule", "PreferNoSchedule", "NoExecute"])),
        ("tolerationSeconds", int().with("format", "int64")),
    ]))
}

/// `status.conditions`.
pub(crate) fn conditions() -> Schema {
    list(object(condition_fields())).about("Latest observations of the object's state.")
}

/// Fields of a condition.
pub(crate) fn condition_fields() -> Vec<(&'static str, Schema)> {
    vec![
        ("type", text()),
        ("status", text().about("True, False or Unknown.")),
        ("reason", text()),
        ("message", text()),
        ("observedGeneration", int().with("format", "int64")),
        ("lastUpdateTime", text()),
        ("lastTransitionTime", text()),
    ]
}

/// The workload of a gateway.
pub(crate) fn workload() -> Schema {
    object([("apiVersion", text()), ("kind", text()), ("name", text()), ("nodes", texts())])
}
