//! A container's command-line flags.

use serde_json::Value;

use super::object::words;

/// Names without dashes, and their values, in the order given.
#[derive(Debug, Default)]
pub(crate) struct Flags(Vec<(String, Option<String>)>);

impl Flags {
    /// Reads `--name=value`, `--name value` and `--name`. Of a repeated flag, the last counts.
    pub(crate) fn of(container: &Value) -> Self {
        let mut flags = Self::default();
        for word in words(container) {
            if word.starts_with('-') {
                let word = word.trim_start_matches('-');
                let (name, value) = word.split_once('=').map_or((word, None), |(n, v)| (n, Some(v.into())));
                flags.take(name);
                flags.0.push((name.to_owned(), value));
            } else if let Some((_, value @ None)) = flags.0.last_mut() {
                *value = Some(word.to_owned());
            }
        }
        flags
    }

    /// A flag's value, unless it is empty. A bare flag is `true`.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(flag, _)| flag == name)?;
        Some(value.as_deref().unwrap_or("true")).filter(|value| !value.is_empty())
    }

    /// Whether a flag has a value other than those that Go reads as false.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| !matches!(&*value.to_lowercase(), "false" | "f" | "0"))
    }

    /// Removes a flag and returns its value.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        let value = self.get(name).map(str::to_owned);
        self.0.retain(|(flag, _)| flag != name);
        value
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.take(name);
        self.0.push((name.to_owned(), Some(value.to_owned())));
    }

    pub(crate) fn into_arguments(self) -> Vec<String> {
        let argument = |(name, value)| match value {
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        };
        self.0.into_iter().map(argument).collect()
    }
}
