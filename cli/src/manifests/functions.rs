//! The functions of Helm and Sprig that the chart uses, except `include`.

use std::cell::RefCell;
use std::collections::HashMap;

use gotmpl::{Result, Template, TemplateError, Value};
use regex::Regex;

type Function = fn(&[Value]) -> Option<Value>;

/// Each returns `None` for arguments that it does not support.
const FUNCTIONS: &[(&str, Function)] = &[
    ("add1", |args| Some(Value::Int(args.first()?.as_int()? + 1))),
    ("atoi", |args| Some(Value::Int(args.first()?.as_str()?.parse().unwrap_or(0)))),
    ("contains", |args| match args {
        [part, text] => Some(Value::Bool(text.as_str()?.contains(part.as_str()?))),
        _ => None,
    }),
    ("hasPrefix", |args| match args {
        [prefix, text] => Some(Value::Bool(text.as_str()?.starts_with(prefix.as_str()?))),
        _ => None,
    }),
    ("int", |args| args.first()?.as_int().or_else(|| integer(args[0].as_str()?)).map(Value::Int)),
    ("join", |args| match args {
        [separator, Value::List(items)] => {
            Some(string(items.iter().map(Value::to_string).collect::<Vec<_>>().join(separator.as_str()?)))
        }
        _ => None,
    }),
    ("kindIs", |args| match args {
        [kind, value] if kind.as_str()? == "invalid" => Some(Value::Bool(matches!(value, Value::Nil))),
        _ => None,
    }),
    ("list", |args| Some(Value::List(args.into()))),
    ("lower", |args| Some(string(args.first()?.as_str()?.to_lowercase()))),
    ("nindent", |args| match args {
        [width, text] => {
            let newline = format!("\n{}", " ".repeat(width.as_int()?.try_into().ok()?));
            Some(string(format!("\n{}", text.as_str()?).replace('\n', &newline)))
        }
        _ => None,
    }),
    ("quote", |args| Some(string(serde_json::Value::from(args.first()?.to_string()).to_string()))),
    // As in Sprig, an invalid pattern matches nothing.
    ("regexMatch", |args| match args {
        [pattern, text] => {
            let text = text.as_str()?;
            Some(Value::Bool(with_regex(pattern.as_str()?, |regex| regex.is_match(text)).unwrap_or(false)))
        }
        _ => None,
    }),
    ("regexReplaceAll", |args| match args {
        [pattern, text, replacement] => {
            let text = text.as_str()?;
            let replacement = replacement.as_str()?;
            with_regex(pattern.as_str()?, |regex| string(regex.replace_all(text, replacement).into_owned()))
        }
        _ => None,
    }),
    ("repeat", |args| match args {
        [count, text] => Some(string(text.as_str()?.repeat(count.as_int()?.try_into().ok()?))),
        _ => None,
    }),
    ("splitList", |args| match args {
        [separator, text] => {
            let parts = text.as_str()?.split(separator.as_str()?);
            Some(Value::List(parts.map(|part| Value::String(part.into())).collect()))
        }
        _ => None,
    }),
    ("sub", |args| match args {
        [left, right] => Some(Value::Int(left.as_int()? - right.as_int()?)),
        _ => None,
    }),
    ("toJson", |args| Some(string(json(args.first()?)?.to_string()))),
    ("trim", |args| Some(Value::String(args.first()?.as_str()?.trim().into()))),
    ("trimPrefix", |args| match args {
        [prefix, text] => {
            let text = text.as_str()?;
            Some(Value::String(text.strip_prefix(prefix.as_str()?).unwrap_or(text).into()))
        }
        _ => None,
    }),
    ("trunc", |args| match args {
        [length, text] => {
            Some(Value::String(text.as_str()?.get(..length.as_int()?.try_into().ok()?)?.into()))
        }
        _ => None,
    }),
];

/// Adds the functions to a template.
pub(super) fn register(template: Template) -> Template {
    FUNCTIONS.iter().fold(template.func("fail", fail), |template, &(name, function)| {
        template.func(name, move |args| {
            function(args).ok_or_else(|| TemplateError::Exec(format!("{name} does not support {args:?}")))
        })
    })
}

fn fail(args: &[Value]) -> Result<Value> {
    Err(TemplateError::Exec(args.iter().map(Value::to_string).collect()))
}

fn integer(text: &str) -> Option<i64> {
    match text.strip_prefix("0x") {
        Some(digits) => i64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

/// Compiles each pattern once, since the chart applies the same few to every address. `None` if it is invalid.
fn with_regex<T>(pattern: &str, apply: impl FnOnce(&Regex) -> T) -> Option<T> {
    thread_local! {
        static COMPILED: RefCell<HashMap<String, Option<Regex>>> = RefCell::default();
    }

    COMPILED.with_borrow_mut(|compiled| {
        compiled.entry(pattern.to_owned()).or_insert_with(|| Regex::new(pattern).ok()).as_ref().map(apply)
    })
}

fn string(text: String) -> Value {
    Value::String(text.into())
}

fn json(value: &Value) -> Option<serde_json::Value> {
    Some(match value {
        Value::Nil => serde_json::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => (*value).into(),
        Value::Uint(value) => (*value).into(),
        Value::Float(value) => (*value).into(),
        Value::String(value) => (**value).into(),
        Value::List(items) => items.iter().map(json).collect::<Option<_>>()?,
        Value::Map(map) => {
            map.iter().map(|(key, value)| Some((&**key, json(value)?))).collect::<Option<_>>()?
        }
        _ => return None,
    })
}
