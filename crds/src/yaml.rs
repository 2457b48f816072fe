//! The definitions as YAML files.

const HEAD: &str = "# Generated from crds/src/kinds by `cargo run -p crds --bin crds-gen`. Don't edit.\n";

/// All definitions: file name and content, in the order of [`crate::KINDS`].
pub fn all() -> Result<Vec<(String, String)>, serde_saphyr::SerializeError> {
    crate::KINDS
        .iter()
        .map(|kind| {
            let body = serde_saphyr::to_string(&kind.definition())?;
            Ok((format!("{}.yaml", kind.definition_name()), format!("{HEAD}{body}")))
        })
        .collect()
}
