//! Builds JSON values from the parser's events, and stops as soon as a limit is exceeded.

use std::collections::{HashMap, HashSet};

use anyhow::{Context, Result, anyhow, bail, ensure};
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::scalar;
use super::text::MAX_BYTES;

/// The deepest nesting of lists and maps. The controller's JSON parser stops at 128.
pub(super) const MAX_DEPTH: usize = 100;

/// The most keys and values in a file, which bounds the memory that they take.
pub(super) const MAX_NODES: usize = 1_000_000;

/// Whether only a string is valid at a path, so that `yes` or `010` there means its text.
pub(crate) type IsText<'a> = &'a dyn Fn(&[Step]) -> bool;

/// A part of the path from a document to a value.
pub(crate) enum Step {
    Key(String),
    Item,
}

/// The content of a file.
#[derive(Default)]
pub(super) struct Parsed {
    /// Without the empty ones.
    pub(super) documents: Vec<Value>,
    pub(super) repeated_keys: Vec<RepeatedKey>,
}

/// A key that replaced an earlier one of its map.
pub(super) struct RepeatedKey {
    pub(super) key: String,
    pub(super) line: usize,
}

/// Parses YAML documents, or a series of JSON objects.
pub(super) fn parse(text: &str, is_text: IsText<'_>) -> Result<Parsed> {
    let separated = separate_json(text);
    let options = granit_parser::options! { emit_comments: false };
    let mut builder = Builder {
        parser: Parser::new_from_str_with_options(separated.as_deref().unwrap_or(text), options),
        is_text,
        line: 1,
        path: Vec::new(),
        anchors: HashMap::new(),
        used: Size::default(),
        parsed: Parsed::default(),
    };

    match builder.documents() {
        Ok(()) => Ok(builder.parsed),
        Err(error) => Err(error.context(format!("line {}", builder.line))),
    }
}

/// kubectl reads JSON objects that follow each other, as jq prints them. YAML needs `---` between them.
fn separate_json(text: &str) -> Option<String> {
    if !text.trim_start().starts_with('{') {
        return None;
    }

    let mut separated = String::new();
    for object in serde_json::Deserializer::from_str(text).into_iter::<&RawValue>() {
        separated.extend(["--- ", object.ok()?.get(), "\n"]);
    }
    Some(separated)
}

#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    bytes: usize,
}

/// A value that aliases can repeat.
struct Anchor {
    value: Value,
    size: Size,
    depth: usize,
}

struct Builder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    is_text: IsText<'a>,
    /// The line of the last event.
    line: usize,
    /// Leads to the value that is being built.
    path: Vec<Step>,
    anchors: HashMap<usize, Anchor>,
    /// All that was built, with the copies for anchors and aliases.
    used: Size,
    parsed: Parsed,
}

impl<'a> Builder<'a> {
    fn documents(&mut self) -> Result<()> {
        loop {
            match self.next()? {
                Event::StreamEnd { .. } => return Ok(()),
                event if event.is_node() => {
                    let document = self.node(event)?;
                    if !document.is_null() {
                        self.parsed.documents.push(document);
                    }
                }
                _ => {}
            }
        }
    }

