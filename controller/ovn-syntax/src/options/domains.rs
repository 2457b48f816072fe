//! Lists of domain names.

use std::collections::HashSet;

use super::{expected, words};
use crate::error::{Result, error};

/// Most bytes that OVN encodes for one list.
const MAX_ENCODED_LEN: usize = 255;
const MAX_LABEL_LEN: usize = 63;

/// Whether the encoding replaces a repeated suffix by a pointer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Plain,
    Compressed,
}

/// Renders one or more names as `a,b`.
pub(super) fn render(value: &str, encoding: Encoding) -> Result<String> {
    let names: Vec<&str> = words(value).collect();
    if names.is_empty() || !names.iter().all(|name| is_name(name)) {
        return Err(expected("domain names such as lab.test", value));
    }
    let mut seen = HashSet::new();
    let mut len = 0;
    for name in &names {
        let mut suffix = name.trim_end_matches('.');
        while len <= MAX_ENCODED_LEN {
            if suffix.is_empty() {
                len += 1;
                break;
            }
            if encoding == Encoding::Compressed && !seen.insert(suffix) {
                len += 2;
                break;
            }
            let (label, rest) = suffix.split_once('.').unwrap_or((suffix, ""));
            len += 1 + label.len();
            suffix = rest;
        }
    }
    if len > MAX_ENCODED_LEN {
        return Err(error!("the names need more than {MAX_ENCODED_LEN} bytes; use fewer or shorter ones"));
    }
    Ok(names.join(","))
}

fn is_name(name: &str) -> bool {
    name.strip_suffix('.').unwrap_or(name).split('.').all(|label| {
        (1..=MAX_LABEL_LEN).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    })
}
