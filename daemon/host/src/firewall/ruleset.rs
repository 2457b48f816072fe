//! Desired and saved iptables tables, with rules in the exact text form of `iptables-save`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

/// A table of the packet filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Table {
    /// `filter`.
    Filter,
    /// `mangle`.
    Mangle,
    /// `nat`.
    Nat,
}

impl Table {
    /// Its name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Filter => "filter",
            Self::Mangle => "mangle",
            Self::Nat => "nat",
        }
    }

    fn parse(text: &str) -> Option<Self> {
        [Self::Filter, Self::Mangle, Self::Nat].into_iter().find(|table| table.as_str() == text)
    }
}

/// A rule without its `-A CHAIN`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Rule(String);

impl Rule {
    /// A rule in the form of `iptables-save`.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// A bare jump with a comment.
    pub fn jump(comment: &str, chain: &str) -> Self {
        Self(format!("-m comment --comment {} -j {chain}", quoted(comment)))
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The target, if the rule ends in one without options.
    pub fn target(&self) -> Option<&str> {
        self.0.rsplit_once("-j ").map(|(_, target)| target).filter(|target| !target.contains(' '))
    }

    fn fits(&self, pattern: &Self) -> bool {
        let mut words = self.0.split(' ');
        let fits = |wanted| words.next().is_some_and(|word| wanted == "*" || wanted == word);
        pattern.0.split(' ').all(fits) && words.next().is_none()
    }

    /// Whether this is a counting rule: one prefix match, no target, and a comment that starts with `comment`.
    fn only_counts(&self, comment: &str) -> bool {
        let side = self.0.strip_prefix("-s ").or_else(|| self.0.strip_prefix("-d "));
        let Some((_, rest)) = side.and_then(|side| side.split_once(' ')) else { return false };
        rest.strip_prefix("-m comment --comment ")
            .is_some_and(|text| text.trim_start_matches('"').starts_with(comment))
            && after_comment(rest).trim().is_empty()
    }

    /// Whether it is nothing but a jump to `chain`: no matches apart from a comment.
    pub(super) fn is_plain_jump_to(&self, chain: &str) -> bool {
        if self.target() != Some(chain) {
            return false;
        }
        let matches = self.0.rsplit_once("-j ").map(|(matches, _)| matches.trim()).unwrap_or_default();
        matches.is_empty()
            || (matches.starts_with("-m comment --comment ") && !after_comment(matches).contains('-'))
    }
}

/// The text after the comment in `-m comment --comment …`.
fn after_comment(matches: &str) -> &str {
    let comment = matches.strip_prefix("-m comment --comment ").unwrap_or_default();
    let end = match comment.strip_prefix('"') {
        Some(inside) => {
            let mut escaped = false;
            inside
                .find(|c| {
                    let end = c == '"' && !escaped;
                    escaped = c == '\\' && !escaped;
                    end
                })
                .map_or(comment.len(), |at| at + 2)
        }
        None => comment.find(' ').unwrap_or(comment.len()),
    };
    comment.get(end..).unwrap_or_default()
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A word as `iptables-save` prints it: in quotes unless it is made of letters, digits, `_` and `-`.
pub(crate) fn quoted(text: &str) -> String {
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-')) {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\' | '\'') {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    quoted.push('"');
    quoted
}

/// A jump from a built-in chain to a managed one. It is inserted first if missing and moved only when necessary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jump {
    /// The built-in chain.
    pub from: String,
    /// The managed chain.
    pub to: String,
    /// Its comment.
    pub comment: String,
    /// A chain whose jump, if present, this one must precede.
    pub before: Option<String>,
}

impl Jump {
    pub(super) fn rule(&self) -> Rule {
        Rule::jump(&self.comment, &self.to)
    }
}

/// Rules that Kube-OVN or an older version put into a built-in chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obsolete {
    /// Rules that nothing else would have written.
    pub rules: BTreeSet<Rule>,
    /// Generic rules, removed only from a chain that also has one of `rules`. `*` matches any word.
    pub companions: Vec<Rule>,
    /// The comment prefix of counting rules.
    pub counter: Option<String>,
}

impl Obsolete {
    /// The obsolete rules in `chain`.
    pub(super) fn among<'a>(&'a self, chain: &'a [Rule]) -> impl Iterator<Item = &'a Rule> {
        let was_here = chain.iter().any(|rule| self.rules.contains(rule));
        chain.iter().filter(move |rule| {
            self.rules.contains(rule)
                || was_here && self.companions.iter().any(|pattern| rule.fits(pattern))
                || self.counter.as_deref().is_some_and(|comment| rule.only_counts(comment))
        })
    }
}

/// The desired state of one table of one family.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredTable {
    /// The managed chains and their rules.
    pub chains: BTreeMap<String, Vec<Rule>>,
    /// Jumps to them from built-in chains.
    pub jumps: Vec<Jump>,
    /// Obsolete rules by built-in chain.
    pub obsolete: BTreeMap<String, Obsolete>,
    /// Chains to delete, along with jumps to them, unless they are in `chains`. A trailing `*` matches any suffix.
    pub retired: BTreeSet<String>,
}

