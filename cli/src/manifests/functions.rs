//! The functions of Helm and Sprig that the chart uses, except `include`.

use gotmpl::{Result, Template, TemplateError, Value};

type Function = fn(&[Value]) -> Option<Value>;

/// Each returns `None` for arguments that it does not support.
const FUNCTIONS: &[(&str, Function)] = &[
    ("contains", |args| match args {
        [part, text] => Some(Value::Bool(text.as_str()?.contains(part.as_str()?))),
        _ => None,
    }),
    ("int", |args| args.first()?.as_int().or_else(|| args[0].as_str()?.parse().ok()).map(Value::Int)),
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
    ("nindent", |args| match args {
        [width, text] => {
            let newline = format!("\n{}", " ".repeat(width.as_int()?.try_into().ok()?));
            Some(string(format!("\n{}", text.as_str()?).replace('\n', &newline)))
        }
        _ => None,
    }),
    ("quote", |args| Some(string(serde_json::Value::from(args.first()?.to_string()).to_string()))),
    ("toJson", |args| Some(string(json(args.first()?)?.to_string()))),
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
