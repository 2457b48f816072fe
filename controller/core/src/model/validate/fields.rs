//! Spec fields that the API server stores but that no schema names.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crds::schema::Definition;
use serde::de::IgnoredAny;

use super::{excerpt, summary};

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(crds::schema::all);

/// A warning about the unknown fields of a spec. The API server itself prunes nested ones.
pub(crate) fn unknown(plural: &str, spec: &str) -> Option<String> {
    let schema = &DEFINITIONS.iter().find(|definition| definition.info.plural == plural)?.spec;
    let fields: BTreeMap<String, IgnoredAny> = serde_json::from_str(spec).ok()?;
    let unknown = fields.keys().filter(|name| !schema.fields().any(|known| known == *name));
    let warnings = unknown.map(|name| {
        let name = excerpt(name, 64);
        let hint =
            ovn_syntax::closest(&name, schema.fields()).map(|known| format!(" (did you mean {known}?)"));
        format!("unknown field spec.{name} has no effect{}", hint.unwrap_or_default())
    });
    summary(&warnings.collect::<Vec<_>>())
}

/// Warnings about entries of `namespaces` that no namespace can have as its name.
pub(crate) fn namespaces(names: &[impl AsRef<str>]) -> impl Iterator<Item = String> {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    names.iter().map(AsRef::as_ref).filter(move |name| name.len() > 63 || !name.chars().all(legal)).map(
        |name| {
            format!("namespaces: {:?} is not a namespace name; list one name per entry", excerpt(name, 80))
        },
    )
}
