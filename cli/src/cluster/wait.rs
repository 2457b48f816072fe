//! Polls the cluster until something has happened.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};

use crate::util::output::say;

/// The time limit of one poll over a connection. Restarting Open vSwitch can break the connection silently.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);
const SECOND: Duration = Duration::from_secs(1);

/// The result of one poll.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress<T> {
    Done(T),
    /// `finished` counts the completed parts; a new maximum restarts the timeout.
    Pending {
        finished: usize,
        reason: String,
    },
}

impl<T> Progress<T> {
    pub(crate) fn pending(reason: String) -> Self {
        Self::Pending { finished: 0, reason }
    }

    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Progress<U> {
        match self {
            Self::Done(value) => Progress::Done(change(value)),
            Self::Pending { finished, reason } => Progress::Pending { finished, reason },
        }
    }
}

/// The deadline and the pace of a wait, which starts when it is created.
pub(crate) struct Wait {
    timeout: Duration,
    /// The shortest and the longest pause between polls.
    pauses: (Duration, Duration),
    since: Instant,
    finished: usize,
}

impl Wait {
    /// Polls once a second.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, pauses: (SECOND, SECOND), since: Instant::now(), finished: 0 }
    }

    pub(crate) fn every(self, pause: Duration) -> Self {
        Self { pauses: (pause, pause), ..self }
    }

    /// Blocks until a result is final or the time is up, and returns the last result.
    pub(crate) fn poll<T>(mut self, mut check: impl FnMut() -> T, is_final: impl Fn(&T) -> bool) -> T {
        loop {
            let begun = Instant::now();
            let result = check();
            match self.pause(begun.elapsed(), 0) {
                Some(pause) if !is_final(&result) => std::thread::sleep(pause),
                _ => return result,
            }
        }
    }

    /// Whether a condition becomes true in time. An error ends the wait.
    pub(crate) fn succeeds(self, check: impl FnMut() -> Result<bool>) -> Result<bool> {
        self.poll(check, |result| !matches!(result, Ok(false)))
    }

    /// The pause after a poll that took this long, or `None` if the time is up.
    fn pause(&mut self, took: Duration, finished: usize) -> Option<Duration> {
        if finished > self.finished {
            (self.since, self.finished) = (Instant::now(), finished);
        }
        // Large lists take long, and are then fetched less often.
        (self.since.elapsed() < self.timeout).then(|| (took * 3).clamp(self.pauses.0, self.pauses.1))
    }
}

/// Waits over a connection, and prints each new reason. Fails after `seconds` without progress, or if a request is
/// rejected.
pub(crate) async fn until<T>(
    subject: &str,
    seconds: u32,
    mut check: impl AsyncFnMut() -> Result<Progress<T>>,
) -> Result<T> {
    let mut wait = Wait { pauses: (SECOND, 10 * SECOND), ..Wait::new(seconds * SECOND) };
    let mut printed = String::new();
    loop {
        let begun = Instant::now();
        let result = tokio::time::timeout(POLL_TIMEOUT, check()).await;
        let (finished, reason) =
            match result.unwrap_or_else(|_| Err(anyhow!("the API server does not answer"))) {
                Ok(Progress::Done(value)) => return Ok(value),
                Ok(Progress::Pending { finished, reason }) => (finished, reason),
                Err(error) if is_rejection(&error) => return Err(error),
                Err(error) => (0, format!("{error:#}")),
            };
        let Some(pause) = wait.pause(begun.elapsed(), finished) else {
            bail!("timed out after {seconds} s: {reason}");
        };
        if reason != printed {
            say(format!("{subject}: {reason}"));
            printed = reason;
        }
        tokio::time::sleep(pause).await;
    }
}

fn is_rejection(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if matches!(status.code, 400..=404 | 422))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_returns_its_last_result() {
        let count = |timeout| {
            let mut polls = 1..;
            Wait::new(timeout).every(Duration::ZERO).poll(|| polls.next(), |poll| *poll == Some(3))
        };
        assert_eq!((count(Duration::MAX), count(Duration::ZERO)), (Some(3), Some(1)));
        Wait::new(Duration::MAX).succeeds(|| Err(anyhow!("forbidden"))).unwrap_err();
    }

    #[test]
    fn only_new_progress_restarts_the_timeout() {
        let mut wait = Wait { pauses: (SECOND, 10 * SECOND), ..Wait::new(5 * SECOND) };
        wait.since -= 5 * SECOND;
        assert_eq!(wait.pause(SECOND, 1), Some(3 * SECOND));
        wait.since -= 5 * SECOND;
        assert_eq!(wait.pause(SECOND, 1), None);
    }
}
