//! Lists what the libraries declare `pub`. The lint `unreachable_pub` ensures that other crates can use all of it.
//!
//! It reads tokens, not a syntax tree, so it also finds the items inside calls of macros. Unlike rustdoc's JSON, that
//! takes seconds and works with any compiler.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, anyhow};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

use crate::{children, read};

/// Libraries whose items are not released.
const UNRELEASED: [&str; 3] = ["tests/released", "tests/support", "tests/workspace-hack"];
const KEYWORDS: [&str; 11] =
    ["fn", "struct", "enum", "union", "trait", "type", "mod", "use", "impl", "static", "const"];

/// Whether a declaration restricts later releases beyond its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A type that can never gain a field or variant.
    Exhaustive,
    /// Anything else.
    Open,
}

/// Lines of the form `FILE KIND NAME`.
pub type Declarations = BTreeMap<String, Shape>;

/// The declarations of every released library.
pub fn of_workspace(root: &Path) -> Result<Declarations> {
    let manifest = read(&root.join("Cargo.toml"))?;
    let members = manifest.split("members = [").skip(1).flat_map(|rest| rest.split(']').take(1));
    let members = members.flat_map(|list| list.split('"').skip(1).step_by(2));
    let mut pending: Vec<_> = members
        .filter(|member| !UNRELEASED.contains(member))
        .map(|member| root.join(member).join("src"))
        .filter(|folder| folder.join("lib.rs").exists())
        .collect();

    let mut all = Declarations::new();
    while let Some(path) = pending.pop() {
        if path.file_stem().is_some_and(|name| name == "tests") {
            continue;
        }
        if path.is_dir() {
            pending.extend(children(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            all.extend(of_file(&path.strip_prefix(root)?.to_string_lossy(), &read(&path)?)?);
        }
    }
    Ok(all)
}

/// The declarations in the code of one file.
pub fn of_file(file: &str, code: &str) -> Result<Declarations> {
    let tokens = code.parse().map_err(|error| anyhow!("failed to read {file}: {error}"))?;
    let mut reader = Reader { file, found: Declarations::new() };
    reader.items(tokens, "");
    Ok(reader.found)
}

/// An item, field or variant.
#[derive(Default)]
struct Item {
    attributes: Vec<String>,
    tokens: Vec<TokenTree>,
}

impl Item {
    /// Divides tokens into items, each of which ends with a token that `is_end` accepts.
    fn split(tokens: TokenStream, is_end: fn(&TokenTree) -> bool) -> Vec<Self> {
        let mut items = Vec::new();
        let mut item = Self::default();
        let mut tokens = tokens.into_iter();
        while let Some(token) = tokens.next() {
            if is_symbol(&token, '#') {
                let attribute = tokens.find(|token| !is_symbol(token, '!'));
                item.attributes.extend(attribute.map(|it| it.to_string().replace(' ', "")));
                continue;
            }
            item.tokens.push(token);
            if item.tokens.last().is_some_and(is_end) && item.outside_generics().1 {
                items.push(std::mem::take(&mut item));
            }
        }
        items.push(item);
        items.retain(|item| !item.tokens.is_empty() && !item.has_attribute("[cfg(test)]"));
        items
    }

    /// The words before any `=` that no angle brackets enclose, and whether all these brackets are closed.
    fn outside_generics(&self) -> (Vec<String>, bool) {
        let mut words = Vec::new();
        let mut depth = 0_usize;
        let mut after_hyphen = false;
        for token in &self.tokens {
            match token {
                TokenTree::Ident(word) if depth == 0 => words.push(word.to_string()),
                _ if is_symbol(token, '=') && depth == 0 => break,
                _ if is_symbol(token, '<') => depth += 1,
                _ if is_symbol(token, '>') && !after_hyphen => depth = depth.saturating_sub(1),
                _ => {}
            }
            after_hyphen = is_symbol(token, '-');
        }
        (words, depth == 0)
    }

    fn words(&self) -> Vec<String> {
        self.outside_generics().0
    }

    fn has_attribute(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|it| it == attribute)
    }

    /// Whether it is `pub`, without a restriction such as `(crate)`.
    fn is_public(&self) -> bool {
        matches!(&self.tokens[..], [TokenTree::Ident(first), next, ..] if first == "pub" && group(next).is_none())
    }

    fn body(&self) -> TokenStream {
        self.tokens.iter().rev().find_map(group).map(Group::stream).unwrap_or_default()
    }
}

fn group(token: &TokenTree) -> Option<&Group> {
    if let TokenTree::Group(group) = token { Some(group) } else { None }
}

fn is_symbol(token: &TokenTree, symbol: char) -> bool {
    matches!(token, TokenTree::Punct(it) if it.as_char() == symbol)
}

fn is_block(token: &TokenTree) -> bool {
    group(token).is_some_and(|it| it.delimiter() == Delimiter::Brace)
}

fn is_comma(token: &TokenTree) -> bool {
    is_symbol(token, ',')
}

fn ends_item(token: &TokenTree) -> bool {
    is_block(token) || is_symbol(token, ';')
}

struct Reader<'a> {
    file: &'a str,
    found: Declarations,
}

