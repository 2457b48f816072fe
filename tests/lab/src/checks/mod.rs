//! Runs checks against a cluster and prints the results as a table.
//!
//! [`probe`] has single probes such as ping and fetch; [`show`] has the checks of `lab show`.

pub mod example;
mod policy;
pub mod probe;
pub mod routed;
pub mod service_links;
mod services;
pub mod show;
mod tenants;
mod underlay;

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::progress::scaled;

/// A check, whose output appears in the table.
pub struct Check<'a> {
    /// What is checked.
    pub name: String,
    /// How long it may take to become true.
    pub within: Duration,
    /// Runs one attempt.
    pub ask: Box<dyn Fn() -> Result<String> + Send + Sync + 'a>,
}

impl<'a> Check<'a> {
    /// A check that should pass at once. It is retried for a few seconds, so that one lost packet is a remark
    /// and not a failure.
    pub fn new(name: impl Into<String>, ask: impl Fn() -> Result<String> + Send + Sync + 'a) -> Self {
        Self { name: name.into(), within: Duration::from_secs(5), ask: Box::new(ask) }
    }

    /// Sets the time limit.
    pub fn within(mut self, limit: Duration) -> Self {
        self.within = limit;
        self
    }
}

/// The result of a check.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The check's name.
    pub name: String,
    /// Whether it passed.
    pub good: bool,
    /// What was seen, or the last error.
    pub seen: String,
    /// How long it took.
    pub took: Duration,
}

/// How many checks run concurrently.
const AT_ONCE: usize = 8;

/// Runs all checks concurrently and returns their outcomes in order.
pub fn ask_all(checks: &[Check<'_>]) -> Vec<Outcome> {
    let next = AtomicUsize::new(0);
    let outcomes: Mutex<Vec<(usize, Outcome)>> = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let (index, Some(check)) = {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    (index, checks.get(index))
                } {
                    let outcome = ask(check);
                    outcomes.lock().unwrap_or_else(|poison| poison.into_inner()).push((index, outcome));
                }
            });
        }
    });
    let mut outcomes = outcomes.into_inner().unwrap_or_else(|poison| poison.into_inner());
    outcomes.sort_by_key(|(index, _)| *index);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

/// Retries a check until it passes or times out.
pub fn ask(check: &Check<'_>) -> Outcome {
    let begun = Instant::now();
    let mut asked = 0;
    loop {
        asked += 1;
        let outcome = |good, seen| Outcome { name: check.name.clone(), good, seen, took: begun.elapsed() };
        match (check.ask)() {
            Ok(seen) if asked == 1 => return outcome(true, seen),
            Ok(seen) => return outcome(true, format!("{seen} (asked {asked} times)")),
            Err(error) if begun.elapsed() >= scaled(check.within) => {
                return outcome(false, format!("{error:#}"));
            }
            Err(_) => std::thread::sleep(scaled(Duration::from_millis(250))),
        }
    }
}

/// Formats the outcomes as a table.
pub fn table(outcomes: &[Outcome]) -> String {
    let width = outcomes.iter().map(|outcome| outcome.name.chars().count()).max().unwrap_or(0);
    let mut text = String::new();
    for outcome in outcomes {
        let mark = if outcome.good { "ok  " } else { "FAIL" };
        let seen = outcome.seen.trim().replace('\n', " | ");
        let seconds = outcome.took.as_secs_f64();
        text.push_str(&format!("{mark}  {:<width$}  {seconds:5.1} s  {seen}\n", outcome.name));
    }
    let good = outcomes.iter().filter(|outcome| outcome.good).count();
    text.push_str(&format!("{good} of {} hold\n", outcomes.len()));
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::bail;

    #[test]
    fn outcomes_keep_their_order_and_report_retries() {
        let count = AtomicUsize::new(0);
        let checks = [
            Check::new("slow", || match count.fetch_add(1, Ordering::Relaxed) {
                0 => bail!("not yet"),
                _ => Ok("now".into()),
            })
            .within(Duration::from_secs(30)),
            Check::new("never", || bail!("no")).within(Duration::ZERO),
        ];
        let outcomes = ask_all(&checks);
        assert_eq!(outcomes[0].seen, "now (asked 2 times)");
        assert!(!outcomes[1].good);
        let table = table(&outcomes);
        assert!(table.contains("FAIL  never") && table.ends_with("1 of 2 hold\n"), "{table}");
    }
}
