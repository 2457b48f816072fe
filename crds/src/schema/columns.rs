//! The columns of `kubectl get`.

use serde_json::{Value, json};

/// A printer column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Column {
    /// Heading.
    pub(super) name: &'static str,
    /// JSON path.
    pub(super) path: &'static str,
    /// `string`, `boolean`, `integer`, `number` or `date`.
    pub(super) r#type: &'static str,
    /// 0 is always shown, 1 only with `-o wide`.
    pub(super) priority: i32,
}

/// The path of the `Ready` condition's status.
pub(crate) const READY: &str = r#".status.conditions[?(@.type=="Ready")].status"#;

/// A text column.
pub(crate) const fn column(name: &'static str, path: &'static str) -> Column {
    Column { name, path, r#type: "string", priority: 0 }
}

impl Column {
    /// The column with another type.
    pub(crate) const fn typed(self, r#type: &'static str) -> Self {
        Self { r#type, ..self }
    }
    /// The column shown only with `-o wide`.
    pub(crate) const fn wide(self) -> Self {
        Self { priority: 1, ..self }
    }
}

/// The usual column of the object's age.
pub(crate) const fn age(name: &'static str) -> Column {
    column(name, ".metadata.creationTimestamp").typed("date")
}

pub(super) fn column_json(column: &Column) -> Value {
    let mut json = json!({ "name": column.name, "type": column.r#type, "jsonPath": column.path });
    if column.priority != 0 {
        json["priority"] = column.priority.into();
    }
    json
}
