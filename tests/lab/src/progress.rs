//! Progress output, and waiting with a timeout. Progress goes to standard error, with the elapsed time.

use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

static BEGIN: OnceLock<Instant> = OnceLock::new();

/// Starts the clock that progress lines count from; later calls change nothing.
pub fn begin() -> Instant {
    *BEGIN.get_or_init(Instant::now)
}

/// Prints one progress line.
pub fn say(text: impl AsRef<str>) {
    let since = begin().elapsed().as_secs_f64();
    // A closed terminal must not end the work.
    let _ = writeln!(std::io::stderr().lock(), "[{since:6.1}s] {}", text.as_ref());
}

/// Runs `work`, printing its start and duration.
pub fn step<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    say(format!("{name} ..."));
    quiet_step(name, work)
}

/// Like [`step`], but prints only the end.
pub fn quiet_step<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    let result = work().with_context(|| format!("step failed: {name}"));
    let outcome = if result.is_ok() { "done" } else { "FAILED" };
    say(format!("{name}: {outcome} ({:.1} s)", begun.elapsed().as_secs_f64()));
    result
}

/// Prints a line every `interval` until dropped, for long and silent steps such as Go builds.
pub struct Heartbeat {
    stop: Arc<AtomicBool>,
}

impl Heartbeat {
    /// `describe` makes the line; it is called on a thread of its own.
    pub fn start(interval: Duration, describe: impl Fn(Duration) -> String + Send + 'static) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let seen = stop.clone();
        thread::spawn(move || {
            let begun = Instant::now();
            let mut next = interval;
            while !seen.load(Ordering::Relaxed) {
                thread::sleep(Duration::from_millis(100));
                if begun.elapsed() >= next && !seen.load(Ordering::Relaxed) {
                    say(describe(begun.elapsed()));
                    next += interval;
                }
            }
        });
        Self { stop }
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The result of polling a condition once.
pub enum Look<T> {
    /// The condition holds.
    Ready(T),
    /// It does not hold yet; the text describes the current state.
    NotYet(String),
}

static SLOWNESS: AtomicU32 = AtomicU32::new(1);

/// Multiplies this process's time limits and polling intervals.
pub(crate) fn slow_down(factor: u32) {
    SLOWNESS.store(factor, Ordering::Relaxed);
}

/// A time limit or an interval, extended if the lab's nodes are slow.
pub fn scaled(time: Duration) -> Duration {
    time * SLOWNESS.load(Ordering::Relaxed)
}

/// The polling interval.
const POLL: Duration = Duration::from_millis(150);
/// How often to print what is still being waited for.
const REMIND: Duration = Duration::from_secs(5);

/// Polls a condition until it holds or `limit` has passed.
///
/// An error counts as "not yet", since starting servers refuse connections. The timeout error includes the
/// last one.
pub fn wait_for<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Result<Look<T>>) -> Result<T> {
    let begun = Instant::now();
    let (mut reminded, limit) = (begun, scaled(limit));
    loop {
        let state = match look() {
            Ok(Look::Ready(value)) => return Ok(value),
            Ok(Look::NotYet(state)) => state,
            Err(error) => format!("{error:#}"),
        };
        if begun.elapsed() >= limit {
            bail!("waited {:.0} s for {what}; last seen: {state}", limit.as_secs_f64());
        }
        if reminded.elapsed() >= scaled(REMIND) {
            reminded = Instant::now();
            let short: String = state.replace('\n', " ").chars().take(200).collect();
            say(format!("  waiting for {what}: {short}"));
        }
        thread::sleep(scaled(POLL));
    }
}

/// Runs independent pieces of work at once, one thread each, and returns their
/// results in order; the first error wins.
pub fn at_once<T: Send>(work: Vec<Box<dyn FnOnce() -> Result<T> + Send + '_>>) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let handles: Vec<_> = work.into_iter().map(|piece| scope.spawn(piece)).collect();
        // Join all threads before returning an error, so that none is still building a lab that the caller
        // takes down.
        let results: Vec<Result<T>> = handles
            .into_iter()
            .map(|handle| handle.join().unwrap_or_else(|_| bail!("a worker thread panicked")))
            .collect();
        results.into_iter().collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_returns_the_value_or_the_last_state() {
        let mut looks = 0;
        let value = wait_for("three looks", Duration::from_secs(20), || {
            looks += 1;
            Ok(if looks == 3 { Look::Ready(looks) } else { Look::NotYet("soon".into()) })
        });
        assert_eq!(value.unwrap(), 3);
        let error = wait_for::<()>("never", Duration::ZERO, || bail!("refused")).unwrap_err();
        assert_eq!(error.to_string(), "waited 0 s for never; last seen: refused");
    }

    #[test]
    fn work_at_once_keeps_order_and_reports_errors() {
        let ok = at_once(vec![Box::new(|| Ok(1)), Box::new(|| Ok(2))]).unwrap();
        assert_eq!(ok, [1, 2]);
        assert!(at_once::<()>(vec![Box::new(|| Ok(())), Box::new(|| bail!("no"))]).is_err());
    }
}
