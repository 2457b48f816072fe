//! The annotations and labels in the manual's reference.

use std::path::Path;

use anyhow::Result;

use crate::{Entries, read};

/// The keys in the second column of the tables in docs/reference/annotations.md.
pub fn documented(source: &Path) -> Result<Entries> {
    let page = read(&source.join("docs/reference/annotations.md"))?;
    let cells =
        page.lines().filter(|line| line.matches('|').count() >= 4).filter_map(|line| line.split('|').nth(2));
    Ok(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(String::from).collect())
}