impl Reader<'_> {
    fn add(&mut self, kind: &str, name: &str, shape: Shape) {
        self.found.insert(format!("{} {kind} {name}", self.file), shape);
    }

    fn items(&mut self, tokens: TokenStream, scope: &str) {
        for item in Item::split(tokens, ends_item) {
            self.item(&item, scope, item.is_public());
        }
    }

    fn item(&mut self, item: &Item, scope: &str, is_public: bool) {
        let words = item.words();
        let keyword = words.iter().enumerate().position(|(at, word)| {
            KEYWORDS.contains(&word.as_str())
                && !(word == "const" && words[at + 1..].starts_with(&["fn".into()]))
        });
        let Some([kind, name, ..]) = keyword.map(|at| &words[at..]) else {
            if let (true, Some(name)) = (item.has_attribute("[macro_export]"), words.last()) {
                self.add("macro", name, Shape::Open);
            }
            // This macro of `crds::spec` adds `#[non_exhaustive]` to its structs.
            if words == ["fields"] {
                let mut inner = Reader { file: self.file, found: Declarations::new() };
                inner.items(item.body(), scope);
                return self.found.extend(inner.found.into_keys().map(|line| (line, Shape::Open)));
            }
            return self.items(item.body(), scope);
        };

        let path = format!("{scope}{name}");
        match kind.as_str() {
            "use" if is_public => return self.import(item, scope),
            "struct" | "enum" if is_public => return self.members(item, kind, &path),
            "impl" | "mod" => self.items(item.body(), &format!("{path}::")),
            "trait" if is_public => {
                for member in Item::split(item.body(), ends_item) {
                    self.item(&member, &format!("{path}::"), true);
                }
            }
            _ => {}
        }
        if is_public {
            self.add(kind, &path, Shape::Open);
        }
    }

    fn import(&mut self, tree: &Item, scope: &str) {
        if tree.tokens.iter().any(is_block) {
            for branch in Item::split(tree.body(), is_comma) {
                self.import(&branch, scope);
            }
            return;
        }

        let name = tree.words().pop().unwrap_or_default();
        let glob = if tree.tokens.iter().any(|token| is_symbol(token, '*')) { "::*" } else { "" };
        self.add("use", &format!("{scope}{name}{glob}"), Shape::Open);
    }

    /// Adds a struct or an enum. If it can grow, its public fields or variants are added too.
    fn members(&mut self, item: &Item, kind: &str, path: &str) {
        let members = Item::split(item.body(), is_comma);
        let public: Vec<_> = members.iter().filter(|member| kind == "enum" || member.is_public()).collect();
        if public.len() == members.len() && !item.has_attribute("[non_exhaustive]") {
            return self.add(kind, path, Shape::Exhaustive);
        }

        self.add(kind, path, Shape::Open);
        for name in public.iter().filter_map(|member| member.words().into_iter().find(|word| word != "pub")) {
            self.add("member", &format!("{path}::{name}"), Shape::Open);
        }
    }
}
