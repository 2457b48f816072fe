//! Finds every public path, following re-exports between the workspace's crates.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::tagged;
use crate::{children, elements, read, text};

/// The version of rustdoc's unstable format in Rust 1.95.
const FORMAT: u64 = 57;

/// The defining path and the kind of an item. Unlike its ID, they are the same in every crate's JSON.
pub(super) type Definition<'a> = (Vec<&'a str>, &'a str);

/// An ID in one crate's JSON.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    document: &'a Value,
    id: &'a Value,
}

impl<'a> Item<'a> {
    /// Another item of the same JSON.
    pub(super) fn at(self, id: &'a Value) -> Self {
        Self { id, ..self }
    }

    fn json(self) -> &'a Value {
        &self.document["index"][self.id.to_string()]
    }

    pub(super) fn name(self) -> &'a str {
        match text(&self.json()["name"]) {
            "match" => "r#match",
            "type" => "r#type",
            name => name,
        }
    }

    /// The kind and its details.
    pub(super) fn inner(self) -> (&'a str, &'a Value) {
        tagged(&self.json()["inner"])
    }

    pub(super) fn is_exhaustive(self) -> bool {
        !elements(&self.json()["attrs"]).any(|attribute| attribute == "non_exhaustive")
    }

    pub(super) fn definition(self) -> Definition<'a> {
        let summary = &self.document["paths"][self.id.to_string()];
        (elements(&summary["path"]).map(text).collect(), text(&summary["kind"]))
    }
}

pub(super) struct Crates(BTreeMap<String, Value>);

impl Crates {
    pub(super) fn read(directory: &Path) -> Result<Self> {
        let mut crates = BTreeMap::new();
        for file in children(directory)?.iter().filter(|file| file.extension() == Some("json".as_ref())) {
            let document: Value = serde_json::from_str(&read(file)?)?;
            let format = &document["format_version"];
            ensure!(*format == FORMAT, "{} has format {format}, not {FORMAT}; use Rust 1.95", file.display());
            crates.insert(root(&document).name().to_owned(), document);
        }
        ensure!(!crates.is_empty(), "{} has no rustdoc JSON", directory.display());
        Ok(Self(crates))
    }

    /// The module in the JSON of the crate that defines it.
    fn module<'a>(&'a self, item: Item<'a>) -> Option<Item<'a>> {
        if item.inner().0 == "module" {
            return Some(item);
        }
        let (path, "module") = item.definition() else { return None };

        // Its parent may be private, so no public path need lead to it.
        let document = self.0.get(path[0])?;
        let mut items =
            document["index"].as_object()?.values().map(|json| Item { document, id: &json["id"] });
        items.find(|item| item.inner().0 == "module" && item.definition().0 == path)
    }

    /// What a module exports, and under which names.
    fn members<'a>(&'a self, module: Item<'a>) -> Result<Vec<(&'a str, Item<'a>)>> {
        let (mut members, mut globbed) = (Vec::new(), Vec::new());
        for item in elements(&module.inner().1["items"]).map(|id| module.at(id)) {
            match item.inner() {
                ("use", import) if import["is_glob"] == true => {
                    let source = self.module(item.at(&import["id"]));
                    let source = source.with_context(|| format!("cannot list {}", import["source"]))?;
                    globbed.extend(self.members(source)?);
                }
                ("use", import) => members.push((text(&import["name"]), item.at(&import["id"]))),
                _ => members.push((item.name(), item)),
            }
        }
        globbed.retain(|(name, _)| members.iter().all(|(explicit, _)| explicit != name));
        Ok([members, globbed].concat())
    }
}

fn root(document: &Value) -> Item<'_> {
    Item { document, id: &document["root"] }
}

#[derive(Default)]
pub(super) struct Exports<'a> {
    /// The names in each public module.
    pub(super) modules: BTreeMap<String, BTreeSet<&'a str>>,
    /// Each item, with its shortest public path in its own crate.
    pub(super) items: BTreeMap<Definition<'a>, (String, Item<'a>)>,
}

impl<'a> Exports<'a> {
    pub(super) fn of(crates: &'a Crates) -> Result<Self> {
        let mut exports = Self::default();
        let mut queue: VecDeque<_> = crates.0.iter().map(|(name, json)| (name.clone(), root(json))).collect();
        while let Some((parent, module)) = queue.pop_front() {
            for (name, item) in crates.members(module)? {
                exports.modules.entry(parent.clone()).or_default().insert(name);
                let path = format!("{parent}::{name}");
                if let Some(module) = crates.module(item) {
                    queue.push_back((path, module));
                } else if item.definition().0.first().copied() == parent.split("::").next() {
                    exports.items.entry(item.definition()).or_insert((path, item));
                }
            }
        }
        Ok(exports)
    }
}
