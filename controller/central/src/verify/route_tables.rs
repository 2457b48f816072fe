//! northd numbers the route tables in the order in which it meets them, so two runs can give a table different numbers.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// How a logical flow uses a route table other than the main one.
pub(super) struct Reference {
    number: u32,
    /// The match of a flow that selects the table for a router port. A route has none.
    selector: Option<String>,
}

impl Reference {
    /// Takes the table's number out of a logical flow's columns.
    pub(super) fn extract(columns: &mut Map<String, Value>) -> Option<Self> {
        if let Some(number) = take_number(columns.get_mut("actions")?, "reg7 = ", "; next;") {
            let selector = columns.get("match").and_then(Value::as_str).map(str::to_owned);
            return Some(Self { number, selector });
        }

        let number = take_number(columns.get_mut("match")?, "reg7 == ", " && ")?;
        Some(Self { number, selector: None })
    }
}

/// Replaces a positive number between `start` and `end` with a placeholder.
fn take_number(column: &mut Value, start: &str, end: &str) -> Option<u32> {
    let (before, rest) = column.as_str()?.split_once(start)?;
    let (digits, after) = rest.split_once(end)?;
    let number = digits.parse().ok().filter(|number| *number != 0)?;

    *column = format!("{before}{start}TABLE{end}{after}").into();
    Some(number)
}

/// Names each table after the first router port that uses it, which is the same in every run.
pub(super) struct Names(BTreeMap<u32, String>);

impl Names {
    pub(super) fn new<'a>(references: impl Iterator<Item = &'a Reference>) -> Self {
        let mut names = BTreeMap::<u32, String>::new();
        for reference in references {
            let Some(selector) = &reference.selector else { continue };
            if names.get(&reference.number).is_none_or(|name| selector < name) {
                names.insert(reference.number, selector.clone());
            }
        }
        Self(names)
    }

    /// Tables that no port uses share one name, since no packet reaches their routes.
    pub(super) fn of(&self, reference: &Reference) -> &str {
        self.0.get(&reference.number).map_or("no port", String::as_str)
    }
}
