//! Checks the incremental processing of ovn-northd: a new northd must change nothing in copies of the databases.

mod contents;
mod copies;
mod route_tables;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::settings::{Database, Paths};
use contents::Contents;
use copies::Copies;

/// A copy can have a change that northd has not compiled yet, so a difference must appear in this many of them.
const ATTEMPTS: usize = 3;
const PAUSE: Duration = Duration::from_secs(1);
const MAX_REPORTED: usize = 20;
/// The container's memory limit must be this many times its use. The copies and their northd come on top of the live ones.
const MEMORY_FACTOR: u64 = 4;

/// Prints the result as JSON. Differences are no error.
pub(crate) async fn run(paths: &Paths) -> Result<()> {
    ensure!(
        paths.runtime(Database::Sb, "sock").exists(),
        "this pod runs no database, and an external one cannot be verified"
    );
    let cgroup = |name: &str| std::fs::read_to_string(format!("/sys/fs/cgroup/{name}")).unwrap_or_default();
    check_memory(&cgroup("memory.max"), &cgroup("memory.stat"))?;

    let begun = Instant::now();
    let Comparison { rows, mut differences } = compare(paths).await?;
    for _ in 1..ATTEMPTS {
        if differences.is_empty() {
            break;
        }
        tokio::time::sleep(PAUSE).await;
        differences = &differences & &compare(paths).await?.differences;
    }

    let report = json!({
        "rows": rows,
        "seconds": begun.elapsed().as_secs_f64(),
        "differences": differences.len(),
        "first": Vec::from_iter(differences.iter().take(MAX_REPORTED)),
    });
    println!("{report}");
    Ok(())
}

struct Comparison {
    rows: usize,
    differences: BTreeSet<String>,
}

async fn compare(paths: &Paths) -> Result<Comparison> {
    let copies = Copies::take(paths).await?;
    let tables = contents::tables(paths).await?;
    let live = Contents::read(&copies.file(Database::Sb), &tables).await?;

    copies.recompute().await?;
    let recomputed = Contents::read(&copies.file(Database::Sb), &tables).await?;
    Ok(Comparison { rows: live.len(), differences: live.differences(&recomputed) })
}

/// At the limit, the kernel would kill the live databases too.
fn check_memory(limit: &str, statistics: &str) -> Result<()> {
    let used = statistics.lines().find_map(|line| line.strip_prefix("anon ")?.parse::<u64>().ok());
    let (Ok(limit), Some(used)) = (limit.trim().parse::<u64>(), used) else { return Ok(()) };

    let needed = used * MEMORY_FACTOR;
    ensure!(
        needed <= limit,
        "the comparison needs a memory limit of {} MiB, but central.resources allows {} MiB",
        needed >> 20,
        limit >> 20
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tight_memory_limit_refuses_the_comparison() {
        let statistics = "anon 104857600\nfile 1\n";
        assert!(check_memory("max\n", statistics).is_ok());
        assert!(check_memory("419430400\n", statistics).is_ok());
        assert!(check_memory("209715200\n", statistics).unwrap_err().to_string().contains("400 MiB"));
    }
}
