//! The commands and flags of the programs.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};

use crate::Entries;

const PROGRAMS: [&str; 10] = [
    "cni-bench",
    "controller-bench",
    "kube-ovn-controller",
    "kube-ovn-daemon",
    "kube-ovn-speaker",
    "lab",
    "weir",
    "weir-central",
    "weir-gateway",
    "weir-monitor",
];

/// Everything in the help of the programs in `directory`, such as `weir upgrade --dry-run`.
pub fn list(directory: &Path) -> Result<Entries> {
    let mut entries = Entries::new();
    for program in PROGRAMS {
        walk(directory, &[program], &mut entries)?;
    }
    Ok(entries)
}

/// Whether a program knows a flag or command that its help omits.
pub fn accepts(directory: &Path, entry: &str) -> Result<bool> {
    // The flag gets a value, so that it cannot consume `--help`.
    let line = format!("{entry}{} --help", if entry.contains(" -") { "=1" } else { "" });
    let words: Vec<_> = line.split(' ').collect();
    let output = run(&directory.join(words[0]), &words[1..])?;
    let error = String::from_utf8_lossy(&output.stderr);
    Ok(output.status.success() || error.contains("invalid value") || error.contains("unexpected value"))
}

fn walk(directory: &Path, command: &[&str], entries: &mut Entries) -> Result<()> {
    let name = command.join(" ");
    // Commands such as `weir nbctl` would pass `--help` on to another program.
    let arguments = [&[if command.len() == 1 { "--help" } else { "help" }], &command[1..]].concat();
    let output = run(&directory.join(command[0]), &arguments)?;
    ensure!(output.status.success(), "{name} has no help: {}", String::from_utf8_lossy(&output.stderr));
    let mut heading = "";
    for line in str::from_utf8(&output.stdout)?.lines() {
        let mut words = line.split_whitespace();
        match line.len() - line.trim_start().len() {
            0 => heading = line,
            2 if heading == "Commands:" => {
                if let Some(word) = words.next().filter(|word| *word != "help") {
                    walk(directory, &[command, &[word]].concat(), entries)?;
                }
            }
            // Flags with and without a short form. Descriptions are indented further.
            2 | 6 => {
                let flags = words.take_while(|word| word.starts_with('-'));
                let flags = flags.filter_map(|word| word.split([',', '[', '=', '.']).next());
                let flags = flags.filter(|flag| !["-h", "--help"].contains(flag));
                entries.extend(flags.map(|flag| format!("{name} {flag}")));
            }
            _ => {}
        }
    }
    entries.insert(name);
    Ok(())
}

fn run(program: &Path, arguments: &[&str]) -> Result<Output> {
    let output = Command::new(program).args(arguments).env_clear().output();
    output.with_context(|| format!("cannot run {}; run `cargo build --workspace`", program.display()))
}
