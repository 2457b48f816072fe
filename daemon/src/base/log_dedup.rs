//! Deduplication of log lines from reconcile loops: each line is logged once until it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

/// The lines last logged, by subject.
#[derive(Debug, Default)]
pub(crate) struct LogDedup(Mutex<BTreeMap<String, BTreeSet<String>>>);

impl LogDedup {
    /// Records `lines` as the complete current set for `what` and returns those that were not in the previous set.
    pub(crate) fn news(&self, what: &str, lines: impl IntoIterator<Item = String>) -> Vec<String> {
        let lines: BTreeSet<String> = lines.into_iter().collect();
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = match lines.is_empty() {
            true => logged.remove(what),
            false => logged.insert(what.to_owned(), lines.clone()),
        };
        lines.difference(&before.unwrap_or_default()).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_logged_once_until_it_changes() {
        let dedup = LogDedup::default();
        let say = |what: &str, lines: &[&str]| dedup.news(what, lines.iter().map(|line| (*line).to_owned()));
        assert_eq!(say("a", &["x", "y"]), ["x", "y"]);
        assert_eq!(say("a", &["x", "z"]), ["z"]);
        assert_eq!(say("b", &["x"]), ["x"], "another matter");
        assert!(say("a", &["x", "z"]).is_empty() && say("a", &[]).is_empty());
        assert_eq!(say("a", &["x"]), ["x"], "it was well in between");
    }
}
