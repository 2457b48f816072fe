//! OVN's string constants, which use JSON's escapes.

use std::str::Chars;

use crate::error::{Excerpt, Result, error};

/// Reads the string whose opening quote starts `text`. Returns its length with both
/// quotes, and passes each character of its value to `push`.
pub(crate) fn scan(text: &str, mut push: impl FnMut(char)) -> Result<usize> {
    let mut chars = text[1..].chars();
    loop {
        match chars.next() {
            None => return Err(error!("{} has no closing quote", Excerpt(text))),
            Some('"') => return Ok(text.len() - chars.as_str().len()),
            Some('\\') => {
                push(escape(&mut chars).ok_or_else(|| {
                    error!("invalid escape in {}; write \\\\ for a backslash", Excerpt(text))
                })?)
            }
            Some(c) => push(c),
        }
    }
}

/// The character that the escape after a backslash stands for.
fn escape(chars: &mut Chars) -> Option<char> {
    match chars.next()? {
        c @ ('"' | '\\' | '/') => Some(c),
        'b' => Some('\u{8}'),
        'f' => Some('\u{c}'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        'u' => match code_unit(chars)? {
            0 => None,
            high @ 0xd800..=0xdbff => {
                *chars = chars.as_str().strip_prefix("\\u")?.chars();
                char::decode_utf16([high, code_unit(chars)?]).next()?.ok()
            }
            // OVN lets a lone low surrogate pass.
            unit => Some(char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER)),
        },
        _ => None,
    }
}

fn code_unit(chars: &mut Chars) -> Option<u16> {
    (0..4).try_fold(0, |unit, _| Some(unit << 4 | chars.next()?.to_digit(16)? as u16))
}
