//! Batched link deletion.
//!
//! A deletion takes the kernel tens of milliseconds, and hardly longer for many links at once. Links are therefore
//! queued while a request runs, and draining a node takes only two or three requests.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

use crate::host::netlink::Netlink;

type Waiting = Vec<(String, oneshot::Sender<Result<(), String>>)>;

#[derive(Debug, Default)]
struct Queue {
    waiting: Waiting,
    running: bool,
}

/// Deletes links.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reaper(Arc<Mutex<Queue>>);

impl Reaper {
    /// Deletes a link and returns when it is gone; a missing one is a success.
    ///
    /// # Errors
    /// The kernel's refusal, in words.
    pub(crate) async fn delete(&self, netlink: &Netlink, name: &str) -> Result<(), String> {
        let (sender, receiver) = oneshot::channel();
        let lead = {
            let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            queue.waiting.push((name.to_owned(), sender));
            !std::mem::replace(&mut queue.running, true)
        };
        if lead {
            tokio::spawn(crate::base::failpoint::inherited(self.clone().keep_working(netlink.clone())));
        }
        receiver.await.unwrap_or_else(|_| Err("the deletion was aborted".into()))
    }

    fn take(&self) -> Option<Waiting> {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let batch = std::mem::take(&mut queue.waiting);
        queue.running = !batch.is_empty();
        queue.running.then_some(batch)
    }

    /// Runs the worker in its own task, as other calls depend on it. After a panic the current batch fails and a new
    /// worker takes the queue.
    async fn keep_working(self, netlink: Netlink) {
        let work = || tokio::spawn(crate::base::failpoint::inherited(self.clone().work(netlink.clone())));
        while work().await.is_err_and(|ended| ended.is_panic()) {
            tracing::error!("the link deletion task panicked; restarting it");
        }
    }

    async fn work(self, netlink: Netlink) {
        while let Some(batch) = self.take() {
            let (names, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let together = netlink.delete_links(&names).await;
            for (name, sender) in names.iter().zip(senders) {
                let result = match &together {
                    Ok(()) => Ok(()),
                    // Retry individually to attribute the error.
                    Err(_) => netlink.delete_link(name).await.map_err(|error| error.to_string()),
                };
                // The caller may have been cancelled.
                let _ = sender.send(result);
            }
        }
    }
}
