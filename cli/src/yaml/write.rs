//! Writes YAML that kubectl and Helm read back unchanged.

use anyhow::{Context, Result};
use granit_parser::{Event, Parser, ScalarStyle};
use serde::Serialize;
use serde_json::Value;

use super::scalar;

/// One document. Strings such as `yes` get quotes, which YAML 1.2 does not need.
pub(crate) fn to_string(value: &impl Serialize) -> Result<String> {
    let yaml = serde_yaml_ng::to_string(value)?;

    let mut quoted = String::new();
    let mut copied = 0;
    for event in Parser::new_from_str(&yaml) {
        let (event, span) = event?;
        if let Event::Scalar(text, ScalarStyle::Plain, ..) = event
            && is_misread(&text)
        {
            let start = span.start.byte_offset().context("the YAML parser gave no position")?;
            quoted.extend([&yaml[copied..start], "'", &text, "'"]);
            copied = start + text.len();
        }
    }

    quoted.push_str(&yaml[copied..]);
    Ok(quoted)
}

/// Real nulls, Booleans and numbers are spelled as in JSON, and strings that look like those have quotes already.
fn is_misread(text: &str) -> bool {
    scalar::resolve(text).is_some() && serde_json::from_str::<Value>(text).is_err()
}
