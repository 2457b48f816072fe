//! Writes YAML that kubectl and Helm read back unchanged.

use anyhow::Result;
use serde::Serialize;

/// One document, without folded lines. Strings such as `yes` get quotes, which YAML 1.1 needs.
pub(crate) fn to_string(value: &impl Serialize) -> Result<String> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    Ok(serde_saphyr::to_string_with_options(value, options)?)
}
