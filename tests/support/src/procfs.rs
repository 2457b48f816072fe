//! Statistics of processes and of the machine, from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Error, Result};

/// The unit of CPU time in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Counters of a process. Its children count once it has waited for them.
#[derive(Clone, Copy, Debug)]
pub struct Stat {
    /// User and system time.
    pub cpu_seconds: f64,
    /// User and system time of its children.
    pub children_cpu_seconds: f64,
    /// Minor page faults of its children. Every program that it runs adds some.
    pub children_faults: u64,
}

/// Reads `/proc/PID/stat`.
pub fn stat(pid: u32) -> Result<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Fields are numbered as in proc(5). The second is the name, which may contain spaces.
    let rest = text.rsplit(") ").next().unwrap_or_default();
    let field = |position: usize| number(rest, position - 3);
    Ok(Stat {
        cpu_seconds: (field(14)? + field(15)?) as f64 / TICKS_PER_SECOND,
        children_cpu_seconds: (field(16)? + field(17)?) as f64 / TICKS_PER_SECOND,
        children_faults: field(11)?,
    })
}

/// The CPU time of a process's live threads, with nanosecond resolution.
pub fn thread_cpu_seconds(pid: u32) -> Result<f64> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
    let texts = tasks.filter_map(|task| fs::read_to_string(task.path().join("schedstat")).ok());
    Ok(texts.map(|text| number(&text, 0)).sum::<Result<u64>>()? as f64 / 1e9)
}

/// A number in `/proc/PID/status`, such as `VmRSS` or `Threads`. Sizes are in KiB.
pub fn status(pid: u32, key: &str) -> Result<u64> {
    number(&field(&format!("{pid}/status"), key)?, 0)
}

/// The number of open file descriptors.
pub fn descriptors(pid: u32) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Resident KiB by the permissions and name of the mapping.
pub fn resident_by_mapping(pid: u32) -> Result<BTreeMap<String, u64>> {
    let (mut name, mut resident) = (String::new(), BTreeMap::new());
    for line in fs::read_to_string(format!("/proc/{pid}/smaps"))?.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["Rss:", ..] => *resident.entry(name.clone()).or_default() += number(line, 1)?,
            [range, access, ..] if range.contains('-') => {
                name = format!("{access} {}", words.get(5).unwrap_or(&"(anonymous)"));
            }
            _ => {}
        }
    }
    Ok(resident)
}

/// The first value of a key in a file of `key: value` lines, such as `cpuinfo`.
pub fn field(file: &str, key: &str) -> Result<String> {
    let text = fs::read_to_string(format!("/proc/{file}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.trim_start().strip_prefix(':'));
    Ok(value.ok_or_else(|| Error::other(format!("/proc/{file} has no {key}")))?.trim().to_owned())
}

fn number(text: &str, index: usize) -> Result<u64> {
    let number = text.split_whitespace().nth(index).and_then(|word| word.parse().ok());
    number.ok_or_else(|| Error::other(format!("word {index} of {text:?} is not a number")))
}
