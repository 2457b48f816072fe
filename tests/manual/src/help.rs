//! Parses the help that clap prints.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

#[derive(Default)]
pub(crate) struct Help {
    pub(crate) about: String,
    pub(crate) usage: String,
    /// Headings such as `Options`, with their entries.
    pub(crate) sections: Vec<(String, Vec<Entry>)>,
    pub(crate) footer: String,
}

/// A command, argument or flag.
pub(crate) struct Entry {
    /// Such as `-o, --output <FORMAT>`.
    pub(crate) term: String,
    text: String,
}

impl Entry {
    /// The long form of a flag, without its value.
    pub(crate) fn flag(&self) -> &str {
        let words = self.term.split([' ', ',', '[', '=']);
        words.clone().find(|word| word.starts_with("--")).or(words.into_iter().next()).unwrap_or_default()
    }

    /// The default value, and the description without it.
    pub(crate) fn default_and_meaning(&self) -> (&str, String) {
        let split = || {
            let (before, rest) = self.text.split_once("[default: ")?;
            let (value, after) = rest.split_once(']')?;
            Some((value.trim_matches('"'), format!("{}{after}", before.trim_end())))
        };
        let (default, meaning) = split().unwrap_or_else(|| ("", self.text.clone()));
        match meaning.split_once(" Possible values: - ") {
            Some((about, values)) => {
                (default, format!("{about}. Values are {}", values.replace(" - ", "; ")))
            }
            None => (default, meaning),
        }
    }
}

impl Help {
    pub(crate) fn of(program: &Path, arguments: &[&str]) -> Result<Self> {
        let output = Command::new(program).args(arguments).env_clear().output();
        let output = output.with_context(|| format!("cannot run {}; run `make build`", program.display()))?;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Self::parse(str::from_utf8(&output.stdout)?)
    }

    fn parse(text: &str) -> Result<Self> {
        let (about, rest) = text.split_once("Usage: ").context("the help has no usage")?;
        let (usage, rest) = rest.split_once("\n\n").unwrap_or((rest, ""));
        let usage = usage.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        let mut help = Self { about: about.trim().into(), usage, ..Self::default() };
        let mut lines = rest.lines().peekable();
        // The footer may begin with a heading too, but lists no flags.
        let has_entries = |heading: &str| {
            let flags = ["  -", "      -"].map(|start| format!("{heading}\n{start}"));
            ["Commands:", "Arguments:"].contains(&heading) || flags.iter().any(|start| rest.contains(start))
        };
        while let Some(heading) = lines.next_if(|line| line.ends_with(':') && has_entries(line)) {
            let mut entries: Vec<Entry> = Vec::new();
            while let Some(line) = lines.next_if(|line| line.is_empty() || line.starts_with(' ')) {
                let words = line.trim_start();
                // Flags without a short form are indented by six, and descriptions by more.
                match (line.len() - words.len(), entries.last_mut()) {
                    (2 | 6, _) if !words.is_empty() => {
                        let (term, text) = words.split_once("  ").unwrap_or((words, ""));
                        entries.push(Entry { term: term.into(), text: text.trim().into() });
                    }
                    (_, Some(entry)) => entry.text = format!("{} {words}", entry.text).trim().into(),
                    (_, None) => {}
                }
            }
            entries.retain(|entry| !["help", "--help", "--version"].contains(&entry.flag()));
            help.sections.push((heading.trim_end_matches(':').into(), entries));
        }
        help.footer = lines.collect::<Vec<_>>().join("\n");
        Ok(help)
    }
}