    fn next(&mut self) -> Result<Event<'a>> {
        match self.parser.next().context("the file ends unexpectedly")? {
            Ok((event, span)) => {
                self.line = span.start.line();
                Ok(event)
            }
            Err(error) => {
                self.line = error.marker().line();
                Err(syntax_error(&error))
            }
        }
    }

    /// The value that starts with this event.
    fn node(&mut self, event: Event<'a>) -> Result<Value> {
        let before = self.used;
        let anchor = event.anchor_id();

        let value = match event {
            Event::Scalar { value, style, tag, .. } => self.scalar(&value, style, tag.as_deref())?,
            Event::SequenceStart { .. } => self.list()?,
            Event::MappingStart { .. } => self.map()?,
            Event::Alias { anchor_id, .. } => self.alias(anchor_id)?,
            _ => bail!("invalid YAML: expected a value"),
        };

        if let Some(id) = anchor {
            let size = Size { nodes: self.used.nodes - before.nodes, bytes: self.used.bytes - before.bytes };
            self.charge(size)?;
            self.anchors.insert(id, Anchor { value: value.clone(), size, depth: depth(&value) });
        }
        Ok(value)
    }

    fn scalar(&mut self, text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value> {
        self.charge(Size { nodes: 1, bytes: text.len() })?;

        Ok(match tag.map(Tag::core_suffix) {
            None if matches!(style, ScalarStyle::Plain { .. }) => scalar::resolve(text)
                .filter(|value| value.is_null() || !(self.is_text)(&self.path))
                .unwrap_or_else(|| text.into()),
            Some(Some(kind @ ("null" | "bool" | "int" | "float"))) => {
                scalar::resolve(text).with_context(|| format!("{text:?} does not fit its tag !!{kind}"))?
            }
            _ => text.into(),
        })
    }

    fn list(&mut self) -> Result<Value> {
        self.open()?;

        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd { .. } => return Ok(items.into()),
                event => items.push(self.child(Step::Item, event)?),
            }
        }
    }

    /// Entries apply in order, so a merge also replaces the keys above it. That is what kubectl does.
    fn map(&mut self) -> Result<Value> {
        self.open()?;

        let mut map = Map::new();
        let mut written = HashSet::new();
        loop {
            match self.next()? {
                Event::MappingEnd { .. } => return Ok(map.into()),
                Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } if value == "<<" => {
                    map.extend(self.merged()?)
                }
                event => {
                    let key = self.key(event)?;
                    if !written.insert(key.clone()) {
                        self.parsed.repeated_keys.push(RepeatedKey { key: key.clone(), line: self.line });
                    }

                    let event = self.next()?;
                    let value = self.child(Step::Key(key.clone()), event)?;
                    map.insert(key, value);
                }
            }
        }
    }

    fn key(&mut self, event: Event<'a>) -> Result<String> {
        match self.child(Step::Item, event)? {
            Value::String(key) => Ok(key),
            key @ (Value::Bool(_) | Value::Number(_)) => Ok(key.to_string()),
            _ => bail!("a key is empty, a list or a map; quote it, or render the file if it is a template"),
        }
    }

    /// The entries that follow `<<`. Of several maps, the first wins.
    fn merged(&mut self) -> Result<Map<String, Value>> {
        let event = self.next()?;
        let sources = match self.child(Step::Key("<<".to_owned()), event)? {
            Value::Array(sources) => sources,
            source => vec![source],
        };

        let mut merged = Map::new();
        for source in sources.into_iter().rev() {
            let Value::Object(entries) = source else { bail!("`<<` needs a map or a list of maps") };
            merged.extend(entries);
        }
        Ok(merged)
    }

    fn alias(&mut self, id: usize) -> Result<Value> {
        let anchor = self.anchors.get(&id).context("an alias is inside its own anchor")?;
        ensure!(self.path.len() + anchor.depth <= MAX_DEPTH, too_deep());

        self.charge(anchor.size)?;
        Ok(self.anchors[&id].value.clone())
    }

    fn child(&mut self, step: Step, event: Event<'a>) -> Result<Value> {
        self.path.push(step);
        let value = self.node(event);
        self.path.pop();
        value
    }

    /// Accounts for a new list or map.
    fn open(&mut self) -> Result<()> {
        ensure!(self.path.len() < MAX_DEPTH, too_deep());
        self.charge(Size { nodes: 1, bytes: 0 })
    }

    fn charge(&mut self, size: Size) -> Result<()> {
        self.used.nodes += size.nodes;
        self.used.bytes += size.bytes;

        ensure!(
            self.used.nodes <= MAX_NODES,
            "the file has more than {MAX_NODES} keys and values, counting those that anchors and aliases repeat"
        );
        ensure!(
            self.used.bytes <= MAX_BYTES,
            "the file is larger than {} MiB, counting what anchors and aliases repeat",
            MAX_BYTES >> 20
        );
        Ok(())
    }
}

/// How many levels of lists and maps the value has.
fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(map) => 1 + map.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn too_deep() -> anyhow::Error {
    anyhow!("lists and maps are nested more than {MAX_DEPTH} levels deep")
}

fn syntax_error(error: &ScanError) -> anyhow::Error {
    match error.kind() {
        // The parser looks ahead, and so can reach its own, higher limit first.
        ErrorKind::RecursionLimitExceeded => too_deep(),
        _ => anyhow!("invalid YAML in column {}: {}", error.marker().col() + 1, error.info()),
    }
}
