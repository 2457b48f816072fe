//! The pages of the programs' commands and flags.

use std::path::Path;

use anyhow::Result;

use crate::help::{Entry, Help};
use crate::{code, escape, table};

/// The flags of the controller, the daemon and the BGP speaker.
pub(crate) fn flags(built: &Path) -> Result<String> {
    let mut page = String::from(
        "These programs accept all flags of their Kube-OVN counterparts, except the speaker's `--nat-gw-mode`.\n\
         Setting a flag that has no effect in Weir logs a warning.\n\
         Pass flags in the chart values `controller.extraArgs`, `agent.extraArgs` and `speaker.args`; see [installing](../start/install.md).\n",
    );
    for program in ["kube-ovn-controller", "kube-ovn-daemon", "kube-ovn-speaker"] {
        let help = Help::of(&built.join(program), &["--help"])?;
        page += &format!("\n## {program}\n");
        for (heading, entries) in &help.sections {
            if heading != "Options" {
                page += &format!("\n### {heading}\n");
            }
            page += &table(["flag", "default", "meaning"], entries.iter().map(|it| row(it.flag(), it)));
        }
        page += &paragraphs(&help.footer);
    }
    Ok(page)
}

/// Every command of `weir`.
pub(crate) fn commands(built: &Path) -> Result<String> {
    let mut page = String::from(
        "[Diagnostics](../operations/diagnostics.md) shows the commands at work. Linked as `kubectl-ko` on the `PATH`, `weir` is also\n\
         the kubectl plugin that Kube-OVN's users know.\n",
    );
    command(&built.join("weir"), &[], &mut page)?;
    Ok(page)
}

fn command(weir: &Path, path: &[&str], page: &mut String) -> Result<()> {
    // Commands such as `weir nbctl` would pass `--help` on to another program.
    let help = Help::of(weir, &[&["help"], path].concat())?;
    let name = [&["weir"], path].concat().join(" ");
    let level = if path.len() > 1 { "###" } else { "##" };
    *page += &format!("\n{level} {name}\n{}\n```text\n{}\n```\n", paragraphs(&help.about), help.usage);
    let (commands, options): (Vec<_>, _) =
        help.sections.iter().partition(|(heading, _)| heading == "Commands");
    // The namespace is an option of every command.
    let options = options.iter().flat_map(|(_, entries)| entries);
    let options = options.filter(|entry| path.is_empty() || entry.flag() != "--namespace");
    *page += &table(["argument", "default", "meaning"], options.map(|it| row(&it.term, it)));
    let commands = || commands.iter().flat_map(|(_, entries)| entries);
    let link = |entry: &Entry| {
        let anchor = format!("{name} {}", entry.term).replace(' ', "-");
        [format!("[`{}`](#{anchor})", entry.term), entry.default_and_meaning().1]
    };
    *page += &table(["command", "what it does"], commands().map(link));
    if !help.footer.is_empty() {
        *page += &format!("\n```text\n{}\n```\n", help.footer);
    }
    commands().try_for_each(|entry| command(weir, &[path, &[&entry.term]].concat(), page))
}

fn row(term: &str, entry: &Entry) -> [String; 3] {
    let (default, meaning) = entry.default_and_meaning();
    [code(term), code(default), meaning]
}

fn paragraphs(text: &str) -> String {
    text.split("\n\n").filter(|text| !text.is_empty()).map(|text| format!("\n{}\n", escape(text))).collect()
}
