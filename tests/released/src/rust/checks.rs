//! Writes the lines of the snapshot for one item.

use std::collections::BTreeSet;

use serde_json::Value;

use super::exports::{Exports, Item};
use super::syntax::{Syntax, applied, commas, is_complete};
use super::tagged;
use crate::{elements, text};

pub(super) fn of(exports: &Exports, path: &str, item: Item) -> Vec<String> {
    let (kind, details) = item.inner();
    let this = applied(path, &details["generics"]);
    let syntax = Syntax { exports, item, this: &this };
    let generics = syntax.declare(&details["generics"]);
    let mut lines = Vec::new();
    match kind {
        "struct" => lines.extend(fields(&syntax, &generics, &this, item)),
        "enum" => {
            let variants = Vec::from_iter(elements(&details["variants"]).map(|id| item.at(id)));
            let is_unit = |variant: &Item| variant.inner().1["kind"] == "plain";
            let names =
                variants.iter().map(|it| format!("{}{}", it.name(), if is_unit(it) { "" } else { " {..}" }));
            let rest = if item.is_exhaustive() { "" } else { "; _" };
            lines.push(line("variants", &generics, &format!("{this}, {path} {{ {}{rest} }}", commas(names))));
            for variant in variants.iter().filter(|variant| !is_unit(variant)) {
                lines.extend(fields(&syntax, &generics, &format!("{this}::{}", variant.name()), *variant));
            }
        }
        "type_alias" => {
            lines.push(line(
                "value",
                &generics,
                &format!("any::<{this}>() => {}", syntax.ty(&details["type"])),
            ));
        }
        "trait" => {
            let generics = [generics, vec![format!("This: {this}")]].concat();
            let syntax = Syntax { this: "This", ..syntax };
            return members(&syntax, &generics, &format!("<This as {this}>"), details);
        }
        _ => return Vec::from_iter(value(&syntax, &[], path, item)),
    }
    lines.extend(implementations(&syntax, details));
    lines
}

/// The fields of a struct or variant.
fn fields(syntax: &Syntax, generics: &[String], path: &str, item: Item) -> Option<String> {
    let (style, shape) = tagged(&item.inner().1["kind"]);
    let ids = if style == "tuple" { shape } else { &shape["fields"] };
    let public = elements(ids).filter(|id| !id.is_null()).map(|id| item.at(id));
    let list = commas(public.map(|field| format!("{}: {}", field.name(), syntax.ty(field.inner().1))));
    if item.is_exhaustive() && shape["has_stripped_fields"] != true && !elements(ids).any(Value::is_null) {
        return Some(line("all_fields", generics, &format!("{path} {{ {list} }}")));
    }
    (!list.is_empty()).then(|| line("some_fields", generics, &format!("{path} {{ {list} }}")))
}

/// The methods and constants of a type, and the traits that it implements unconditionally.
fn implementations(syntax: &Syntax, details: &Value) -> Vec<String> {
    let (mut lines, mut traits) = (Vec::new(), BTreeSet::new());
    for block in elements(&details["impls"]).map(|id| syntax.item.at(id).inner().1) {
        let (this, generics) = (syntax.ty(&block["for"]), syntax.declare(&block["generics"]));
        if block["trait"].is_null() {
            lines.extend(members(&Syntax { this: &this, ..*syntax }, &generics, &format!("<{this}>"), block));
        } else if this == syntax.this && block["blanket_impl"].is_null() && block["is_negative"] == false {
            let name = syntax.path(&block["trait"]).replace(&format!("<{this}>"), "<Self>");
            if name == "serde::de::Deserialize<'de>" {
                traits.insert("serde::de::DeserializeOwned".into());
            } else if generics.is_empty()
                && (block["is_synthetic"] == false || name == "Send" || name == "Sync")
            {
                traits.insert(name.replace("&'static ", "&").replace('&', "&'static "));
            }
        }
    }
    traits.retain(|name| is_complete(name));
    if !traits.is_empty() {
        lines.push(format!("implements!({}: {});", syntax.this, Vec::from_iter(traits).join(" + ")));
    }
    lines
}

fn members(syntax: &Syntax, generics: &[String], owner: &str, block: &Value) -> Vec<String> {
    let items = elements(&block["items"]).map(|id| syntax.item.at(id));
    items.filter_map(|item| value(syntax, generics, &format!("{owner}::{}", item.name()), item)).collect()
}

/// The type of a constant or the signature of a function.
fn value(syntax: &Syntax, generics: &[String], path: &str, item: Item) -> Option<String> {
    match item.inner() {
        ("constant" | "assoc_const" | "static", details) => {
            // Without the length, so that a table may grow.
            let ty = match tagged(&details["type"]) {
                ("array", array) => format!("[{}; _]", syntax.ty(&array["type"])),
                _ => syntax.ty(&details["type"]),
            };
            Some(line("value", generics, &format!("{path} => {ty}")))
        }
        ("function", details) => Some(call(syntax, generics, path, details)),
        _ => None,
    }
}

fn call(syntax: &Syntax, outer: &[String], path: &str, function: &Value) -> String {
    let mut generics = [outer, &syntax.declare(&function["generics"])].concat();
    generics.sort_by_key(|parameter| !parameter.starts_with('\''));
    // Only a parameter of the calling function can have an `impl Trait` type.
    let (mut parameters, mut arguments) = (Vec::new(), Vec::new());
    for input in elements(&function["sig"]["inputs"]) {
        let (name, ty) = (text(&input[0]), syntax.ty(&input[1]));
        if ty.contains("(impl ") {
            parameters.push(format!("{name}: {ty}"));
            arguments.push(name.to_owned());
        } else {
            arguments.push(format!("any::<{ty}>()"));
        }
    }
    let output = Some(syntax.ty(&function["sig"]["output"])).filter(|ty| !ty.contains("(impl "));
    let wait = if function["header"]["is_async"] == true { ".await" } else { "" };
    let callee = applied(path, &function["generics"]);
    let body = format!("{callee}({}){wait} => {}", commas(arguments), output.as_deref().unwrap_or("_"));
    match commas(parameters) {
        parameters if parameters.is_empty() => line("value", &generics, &body),
        parameters if is_complete(&parameters) => line("call", &generics, &format!("({parameters}) {body}")),
        _ => format!("// Not checked: {body}"),
    }
}

fn line(check: &str, generics: &[String], body: &str) -> String {
    let generics = generics.join(", ");
    if is_complete(&generics) {
        format!("{check}!([{generics}] {body});")
    } else {
        format!("// Not checked: {body}")
    }
}
