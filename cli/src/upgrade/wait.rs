//! Connects to the API server and polls it, with progress output.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use kube::Client;

/// The time limit of one poll. Restarting Open vSwitch can break the connection silently.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `work` with a client for the kubeconfig's current context or, in a pod, for its service account.
pub(crate) fn with_client<T>(work: impl AsyncFnOnce(Client) -> Result<T>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        work(Client::try_default().await.context("failed to load the kubeconfig; set KUBECONFIG")?).await
    })
}

/// Prints a line of progress. A closed pipe must not stop the work halfway.
pub(crate) fn say(line: impl Display) {
    let _ = crate::print(&format!("{line}\n"));
}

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

/// Polls until done and prints each new reason. Fails after `seconds` without progress, or if a request is rejected.
pub(crate) async fn until<T>(
    subject: &str,
    seconds: u32,
    mut look: impl AsyncFnMut() -> Result<Progress<T>>,
) -> Result<T> {
    let (mut since, mut best, mut said) = (Instant::now(), 0, String::new());
    loop {
        let begun = Instant::now();
        let seen = tokio::time::timeout(POLL_TIMEOUT, look()).await;
        let (finished, reason) = match seen.unwrap_or_else(|_| Err(anyhow!("the API server does not answer")))
        {
            Ok(Progress::Done(value)) => return Ok(value),
            Ok(Progress::Pending { finished, reason }) => (finished, reason),
            Err(error) if is_rejection(&error) => return Err(error),
            Err(error) => (0, format!("{error:#}")),
        };
        if finished > best {
            (since, best) = (Instant::now(), finished);
        }
        if since.elapsed().as_secs() >= seconds.into() {
            bail!("timed out after {seconds} s: {reason}");
        }
        if reason != said {
            say(format!("{subject}: {reason}"));
            said = reason;
        }
        // Large lists take long, and are then fetched less often.
        tokio::time::sleep((begun.elapsed() * 3).clamp(Duration::from_secs(1), Duration::from_secs(10)))
            .await;
    }
}

fn is_rejection(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if matches!(status.code, 400..=404 | 422))
}
