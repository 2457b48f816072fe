//! Reads a file's bytes as text.

use std::io::Read;

use anyhow::{Result, bail, ensure};

/// The largest file: ten times what etcd stores of one object.
pub(super) const MAX_BYTES: usize = 16 << 20;

/// Reads UTF-8, or UTF-16 with a byte-order mark. As in kubectl, an invalid sequence becomes U+FFFD.
pub(super) fn read(source: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    source.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() <= MAX_BYTES, "the file is larger than {} MiB", MAX_BYTES >> 20);

    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    };
    if let Some(line) = line_with(&text, '\0') {
        bail!("line {line} has a NUL character; save the file as UTF-8");
    }

    // Files that were joined with `cat` have a mark each.
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// The number of the first line that has the character.
pub(super) fn line_with(text: &str, character: char) -> Option<usize> {
    let (before, _) = text.split_once(character)?;
    Some(before.matches('\n').count() + 1)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String> {
    let (pairs, rest) = bytes.as_chunks();
    ensure!(rest.is_empty(), "the file ends within a UTF-16 character; save it as UTF-8");

    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    Ok(String::from_utf16_lossy(&units))
}
