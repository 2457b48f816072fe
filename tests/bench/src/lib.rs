//! Benchmarks any CNI executable from exec to exit, and checks that the pod's first packet is answered.
//!
//! The program `cni-bench` runs this on a real node; `make bench-cni` runs it on a node made of namespaces.

mod call;
mod namespace;
mod times;

pub use call::{Attachment, Outcome, Plugin};
pub use namespace::Sandbox;
pub use times::Times;

use std::sync::{Barrier, OnceLock};
use std::time::{Duration, Instant};

/// The results of a series of calls.
#[derive(Debug)]
pub struct Series {
    /// How long each call took.
    pub times: Times,
    /// From the first exec to the last exit.
    pub wall: Duration,
    /// The plugin's error messages.
    pub failures: Vec<String>,
}

impl Series {
    fn of(outcomes: Vec<Outcome>, wall: Duration) -> Self {
        let failures = outcomes.iter().filter_map(|outcome| outcome.failure.clone()).collect();
        Self { times: Times::new(outcomes.into_iter().map(|outcome| outcome.took).collect()), wall, failures }
    }

    /// One line of a table.
    pub fn row(&self, name: &str) -> String {
        let ms = |time: Duration| format!("{:.1}", time.as_secs_f64() * 1000.0);
        format!(
            "| {name} | {} | {} | {} | {} | {} | {} | {} |",
            self.times.len(),
            ms(self.times.at(50)),
            ms(self.times.at(90)),
            ms(self.times.at(99)),
            ms(self.times.at(100)),
            ms(self.wall),
            self.failures.len()
        )
    }

    /// The header for the lines of [`Series::row`]. Times are in milliseconds.
    pub const HEAD: &str =
        "| run | calls | p50 | p90 | p99 | max | wall | failed |\n|---|---|---|---|---|---|---|---|";
}

/// Makes the calls sequentially. `before` runs before each call and is not timed; `after` runs on success.
pub fn one_by_one(
    plugin: &Plugin,
    verb: &str,
    attachments: &[Attachment],
    mut before: impl FnMut(&Attachment),
    mut after: impl FnMut(&Attachment) -> Result<(), String>,
) -> Series {
    let begin = Instant::now();
    let mut outcomes = Vec::new();
    for attachment in attachments {
        before(attachment);
        let mut outcome = plugin.call(verb, attachment);
        if outcome.failure.is_none() {
            outcome.failure = after(attachment).err();
        }
        outcomes.push(outcome);
    }
    let wall = begin.elapsed();
    Series::of(outcomes, wall)
}

/// Makes all calls concurrently.
pub fn at_once(plugin: &Plugin, verb: &str, attachments: &[Attachment]) -> Series {
    let barrier = Barrier::new(attachments.len());
    // The first caller starts the clock, since another thread may not be scheduled until calls are under way.
    let begin = OnceLock::new();
    let call = |attachment| {
        barrier.wait();
        begin.get_or_init(Instant::now);
        plugin.call(verb, attachment)
    };
    let outcomes = std::thread::scope(|scope| {
        let calls: Vec<_> =
            attachments.iter().map(|attachment| scope.spawn(move || call(attachment))).collect();
        calls
            .into_iter()
            .map(|call| call.join().unwrap_or_else(|_| Outcome::failed("the caller panicked")))
            .collect()
    });
    Series::of(outcomes, begin.get().map(Instant::elapsed).unwrap_or_default())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn no_call_takes_longer_than_all_of_them() {
        let plugin = Plugin::new("/bin/cat".as_ref(), &serde_json::json!({"name": "n"})).unwrap();
        let attachments = vec![Attachment::eth0("c".into(), "/n".into(), ("ns".into(), "p".into())); 30];
        for _ in 0..20 {
            let series = at_once(&plugin, "ADD", &attachments);
            assert!(series.failures.is_empty() && series.times.at(100) <= series.wall, "{series:?}");
        }
    }
}
