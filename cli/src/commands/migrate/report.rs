//! What `weir migrate` found, as text or JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use serde_json::Value;

use super::checks::Unsupported;
use super::installation::Summary;
use super::plan::Changes;
use crate::util::object::abridged;

/// The text report shows this many lines of northbound changes; JSON has every row.
const SHOWN_ROWS: usize = 100;

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) installation: Summary,
    pub(super) unsupported: Vec<Unsupported>,
    /// The names in `unsupported` that `--allow` does not list.
    pub(super) refused: Vec<String>,
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The output of `weir plan`, if the preview ran.
    pub(super) northbound: Option<Vec<String>>,
    pub(super) objects: Changes,
    pub(super) values: Value,
}

impl Report {
    /// Why `--apply` would refuse.
    pub(super) fn refusal(&self) -> Option<String> {
        if !self.problems.is_empty() {
            return Some(format!("cannot migrate: {}", self.problems.join("; ")));
        }
        let names = self.refused.join(",");
        (!names.is_empty()).then(|| {
            format!("refusing to migrate, because unsupported features are in use; to accept that, add --allow {names}")
        })
    }

    /// The same few lines for a cluster of any size.
    fn summary(&self) -> [String; 4] {
        let Changes { create, update, recreate, remove } = &self.objects;
        let northbound = self.northbound.as_ref().map_or("not previewed".to_owned(), |rows| {
            let ports = rows.iter().filter(|row| row.starts_with("delete Logical_Switch_Port ")).count();
            let acls = rows.iter().filter(|row| row.split(' ').nth(1) == Some("ACL")).count();
            format!("{} changes, of which {acls} are to ACLs and {ports} delete a port", rows.len())
        });
        [
            if self.refusal().is_some() { "Not ready to migrate" } else { "Ready to migrate" }.to_owned(),
            format!(
                "Problems: {}; unsupported features: {} ({} not allowed); warnings: {}",
                self.problems.len(),
                self.unsupported.len(),
                self.refused.len(),
                self.warnings.len()
            ),
            format!("Northbound database: {northbound}"),
            format!(
                "Objects: {} new, {} replaced, {} removed",
                create.len(),
                update.len() + recreate.len(),
                remove.len()
            ),
        ]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { method, version, release, members, tls } = &self.installation;
        write!(f, "Kube-OVN {}, installed by {method}", version.as_deref().unwrap_or("of unknown version"))?;
        if let Some(release) = release {
            write!(f, " as release {release}")?;
        }
        writeln!(f, "\nDatabases on {}, {} TLS", members.join(", "), if *tls { "with" } else { "without" })?;

        section(f, "Summary", self.summary().into_iter())?;
        let unsupported = self.unsupported.iter().map(|Unsupported { name, consequence, objects }| {
            let allowed = if self.refused.contains(name) { "" } else { " (allowed)" };
            format!("{name}{allowed}: {consequence}\n    {}", abridged(objects))
        });
        section(f, "Unsupported features in use", unsupported)?;
        section(f, "Problems", self.problems.iter().cloned())?;
        section(f, "Warnings", self.warnings.iter().cloned())?;
        match self.northbound.as_deref().map(super::rows::summarize) {
            Some(rows) => {
                let more = rows.len().checked_sub(SHOWN_ROWS).filter(|more| *more > 0);
                let more = more.map(|more| format!("and {more} more; --json lists all"));
                section(f, "Northbound changes", rows.iter().take(SHOWN_ROWS).cloned().chain(more))?;
            }
            None => writeln!(f, "\nNorthbound changes: not previewed")?,
        }
        let Changes { create, update, recreate, remove } = &self.objects;
        let mut lines = Vec::new();
        for (verb, objects) in
            [("create", create), ("update", update), ("recreate", recreate), ("remove", remove)]
        {
            let mut kinds = BTreeMap::<_, Vec<_>>::new();
            for (kind, name) in objects.iter().filter_map(|id| id.split_once('/')) {
                kinds.entry(kind).or_default().push(name.to_owned());
            }
            lines.extend(kinds.iter().map(|(kind, names)| format!("{verb} {kind} {}", abridged(names))));
        }
        section(f, "Objects", lines.into_iter())?;
        let values = crate::yaml::to_string(&self.values).map_err(|_| fmt::Error)?;
        section(f, "Chart values", values.lines().map(str::to_owned))
    }
}

fn section(f: &mut fmt::Formatter<'_>, title: &str, lines: impl Iterator<Item = String>) -> fmt::Result {
    let mut lines = lines.peekable();
    writeln!(f, "\n{title}:{}", if lines.peek().is_none() { " none" } else { "" })?;
    lines.try_for_each(|line| writeln!(f, "  {line}"))
}
