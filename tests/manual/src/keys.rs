//! The tables of annotations and labels, from the comments in `crds/src/keys.rs`.

use anyhow::{Context, Result, ensure};

use crate::{code, replace_part, table};

struct Table {
    /// The name of its part of the page.
    part: &'static str,
    /// How the paragraphs that become its rows begin.
    opening: &'static str,
    last_column: &'static str,
}

const TABLES: [Table; 3] = [
    Table { part: "set keys", opening: "Set on ", last_column: "meaning" },
    Table { part: "field keys", opening: "Stands for a field of ", last_column: "field of `spec`" },
    Table { part: "written keys", opening: "Written on ", last_column: "meaning" },
];

struct Key {
    /// The key as the tables show it.
    shown: String,
    paragraphs: Vec<String>,
}

impl Key {
    fn rows(&self, opening: &str) -> Vec<[String; 3]> {
        let uses = self.paragraphs.iter().filter_map(|text| text.strip_prefix(opening)?.split_once(": "));
        uses.map(|(objects, meaning)| [objects.to_owned(), self.shown.clone(), meaning.to_owned()]).collect()
    }
}

/// The page with its tables brought up to date.
pub(crate) fn fill(mut page: String, source: &str) -> Result<String> {
    let keys = parse(source)?;
    for key in &keys {
        let has_row = TABLES.iter().any(|table| !key.rows(table.opening).is_empty());
        ensure!(
            has_row,
            "crds/src/keys.rs: the comment of {} gives no row; see the note above `keys!`",
            key.shown
        );
    }

    for Table { part, opening, last_column } in TABLES {
        let mut rows: Vec<_> = keys.iter().flat_map(|key| key.rows(opening)).collect();
        rows.sort();
        page = replace_part(&page, part, &table(["object", "key", last_column], rows))?;
    }
    Ok(page)
}

fn parse(source: &str) -> Result<Vec<Key>> {
    let (_, entries) = source.split_once("\nkeys! {\n").context("crds/src/keys.rs does not call `keys!`")?;

    let mut keys = Vec::new();
    let mut comment: Vec<&str> = Vec::new();
    for line in entries.lines().take_while(|line| *line != "}").map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text.trim());
        } else if let Some((constant, literal)) = line.split_once(" = ") {
            let name = code(literal.trim_matches(['"', ';']));
            let shown = if constant.ends_with("_LABEL") { format!("{name} (label)") } else { name };
            let paragraphs = comment.split(|line| line.is_empty()).map(|lines| lines.join(" ")).collect();

            keys.push(Key { shown, paragraphs });
            comment.clear();
        }
    }
    Ok(keys)
}
