//! The chart values that the user gives.

use std::path::PathBuf;

use anyhow::{Context, Result};
use regex::Regex;
use serde_json::{Value, json};

use crate::manifests;

#[derive(Debug, clap::Args)]
pub(crate) struct Overrides {
    /// Image of all pods [default: the chart's]
    #[arg(long, value_name = "NAME")]
    image: Option<String>,
    /// YAML file with chart values, which replace those that were found; may be repeated
    #[arg(short = 'f', long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// A chart value, such as networking.datapath=netdev or ovn.members={192.0.2.1}; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl Overrides {
    /// The files, overridden by the flags.
    pub(crate) fn values(&self) -> Result<Value> {
        let mut values = json!({});
        for file in &self.values {
            let context = || format!("failed to read --values {}", file.display());
            json_patch::merge(&mut values, &manifests::read_values(file).with_context(context)?);
        }
        for text in &self.set {
            json_patch::merge(&mut values, &parse_settings(text)?);
        }
        if let Some(image) = &self.image {
            json_patch::merge(&mut values, &json!({"image": image_values(image)}));
        }
        Ok(values)
    }
}

/// The tag is a value of its own, so that an upgrade can set another.
pub(super) fn image_values(image: &str) -> Value {
    let tagged = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/') && !image.contains('@'));
    let (repository, tag) = tagged.unwrap_or((image, ""));
    json!({"repository": repository, "tag": tag})
}

/// Reads Helm's `--set`. Only a comma before another key separates settings, so dual-stack values need no escape.
pub(super) fn parse_settings(text: &str) -> Result<Value> {
    let keys = Regex::new(r"(?:^|,)\s*([A-Za-z][\w.]*)=")?;
    let found: Vec<_> = keys.captures_iter(text).filter_map(|it| Some((it.get(0)?, it.get(1)?))).collect();
    found.first().filter(|(whole, _)| whole.start() == 0).with_context(|| {
        format!("--set {text}: give KEY=VALUE; use --values for the entries of a list of objects")
    })?;

    let mut values = json!({});
    for (index, (whole, key)) in found.iter().enumerate() {
        let end = found.get(index + 1).map_or(text.len(), |(next, _)| next.start());
        let value = parse_value(&text[whole.end()..end]);
        let nested = key.as_str().rsplit('.').fold(value, |inner, name| json!({name: inner}));
        json_patch::merge(&mut values, &nested);
    }
    Ok(values)
}

fn parse_value(text: &str) -> Value {
    if let Some(list) = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        return list.split_terminator(',').map(|item| parse_value(item.trim())).collect();
    }

    let typed = text.parse::<Value>().ok().filter(|value| value.is_boolean() || value.is_i64());
    typed.unwrap_or_else(|| text.replace("\\,", ",").into())
}
