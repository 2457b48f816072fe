//! YAML as kubectl and Helm understand it: version 1.1, converted to JSON.
//!
//! Users' files are read here, within limits. `serde_saphyr` reads only what Weir wrote itself, because it
//! types some scalars differently than kubectl.

mod scalar;
#[cfg(test)]
mod tests;
mod text;
mod tree;
mod write;

use std::fs::File;
use std::path::Path;

use anyhow::{Result, bail};
use serde_json::{Map, Value};

pub(crate) use tree::{IsText, Step};
pub(crate) use write::to_string;

/// How many repeated keys of one file get a warning.
const MAX_WARNINGS: usize = 5;

/// The objects of a manifest, with lists unpacked. The file `-` is standard input.
pub(crate) fn read_objects(file: &Path) -> Result<Vec<Value>> {
    let text = if file == Path::new("-") {
        text::read(std::io::stdin().lock())?
    } else {
        text::read(File::open(file)?)?
    };
    let documents = parse(file, &text, &|_| false)?;

    Ok(documents.into_iter().flat_map(unpack).collect())
}

/// The chart values in a file. Later documents override earlier ones.
pub(crate) fn read_values(file: &Path, is_text: IsText<'_>) -> Result<Value> {
    let text = text::read(File::open(file)?)?;
    if let Some(line) = text::line_with(&text, char::REPLACEMENT_CHARACTER) {
        bail!("line {line} is not valid UTF-8; save the file in that encoding");
    }

    let mut values = Value::Object(Map::new());
    for document in parse(file, &text, is_text)? {
        if !document.is_object() {
            bail!("the file is not a YAML map of chart values");
        }
        overlay(&mut values, document);
    }
    Ok(values)
}

fn parse(file: &Path, text: &str, is_text: IsText<'_>) -> Result<Vec<Value>> {
    let parsed = tree::parse(text, is_text)?;

    for repeated in parsed.repeated_keys.iter().take(MAX_WARNINGS) {
        eprintln!(
            "warning: {}: line {} repeats the key {:?}, so its earlier value is ignored",
            file.display(),
            repeated.line,
            repeated.key
        );
    }
    Ok(parsed.documents)
}

/// The items of a list, or else the object itself. Those of a `SubnetList`, say, may omit their type.
fn unpack(mut object: Value) -> Vec<Value> {
    let Some(kind) = object["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned)
    else {
        return vec![object];
    };
    let mut items = match object.get_mut("items") {
        Some(Value::Array(items)) => std::mem::take(items),
        _ if kind.is_empty() => Vec::new(),
        _ => return vec![object],
    };

    for item in items.iter_mut().filter_map(Value::as_object_mut) {
        if !kind.is_empty() && !item.contains_key("kind") {
            item.insert("kind".to_owned(), kind.as_str().into());
            item.insert("apiVersion".to_owned(), object["apiVersion"].clone());
        }
    }
    items
}

/// Merges maps at every level. Unlike a merge patch it keeps nulls, which later delete the chart's defaults.
fn overlay(base: &mut Value, overrides: Value) {
    match (base, overrides) {
        (Value::Object(base), Value::Object(overrides)) => {
            for (key, value) in overrides {
                overlay(base.entry(key).or_insert(Value::Null), value);
            }
        }
        (base, overrides) => *base = overrides,
    }
}
