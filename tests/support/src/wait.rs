//! Polling, for conditions that have no event to wait for.

use std::time::{Duration, Instant};

/// How long a test waits for something that must happen. Only failures take this long.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The default wait.
pub const WAIT: Wait = Wait { timeout: TIMEOUT, interval: Duration::from_millis(20) };

/// A wait of that many seconds.
pub const fn within(seconds: u64) -> Wait {
    WAIT.within(Duration::from_secs(seconds))
}

/// How long and how often to poll.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Wait {
    timeout: Duration,
    interval: Duration,
}

impl Wait {
    /// Sets the timeout. Shorten it only if the bound is part of what the test proves.
    pub const fn within(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets the pause between attempts.
    pub const fn every(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Returns the first success, or the last error after the timeout.
    pub async fn until_ok<T, E>(self, mut attempt: impl AsyncFnMut() -> Result<T, E>) -> Result<T, E> {
        let begin = Instant::now();
        loop {
            match attempt().await {
                Err(_) if begin.elapsed() < self.timeout => tokio::time::sleep(self.interval).await,
                result => return result,
            }
        }
    }

    /// Like [`Self::until_ok`], without a runtime.
    pub fn until_ok_blocking<T, E>(self, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let begin = Instant::now();
        loop {
            match attempt() {
                Err(_) if begin.elapsed() < self.timeout => std::thread::sleep(self.interval),
                result => return result,
            }
        }
    }

    /// Whether the condition becomes true before the timeout.
    #[must_use]
    pub async fn until(self, mut condition: impl AsyncFnMut() -> bool) -> bool {
        self.until_ok(async || condition().await.then_some(()).ok_or(())).await.is_ok()
    }

    /// Waits until a condition holds, and panics after the timeout.
    pub async fn expect(self, what: &str, condition: impl AsyncFnMut() -> bool) {
        assert!(self.until(condition).await, "not within {:?}: {what}", self.timeout);
    }

    /// Like [`Self::until`], without a runtime.
    #[must_use]
    pub fn until_blocking(self, mut condition: impl FnMut() -> bool) -> bool {
        self.until_ok_blocking(|| condition().then_some(()).ok_or(())).is_ok()
    }
}

/// Waits until a condition holds, and panics after [`TIMEOUT`].
pub async fn eventually(what: &str, condition: impl AsyncFnMut() -> bool) {
    WAIT.expect(what, condition).await;
}
