//! Prints rustdoc's types and bounds as Rust. What the test cannot name becomes `_`.

use serde_json::Value;

use super::exports::{Exports, Item};
use super::tagged;
use crate::{elements, text};

const PRELUDE: &str = "AsRef Box Clone Copy Default Eq Fn FnMut FnOnce From Future Into IntoIterator Iterator Ord \
    PartialEq PartialOrd Send Sized String Sync TryFrom Vec";

pub(super) struct Syntax<'a> {
    pub(super) exports: &'a Exports<'a>,
    /// An item of the JSON that IDs refer to.
    pub(super) item: Item<'a>,
    /// What `Self` stands for.
    pub(super) this: &'a str,
}

/// Whether code has no `_`, which only a function's body may contain.
pub(super) fn is_complete(code: &str) -> bool {
    !code.split(|c: char| !c.is_alphanumeric() && !"_'".contains(c)).any(|word| word == "_")
}

pub(super) fn commas(parts: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(parts).join(", ")
}

impl Syntax<'_> {
    pub(super) fn ty(&self, ty: &Value) -> String {
        match tagged(ty) {
            ("", _) => "()".into(),
            ("generic", name) if name == "Self" => self.this.into(),
            ("generic" | "primitive", name) if name != "never" => text(name).into(),
            ("resolved_path", path) => self.path(path),
            ("tuple", types) if elements(types).count() == 1 => format!("({},)", self.types(types)),
            ("tuple", types) => format!("({})", self.types(types)),
            ("slice", element) => format!("[{}]", self.ty(element)),
            ("array", array) => format!("[{}; {}]", self.ty(&array["type"]), text(&array["len"])),
            ("borrowed_ref", reference) => {
                let lifetime = reference["lifetime"].as_str().map_or(String::new(), |it| format!("{it} "));
                let mutable = if reference["is_mutable"] == true { "mut " } else { "" };
                format!("&{lifetime}{mutable}{}", self.ty(&reference["type"]))
            }
            ("impl_trait", bounds) => format!("(impl {})", self.bounds(bounds)),
            ("dyn_trait", object) => {
                let traits = Vec::from_iter(elements(&object["traits"]).map(|it| self.path(&it["trait"])));
                let object = format!("(dyn {})", traits.join(" + "));
                if is_complete(&object) { object } else { "_".into() }
            }
            _ => "_".into(),
        }
    }

    fn types(&self, types: &Value) -> String {
        commas(elements(types).map(|ty| self.ty(ty)))
    }

    /// A type or trait with its arguments.
    pub(super) fn path(&self, path: &Value) -> String {
        let definition = self.item.at(&path["id"]).definition();
        let own = self.exports.items.get(&definition).map(|(path, _)| path.clone());
        let Some(name) = own.or_else(|| foreign_path(&definition.0)) else { return "_".into() };
        let (style, list) = tagged(&path["args"]);
        if style == "parenthesized" {
            return format!("{name}({}) -> {}", self.types(&list["inputs"]), self.ty(&list["output"]));
        }
        let arguments = elements(&list["args"]).map(|argument| match tagged(argument) {
            ("lifetime", lifetime) => text(lifetime).into(),
            ("type", ty) => self.ty(ty),
            (_, constant) => text(&constant["expr"]).into(),
        });
        let constraints = elements(&list["constraints"]).map(|it| match tagged(&it["binding"]) {
            ("equality", term) => format!("{} = {}", text(&it["name"]), self.ty(&term["type"])),
            (_, bounds) => format!("{}: {}", text(&it["name"]), self.bounds(bounds)),
        });
        let arguments = commas(arguments.chain(constraints));
        if arguments.is_empty() { name } else { format!("{name}<{arguments}>") }
    }

    fn bounds(&self, bounds: &Value) -> String {
        let bounds = elements(bounds).map(|bound| match tagged(bound) {
            ("trait_bound", bound) if bound["modifier"] == "maybe" => "?Sized".into(),
            ("trait_bound", bound) if bound["generic_params"][0].is_null() => self.path(&bound["trait"]),
            ("outlives", lifetime) => text(lifetime).into(),
            _ => "_".into(),
        });
        Vec::from_iter(bounds).join(" + ")
    }

    /// Declares generic parameters, each with its bounds from the `where` clause; `_` if that bounds other types.
    pub(super) fn declare(&self, generics: &Value) -> Vec<String> {
        let declare = |parameter: &Value| {
            let (name, (kind, details)) = (text(&parameter["name"]), tagged(&parameter["kind"]));
            if kind == "const" {
                return format!("const {name}: {}", self.ty(&details["type"]));
            }
            let clauses = elements(&generics["where_predicates"]).map(|it| &it["bound_predicate"]);
            let clauses = clauses.filter(|it| it["type"]["generic"] == name).chain([details]);
            let bounds: Vec<_> =
                clauses.map(|it| self.bounds(&it["bounds"])).filter(|it| !it.is_empty()).collect();
            if bounds.is_empty() { name.into() } else { format!("{name}: {}", bounds.join(" + ")) }
        };
        let mut subjects =
            elements(&generics["where_predicates"]).map(|it| &it["bound_predicate"]["type"]["generic"]);
        if subjects.all(|name| name == "Self" || parameters(generics).any(|it| it["name"] == *name)) {
            parameters(generics).map(declare).collect()
        } else {
            vec!["_".into()]
        }
    }
}

fn parameters(generics: &Value) -> impl Iterator<Item = &Value> {
    elements(&generics["params"]).filter(|parameter| parameter["kind"]["type"]["is_synthetic"] != true)
}

/// `path` with its own generic parameters as arguments. Lifetimes are left to inference.
pub(super) fn applied(path: &str, generics: &Value) -> String {
    let names = parameters(generics).map(|parameter| text(&parameter["name"]).to_owned());
    let names = commas(names.filter(|name| !name.starts_with('\'')));
    if names.is_empty() { path.into() } else { format!("{path}::<{names}>") }
}

/// The public path of another project's item. Rustdoc gives the defining one, which is often private.
fn foreign_path(definition: &[&str]) -> Option<String> {
    Some(match *definition {
        ["core", "option" | "result", name] => name.into(),
        ["core" | "alloc", .., name] if PRELUDE.split(' ').any(|it| it == name) => name.into(),
        // Useless as a bound, unstable, or deeper than one module.
        ["core", .., "Drop" | "StructuralPartialEq" | "Freeze" | "UnsafeUnpin" | "TrivialClone"]
        | ["std", "os", ..]
        | ["tokio", "io", "async_fd", ..]
        | [_, "sync", "atomic" | "mpsc", ..] => return None,
        ["core" | "alloc" | "std", module, .., name] => format!("std::{module}::{name}"),
        ["serde_core", module, name] => format!("serde::{module}::{name}"),
        ["serde_json", "raw", name] => format!("serde_json::value::{name}"),
        ["tokio", module @ ("io" | "net" | "time"), .., name] => format!("tokio::{module}::{name}"),
        ["tokio", "sync", "watch", name] => format!("tokio::sync::watch::{name}"),
        [project @ ("anyhow" | "ipnet" | "serde_json" | "uuid"), .., name] => format!("{project}::{name}"),
        _ => return None,
    })
}
