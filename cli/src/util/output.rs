//! Standard output, its formats and colour.

use std::borrow::Borrow;
use std::fmt::Display;
use std::io::{IsTerminal, Write};

use serde::Serialize;

/// Selects text or JSON.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Format {
    /// Print JSON; the same as -o json
    #[arg(long)]
    json: bool,
    /// Output format
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = ["text", "json"], conflicts_with = "json")]
    output: Option<String>,
}

impl Format {
    pub(crate) fn is_json(&self) -> bool {
        self.json || self.output.as_deref() == Some("json")
    }

    /// Prints `value` as JSON, or else `text`.
    pub(crate) fn print(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> anyhow::Result<()> {
        let text = if self.is_json() { serde_json::to_string_pretty(value)? + "\n" } else { text() };
        Ok(print(&text)?)
    }
}

/// Writes to standard output. Unlike `print!`, returns an error if the pipe is closed.
pub(crate) fn print(text: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Prints a line of progress. A closed pipe must not stop the work halfway.
pub(crate) fn say(line: impl Display) {
    let _ = print(&format!("{line}\n"));
}

/// Green if good, red if not, and yellow if unknown. Only on a terminal, and not with `NO_COLOR`.
pub(crate) fn paint(text: &str, good: Option<bool>) -> String {
    if !std::io::stdout().is_terminal() || std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
    {
        return text.to_owned();
    }
    let colour = good.map_or(33, |good| if good { 32 } else { 31 });
    format!("\x1b[{colour}m{text}\x1b[0m")
}

/// Joins up to `shown` names and counts the rest.
pub(crate) fn first_few(names: &[impl Borrow<str>], shown: usize) -> String {
    match names.split_at_checked(shown) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