impl DesiredTable {
    /// Whether the chain is to be deleted.
    pub fn is_retired(&self, chain: &str) -> bool {
        !self.chains.contains_key(chain)
            && self.retired.iter().any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => chain.starts_with(prefix),
                None => chain == pattern,
            })
    }
}

/// A saved table: built-in and managed chains with their rules, the others by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTable {
    /// Chains with rules.
    pub chains: BTreeMap<String, Vec<Rule>>,
    /// Names of chains that are neither built in nor managed.
    pub(crate) foreign: BTreeSet<String>,
}

impl SavedTable {
    /// The rules of a chain, none if it does not exist.
    pub fn rules(&self, chain: &str) -> &[Rule] {
        self.chains.get(chain).map(Vec::as_slice).unwrap_or_default()
    }
}

/// The tables of one family.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// Tables that exist.
    pub tables: BTreeMap<Table, SavedTable>,
}

const BUILT_IN: [&str; 5] = ["PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"];

/// The name prefix of managed chains.
const PREFIX: &str = "OVN-";

/// Parses `iptables-save` output. Rules in foreign chains are dropped, as there may be tens of thousands.
pub fn parse_rules(text: &str) -> Saved {
    let mut saved = Saved::default();
    let mut table: Option<&mut SavedTable> = None;
    for line in text.lines() {
        if let Some(name) = line.strip_prefix('*') {
            table = Table::parse(name.trim()).map(|name| saved.tables.entry(name).or_default());
            continue;
        }
        let Some(table) = table.as_deref_mut() else { continue };
        if let Some(chain) = line.strip_prefix(':') {
            let name = chain.split(' ').next().unwrap_or_default().to_owned();
            if is_kept(&name) {
                table.chains.entry(name).or_default();
            } else {
                table.foreign.insert(name);
            }
        } else if let Some((chain, rule)) = line.strip_prefix("-A ").and_then(|rule| rule.split_once(' '))
            && is_kept(chain)
        {
            table.chains.entry(chain.to_owned()).or_default().push(Rule::new(rule.trim_end()));
        }
    }
    saved
}

/// Whether a chain is managed or built in.
pub(crate) fn is_kept(chain: &str) -> bool {
    chain.starts_with(PREFIX) || BUILT_IN.contains(&chain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_save() {
        let text = "# Generated\n# Table `x' is incompatible, use 'nft' tool.\n*raw\n:OVN-X - [0:0]\nCOMMIT\n*nat\n\
            :PREROUTING ACCEPT [3:4]\n:KUBE-SVC - [0:0]\n:OVN-PREROUTING - [0:0]\n\
            -A PREROUTING -m comment --comment \"kubernetes service portals\" -j KUBE-SERVICES\n\
            -A KUBE-SVC -j RETURN\n-A OVN-PREROUTING -i ovn0 -j RETURN\nCOMMIT\n";
        let saved = parse_rules(text);
        assert_eq!(saved.tables.len(), 1);
        let nat = &saved.tables[&Table::Nat];
        assert_eq!(nat.foreign, BTreeSet::from(["KUBE-SVC".to_owned()]));
        assert_eq!(nat.rules("OVN-PREROUTING"), [Rule::new("-i ovn0 -j RETURN")]);
        assert_eq!(nat.rules("PREROUTING")[0].target(), Some("KUBE-SERVICES"));
        assert!(nat.rules("POSTROUTING").is_empty());
    }

    #[test]
    fn only_plain_jumps_are_managed() {
        let ours = |text: &str| Rule::new(text).is_plain_jump_to("OVN-INPUT");
        assert!(ours("-j OVN-INPUT"));
        assert!(ours("-m comment --comment \"kube-ovn \\\"input\\\" rules\" -j OVN-INPUT"));
        assert!(ours("-m comment --comment word -j OVN-INPUT"));
        assert!(!ours("-i eth0 -j OVN-INPUT"));
        assert!(!ours("-m comment --comment word -i eth0 -j OVN-INPUT"));
        assert!(!ours("-j OVN-INPUT2"));
        assert!(!ours("-j REJECT --reject-with tcp-reset"));
    }

    #[test]
    fn counting_rules_are_recognised_by_their_comments() {
        let counts = |text: &str| Rule::new(text).only_counts("ovn-subnet-gateway,");
        assert!(counts("-s 10.16.0.0/16 -m comment --comment \"ovn-subnet-gateway,ovn-default\""));
        assert!(counts("-d fd00::/112 -m comment --comment \"ovn-subnet-gateway,a.b\""));
        assert!(!counts("-s 10.16.0.0/16 -m comment --comment \"ovn-subnet-gateway,a\" -j DROP"));
        assert!(!counts("-s 10.16.0.0/16 -i eth0 -m comment --comment \"ovn-subnet-gateway,a\""));
        assert!(!counts("-s 10.16.0.0/16 -m comment --comment \"my ovn-subnet-gateway,a\""));
        assert!(!counts("-m comment --comment \"ovn-subnet-gateway,a\""));
    }

    #[test]
    fn words_are_quoted_as_the_tool_does() {
        assert_eq!(quoted("natPolicySubnet-x"), "natPolicySubnet-x");
        assert_eq!(quoted("natPolicySubnet-a.b"), "\"natPolicySubnet-a.b\"");
        assert_eq!(quoted("it's"), "\"it\\'s\"");
    }
}
