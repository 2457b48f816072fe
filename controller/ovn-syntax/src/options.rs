//! Lists of the form `name=value,name=value`.

mod dhcp;
mod dhcp_value;
mod domains;
mod ra;

use std::collections::BTreeMap;

use crate::error::{Error, Excerpt, Result, error};
use crate::spelling::closest;
pub use dhcp::{DhcpOptions, Family};
pub use ra::RaConfigs;

/// Longest list of DHCP options or router advertisement settings, in bytes.
pub const MAX_OPTIONS_LEN: usize = 256 << 10;

/// Most entries in one such list.
pub const MAX_OPTIONS: usize = 256;

/// Rendered values by option name.
type Options = BTreeMap<&'static str, String>;

/// Parses a list whose option names and types are `known`. Of several valid entries with
/// one name, the last counts.
fn parse<T: Copy>(
    text: &str,
    known: &[(&'static str, T)],
    render: impl Fn(T, &str) -> Result<String>,
) -> (Options, Vec<Error>) {
    let (mut options, mut errors) = (Options::new(), Vec::new());
    let entries = match split(text) {
        Ok(entries) => entries,
        Err(error) => return (options, vec![error]),
    };
    for entry in entries {
        let option = look_up(entry, known).and_then(|(name, kind, value)| {
            Ok((name, render(kind, value).map_err(|error| error!("option {name}: {error}"))?))
        });
        match option {
            Ok((name, value)) => _ = options.insert(name, value),
            Err(error) => errors.push(error),
        }
    }
    (options, errors)
}

/// The name, type and value of an entry.
fn look_up<'a, T: Copy>(entry: &'a str, known: &[(&'static str, T)]) -> Result<(&'static str, T, &'a str)> {
    let parts = entry.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
    let Some((name, value)) = parts.filter(|(name, value)| !name.is_empty() && !value.is_empty()) else {
        return Err(error!("{} is not of the form option=value or option={{a,b}}", Excerpt(entry)));
    };
    if let Some(&(name, kind)) = known.iter().find(|(known, _)| *known == name) {
        return Ok((name, kind, value));
    }
    Err(match closest(name, known.iter().map(|(name, _)| *name)) {
        Some(known) => error!("unknown option {}; did you mean {known}?", Excerpt(name)),
        None => error!("unknown option {}; ovn-nb(5) lists the options", Excerpt(name)),
    })
}

/// The trimmed, non-empty entries. Outside quotes and braces, a comma ends an entry, and so
/// does white space before the next `name=`.
fn split(text: &str) -> Result<Vec<&str>> {
    if text.len() > MAX_OPTIONS_LEN {
        return Err(error!("the options are {} bytes long, the limit is {MAX_OPTIONS_LEN}", text.len()));
    }
    let mut entries = Vec::new();
    let (mut start, mut quoted, mut escaped, mut braces, mut has_value) = (0, false, false, false, false);
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => quoted = !quoted,
            _ if quoted => {}
            '{' | '}' => braces = c == '{',
            _ if braces => {}
            '=' => has_value = true,
            _ if c == ',' || (has_value && c.is_ascii_whitespace() && starts_entry(&text[at + 1..])) => {
                entries.push(text[start..at].trim());
                (start, has_value) = (at + 1, false);
            }
            _ => {}
        }
    }
    entries.push(text[start..].trim());
    entries.retain(|entry| !entry.is_empty());
    if entries.len() > MAX_OPTIONS {
        return Err(error!("there are {} options, the limit is {MAX_OPTIONS}", entries.len()));
    }
    Ok(entries)
}

fn starts_entry(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_')
            .trim_start()
            .starts_with('=')
}

/// `value` without the double quotes around it, if it has them.
fn unquote(value: &str) -> &str {
    value.strip_prefix('"').and_then(|inner| inner.strip_suffix('"')).unwrap_or(value)
}

/// `value` without the braces around it, if it has them.
fn unbrace(value: &str) -> &str {
    value.strip_prefix('{').and_then(|inner| inner.strip_suffix('}')).map_or(value, str::trim)
}

/// The words of `a`, `"a,b"`, `{a,b}`, `{a;b}` or `{"a","b"}`. The caller checks each word.
fn words(value: &str) -> impl Iterator<Item = &str> {
    let inner = unbrace(value);
    let inner = if unquote(inner).contains('"') { inner } else { unquote(inner) };
    inner.split([',', ';']).map(|word| unquote(word.trim())).filter(|word| !word.is_empty())
}

fn expected(what: &str, value: &str) -> Error {
    error!("expected {what}, found {}", Excerpt(value))
}

/// `true` or `false` in any letter case. OVN reads every other value as false.
fn switch(value: &str) -> Result<String> {
    let word = unquote(value);
    if word.eq_ignore_ascii_case("true") || word.eq_ignore_ascii_case("false") {
        Ok(word.to_owned())
    } else {
        Err(expected("true or false", value))
    }
}
