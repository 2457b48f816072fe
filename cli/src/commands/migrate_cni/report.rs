//! What the user should know before the switch.

use std::fmt::Write;

use anyhow::{Result, ensure};
use serde::Serialize;
use serde_json::Value;

use crate::util::output::first_few;

/// How many objects of a list the text shows. The JSON has all.
const SHOWN: usize = 10;

/// Something that would behave differently, and that `--allow` accepts by its name.
#[derive(Debug, Serialize)]
pub(super) struct Difference {
    pub(super) name: &'static str,
    consequence: String,
    pub(super) objects: Vec<String>,
    allowed: bool,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) plugin: String,
    pub(super) nodes: usize,
    pub(super) pods: usize,
    /// These must be resolved first.
    pub(super) problems: Vec<String>,
    pub(super) differences: Vec<Difference>,
    pub(super) warnings: Vec<String>,
    pub(super) values: Value,
}

impl Report {
    /// Adds a difference if it concerns any object.
    pub(super) fn differ(
        &mut self,
        name: &'static str,
        consequence: &str,
        objects: impl IntoIterator<Item = String>,
    ) {
        let objects: Vec<_> = objects.into_iter().collect();
        if !objects.is_empty() {
            self.differences.push(Difference {
                name,
                consequence: consequence.into(),
                objects,
                allowed: false,
            });
        }
    }

    pub(super) fn allow(&mut self, names: &[String]) {
        for name in names {
            match self.differences.iter_mut().find(|difference| difference.name == name) {
                Some(difference) => difference.allowed = true,
                None => self.warnings.push(format!("--allow {name} matches nothing that was found")),
            }
        }
    }

    pub(super) fn verdict(&self) -> Result<()> {
        ensure!(self.problems.is_empty(), "nothing was changed; resolve the problems in the report");

        let refused: Vec<_> = self.differences.iter().filter(|it| !it.allowed).map(|it| it.name).collect();
        ensure!(
            refused.is_empty(),
            "nothing was changed; resolve the differences in the report, or accept them with --allow {}",
            refused.join(",")
        );
        Ok(())
    }

    pub(super) fn text(&self) -> Result<String> {
        let mut text = format!(
            "The cluster runs {} on {} node(s). The switch recreates {} pod(s) with new addresses.\n",
            self.plugin, self.nodes, self.pods
        );

        let describe = |it: &Difference| {
            let state = if it.allowed { " (allowed)" } else { "" };
            format!("{}{state}: {}\n    {}", it.name, it.consequence, first_few(&it.objects, SHOWN))
        };
        let differences: Vec<_> = self.differences.iter().map(describe).collect();
        let values: Vec<_> = crate::yaml::to_string(&self.values)?.lines().map(String::from).collect();

        for (title, lines) in [
            ("Chart values", &values),
            ("Warnings", &self.warnings),
            ("Differences", &differences),
            ("Problems", &self.problems),
        ] {
            if !lines.is_empty() {
                writeln!(text, "\n{title}:\n  {}", lines.join("\n  "))?;
            }
        }
        Ok(text)
    }
}
