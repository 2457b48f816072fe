//! Metric names. Many are served only beside OVS, OVN or a BGP peer, so they are looked up in the source.
//!
//! An entry is a source directory and a name. `|` separates the parts of a name that is joined at run time.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use regex::Regex;

use crate::{Entries, children, read};

/// Where the metrics of docs/reference/metrics.md are defined.
const DIRECTORIES: [&str; 3] = ["controller/src/telemetry", "daemon/src/telemetry", "runtime/src"];

/// The entries for the first column of the tables in docs/reference/metrics.md.
pub fn documented(source: &Path) -> Result<Entries> {
    let page = read(&source.join("docs/reference/metrics.md"))?;
    let cells = page.lines().filter_map(|line| line.split('|').nth(1));
    let names =
        cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).filter_map(|it| it.split('{').next());
    let candidates = names.flat_map(|name| DIRECTORIES.map(|directory| format!("{directory} {name}")));
    defined(source, &candidates.collect())
}

/// Those of `entries` whose every part is in a string literal outside tests.
pub fn defined(source: &Path, entries: &Entries) -> Result<Entries> {
    let mut directories = BTreeMap::new();
    let mut found = Entries::new();
    for (directory, name) in entries.iter().filter_map(|entry| entry.split_once(' ')) {
        if !directories.contains_key(directory) {
            directories.insert(directory, quoted_words(&code(&source.join(directory))?)?);
        }
        let has = |part: &str| directories[directory].contains(part.trim_matches('_'));
        // The encoder appends `_total` to counters.
        if name.split('|').all(|part| has(part) || part.strip_suffix("_total").is_some_and(has)) {
            found.insert(format!("{directory} {name}"));
        }
    }
    Ok(found)
}

/// The code under `path`, without tests.
fn code(path: &Path) -> Result<String> {
    if path.file_stem().is_some_and(|name| name == "tests") {
        Ok(String::new())
    } else if path.is_dir() {
        children(path)?.iter().map(|child| code(child)).collect()
    } else {
        Ok(read(path)?.split("\nmod tests {").take(1).collect())
    }
}

fn quoted_words(code: &str) -> Result<Entries> {
    // Comments and characters are matched too, so that a quote in them does not start a string.
    let tokens = Regex::new(r#"//.*|'\\?"'|"((?s:[^"\\]|\\.)*)""#)?;
    let literals = tokens.captures_iter(code).filter_map(|token| token.get(1));
    let words = literals.flat_map(|literal| literal.as_str().split([' ', '{', '}']));
    Ok(words.map(|word| word.trim_matches('_').to_owned()).collect())
}
