//! Computes the `iptables-restore --noflush` batch that turns a saved table into the desired one.
//!
//! A managed chain is changed only if it differs: rule by rule, which preserves the counters of the other rules, or
//! as a whole. Either way the update is atomic. In built-in chains only Weir's jumps are touched, and they are
//! deleted by text, never by a possibly stale index. The batch does not mention anything else.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ruleset::{DesiredTable, Jump, Rule, Saved, SavedTable, Table};

/// The changes to one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChange {
    /// The table.
    pub table: Table,
    /// Lines of the batch between `*table` and `COMMIT`.
    pub lines: Vec<String>,
    /// The managed chains that are written.
    pub chains: Vec<String>,
}

/// How this host's iptables prints the chains that the daemon wrote; some versions use a different notation. A chain
/// is up to date if it equals the desired rules or what was printed right after writing them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Learned {
    printed: BTreeMap<(Table, String), (Vec<Rule>, Vec<Rule>)>,
}

impl Learned {
    /// Records how the chains in `changes` are printed right after writing them. Returns those whose notation
    /// differs.
    pub fn learn(
        &mut self,
        wanted: &BTreeMap<Table, DesiredTable>,
        now: &Saved,
        changes: &[TableChange],
    ) -> Vec<String> {
        let mut different = Vec::new();
        for change in changes {
            for chain in &change.chains {
                let rules = wanted.get(&change.table).and_then(|table| table.chains.get(chain));
                let printed =
                    now.tables.get(&change.table).map(|table| table.rules(chain)).unwrap_or_default();
                if let Some(rules) = rules
                    && rules != printed
                    && rules.len() == printed.len()
                {
                    let key = (change.table, chain.clone());
                    self.printed.insert(key, (rules.clone(), printed.to_vec()));
                    different.push(format!("{} {chain}", change.table.as_str()));
                }
            }
        }
        different
    }

    fn is_right(&self, table: Table, chain: &str, wanted: &[Rule], printed: &[Rule]) -> bool {
        wanted == printed
            || self
                .printed
                .get(&(table, chain.to_owned()))
                .is_some_and(|(rules, as_printed)| rules == wanted && as_printed == printed)
    }
}

/// Computes the changes from the saved tables to the desired ones, omitting tables that are up to date.
pub fn diff(wanted: &BTreeMap<Table, DesiredTable>, saved: &Saved, learned: &Learned) -> Vec<TableChange> {
    let nothing = SavedTable::default();
    wanted
        .iter()
        .filter_map(|(name, table)| {
            let change = table_change(*name, table, saved.tables.get(name).unwrap_or(&nothing), learned);
            (!change.lines.is_empty()).then_some(change)
        })
        .collect()
}

fn table_change(name: Table, wanted: &DesiredTable, saved: &SavedTable, learned: &Learned) -> TableChange {
    let retired: Vec<&String> = saved.chains.keys().filter(|chain| wanted.is_retired(chain)).collect();
    let (mut declared, mut filled, mut edited) = (Vec::new(), Vec::new(), Vec::new());
    let mut chains = Vec::new();
    for (chain, rules) in &wanted.chains {
        let right =
            saved.chains.get(chain).is_some_and(|printed| learned.is_right(name, chain, rules, printed));
        if right {
            continue;
        }
        if let Some(edits) = saved.chains.get(chain).and_then(|printed| in_place(chain, rules, printed)) {
            edited.extend(edits);
            chains.push(chain.clone());
        } else {
            // Declaring a chain creates or empties it.
            declared.push(format!(":{chain} - [0:0]"));
            filled.extend(rules.iter().map(|rule| format!("-A {chain} {rule}")));
            chains.push(chain.clone());
        }
    }
    declared.extend(retired.iter().map(|chain| format!(":{chain} - [0:0]")));

    let mut lines = declared;
    lines.extend(filled);
    lines.extend(edited);
    for jump in &wanted.jumps {
        place(jump, saved.rules(&jump.from), &mut lines);
    }
    // Rules in managed chains are removed with their chain.
    for (chain, rules) in saved.chains.iter().filter(|(chain, _)| !chain.starts_with("OVN-")) {
        let obsolete = wanted.obsolete.get(chain).into_iter().flat_map(|obsolete| obsolete.among(rules));
        let to_nowhere = rules.iter().filter(|rule| retired.iter().any(|chain| rule.is_plain_jump_to(chain)));
        lines.extend(obsolete.chain(to_nowhere).map(|rule| format!("-D {chain} {rule}")));
    }
    lines.extend(retired.iter().map(|chain| format!("-X {chain}")));
    TableChange { table: name, lines, chains }
}

/// Rule-by-rule edits that turn a chain into the desired one. Returns `None` if it should be rewritten instead: few
/// rules are kept, their order differs, or there are duplicates.
fn in_place(chain: &str, wanted: &[Rule], printed: &[Rule]) -> Option<Vec<String>> {
    let (old, new): (BTreeSet<&Rule>, BTreeSet<&Rule>) = (printed.iter().collect(), wanted.iter().collect());
    if old.len() != printed.len() || new.len() != wanted.len() {
        return None;
    }
    let kept = printed.iter().filter(|rule| new.contains(rule));
    if !kept.clone().eq(wanted.iter().filter(|rule| old.contains(rule))) || kept.count() * 2 < wanted.len() {
        return None;
    }
    let mut lines: Vec<String> =
        printed.iter().filter(|rule| !new.contains(rule)).map(|rule| format!("-D {chain} {rule}")).collect();
    // Insert in order, so that each rule's predecessors are already in place.
    lines.extend(
        wanted
            .iter()
            .enumerate()
            .filter(|(_, rule)| !old.contains(rule))
            .map(|(at, rule)| format!("-I {chain} {} {rule}", at + 1)),
    );
    Some(lines)
}

/// Ensures that there is exactly one jump, ahead of its anchor.
fn place(jump: &Jump, rules: &[Rule], lines: &mut Vec<String>) {
    let managed: Vec<usize> = rules
        .iter()
        .enumerate()
        .filter(|(_, rule)| rule.is_plain_jump_to(&jump.to))
        .map(|(at, _)| at)
        .collect();
    let anchor =
        jump.before.as_deref().and_then(|target| rules.iter().position(|rule| rule.target() == Some(target)));
    let position = match (managed.as_slice(), anchor) {
        ([only], None) if rules.get(*only).is_some() => return,
        ([only], Some(anchor)) if *only < anchor => return,
        ([], _) => 0,
        // Of duplicates keep the first position. No deleted rule precedes it, so the index stays valid.
        ([first, ..], Some(anchor)) => (*first).min(anchor),
        ([first, ..], None) => *first,
    };
    for at in &managed {
        if let Some(rule) = rules.get(*at) {
            lines.push(format!("-D {} {rule}", jump.from));
        }
    }
    lines.push(format!("-I {} {} {}", jump.from, position + 1, jump.rule()));
}

/// The batch as `iptables-restore` reads it.
pub fn render(changes: &[TableChange]) -> String {
    let mut batch = String::new();
    for change in changes {
        batch.push('*');
        batch.push_str(change.table.as_str());
        batch.push('\n');
        for line in &change.lines {
            batch.push_str(line);
            batch.push('\n');
        }
        batch.push_str("COMMIT\n");
    }
    batch
}

#[cfg(test)]
#[path = "diff_tests.rs"]
mod tests;
