//! Validation of Subnet and Vpc specs, without regard to other objects.
//!
//! A spec with a new problem is rejected as a whole, and the last accepted spec stays in effect.
//! A problem that the accepted spec already has is only reported, so a check that a later release
//! adds never removes what an earlier one served.

pub(crate) mod accepted;
pub(crate) mod annotations;
pub(crate) mod fields;
pub(crate) mod subnet;
pub(crate) mod vpc;

use std::collections::BTreeSet;
use std::fmt;

pub use accepted::subnet_in_effect;

/// The most entries in `excludeIps`.
const MAX_EXCLUDES: usize = 100_000;
/// The most entries in any other list.
const MAX_ENTRIES: usize = 20_000;
/// The most problems that one message names.
const NAMED: usize = 5;
/// The longest text of one problem, in characters.
const MAX_TEXT: usize = 600;

/// One thing that is wrong with a spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    /// The list and index of the entry, if it is about one.
    entry: Option<(&'static str, usize)>,
    text: String,
}

impl Problem {
    pub(crate) fn entry(list: &'static str, index: usize, about: &str, error: impl fmt::Display) -> Self {
        Self { entry: Some((list, index)), ..format!("({}): {error}", excerpt(about, 120)).into() }
    }

    pub(crate) fn is_in(&self, list: &str) -> bool {
        self.entry.is_some_and(|(own, _)| own == list)
    }
}

impl From<String> for Problem {
    fn from(text: String) -> Self {
        Self { entry: None, text: excerpt(&text, MAX_TEXT) }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.entry {
            Some((list, index)) => write!(f, "{list}[{index}] {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

/// The problems that `accepted` does not have. An entry that only moved in its list is the same.
pub(crate) fn added<'a>(problems: &'a [Problem], accepted: &[Problem]) -> Vec<&'a Problem> {
    let known: BTreeSet<&str> = accepted.iter().map(|problem| &*problem.text).collect();
    problems.iter().filter(|problem| !known.contains(&*problem.text)).collect()
}

/// One message of bounded length; `None` without problems.
pub(crate) fn summary(problems: &[impl fmt::Display]) -> Option<String> {
    let mut parts: Vec<String> = problems.iter().take(NAMED).map(ToString::to_string).collect();
    if problems.len() > NAMED {
        parts.push(format!("and {} more", problems.len() - NAMED));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Shortens a text in the middle, which keeps both the subject and the remedy of a message.
pub(crate) fn excerpt(text: &str, most: usize) -> String {
    let length = text.chars().count();
    if length <= most {
        return text.to_owned();
    }
    text.chars().take(most / 2).chain("...".chars()).chain(text.chars().skip(length - most / 2)).collect()
}

/// The first list that is longer than its limit.
fn too_long(lists: &[(&str, usize)]) -> Option<Problem> {
    lists.iter().find_map(|&(list, length)| {
        let limit = if list == "excludeIps" { MAX_EXCLUDES } else { MAX_ENTRIES };
        (length > limit).then(|| format!("{list} has more than {limit} entries; merge or remove some").into())
    })
}

fn priority(priority: i32) -> Result<i64, String> {
    if (0..=32767).contains(&priority) {
        Ok(priority.into())
    } else {
        Err("priority must be between 0 and 32767".into())
    }
}
