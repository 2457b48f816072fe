//! What a field or a struct can state with `#[schemars(transform = ..)]`. Limits, defaults and required fields use
//! schemars' own `range`, `length` and `extend`.

use schemars::Schema;
use serde_json::{Value, json};

/// Keys with this prefix are notes for Weir's own code, and are not part of a CRD.
pub(super) const NOTE: &str = "x-weir-";
/// The note of [`keywords`].
pub(crate) const KEYWORDS: &str = "x-weir-keywords";
/// The note of [`verbatim`].
pub(crate) const VERBATIM: &str = "x-weir-verbatim";
/// The note of [`address`].
pub(crate) const ADDRESS: &str = "x-weir-address";
/// The note of [`duration`](super::duration).
pub(crate) const DURATION: &str = "x-weir-duration";

/// The API server limits the estimated cost of rules, so a list with rules needs a maximum length. This one is about
/// what fits into an object.
pub(crate) const LONG_LIST: u32 = 32_768;

/// Sets a key of the schema.
pub(crate) fn with(key: &'static str, value: impl Into<Value>) -> impl Fn(&mut Schema) {
    let value = value.into();
    move |schema| drop(schema.insert(key.into(), value.clone()))
}

/// Applies an attribute to the items of a list.
pub(crate) fn each(attribute: impl Fn(&mut Schema)) -> impl Fn(&mut Schema) {
    move |list| list.get_mut("items").into_iter().flat_map(<&mut Schema>::try_from).for_each(&attribute)
}

/// Applies an attribute to one field of a struct that several kinds share. A skipped field is added.
pub(crate) fn field(name: &'static str, attribute: impl Fn(&mut Schema)) -> impl Fn(&mut Schema) {
    move |object| {
        let fields = object.get_mut("properties").and_then(Value::as_object_mut);
        let field = fields.map(|fields| fields.entry(name).or_insert_with(|| json!({})));
        field.into_iter().flat_map(<&mut Schema>::try_from).for_each(&attribute);
    }
}

/// Words, separated by commas, that [`crate::spelling`] reads in any letter case. `a|b` reads `b` as `a`. The
/// controller reports other words.
pub(crate) fn keywords(words: &str) -> impl Fn(&mut Schema) {
    with(KEYWORDS, words.split(',').map(str::trim).collect::<Value>())
}

/// Like [`keywords`], but the API server refuses other words.
pub(crate) fn only_keywords(words: &str) -> impl Fn(&mut Schema) {
    move |schema| {
        let all: Vec<_> = words.split(',').map(str::trim).collect();
        let canonical: Vec<_> = all.iter().filter_map(|word| word.split('|').next()).collect();
        let message = format!("must be one of: {}", canonical.join(", "));

        keywords(words)(schema);
        shaped(schema, 24, &format!("(?i){}", all.join("|")), &message);
    }
}

/// A text whose surrounding spaces and commas are significant.
pub(crate) fn verbatim(schema: &mut Schema) {
    schema.insert(VERBATIM.into(), true.into());
}

/// An IP address, or one per family. It may be written with `/32` or `/128`.
pub(crate) fn address(schema: &mut Schema) {
    schema.insert(ADDRESS.into(), true.into());
}

/// A list without duplicates, merged element by element.
pub(crate) fn set(schema: &mut Schema) {
    schema.insert("x-kubernetes-list-type".into(), "set".into());
}

/// A value that cannot change after creation.
pub(crate) fn immutable(schema: &mut Schema) {
    rule("self == oldSelf", "This field is immutable.")(schema);
}

/// A text of limited length that [`matches()`] a regular expression. This is a rule and not OpenAPI's `pattern`, so that a
/// refusal prints the message instead of the expression.
pub(crate) fn shaped(schema: &mut Schema, max_length: u32, expression: &str, message: &str) {
    schema.insert("maxLength".into(), max_length.into());
    rule(matches(expression), message)(schema);
}

/// The condition that a text matches a regular expression, apart from what [`crate::spelling`] trims.
pub(crate) fn matches(expression: &str) -> String {
    format!(r"self.matches(r'^\s*({expression})[\s,]*$')")
}

/// A rule in the common expression language.
pub(crate) fn rule(rule: impl AsRef<str>, message: impl AsRef<str>) -> impl Fn(&mut Schema) {
    move |schema| add_rule(schema, json!({ "rule": rule.as_ref(), "message": message.as_ref() }))
}

pub(super) fn add_rule(schema: &mut Schema, rule: Value) {
    let rules = schema.ensure_object().entry("x-kubernetes-validations").or_insert_with(|| json!([]));
    if let Value::Array(rules) = rules {
        rules.push(rule);
    }
}
