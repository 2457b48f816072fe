//! Limits the work in progress, in total and for each client.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A fixed number of slots, of which one client, such as a namespace, can hold or queue for only a part.
#[derive(Debug)]
pub struct Slots {
    total: Arc<Semaphore>,
    per_client: usize,
    clients: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// A slot, which is free again when this is dropped.
#[derive(Debug)]
pub struct Slot {
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

impl Slots {
    /// All slots are free at first.
    pub fn new(total: usize, per_client: usize) -> Self {
        Self { total: Arc::new(Semaphore::new(total)), per_client, clients: Mutex::default() }
    }

    /// Slots without a limit on the total.
    pub fn per_client(count: usize) -> Self {
        Self::new(Semaphore::MAX_PERMITS, count)
    }

    /// Waits for a slot.
    pub async fn acquire(&self, client: &str) -> Slot {
        // The semaphores are never closed.
        let own = self.of_client(client).acquire_owned().await.ok();
        let shared = self.total.clone().acquire_owned().await.ok();
        Slot { _permits: [shared, own] }
    }

    /// Takes a slot if one is free.
    pub fn try_acquire(&self, client: &str) -> Option<Slot> {
        let own = self.of_client(client).try_acquire_owned().ok()?;
        let shared = self.total.clone().try_acquire_owned().ok()?;
        Some(Slot { _permits: [Some(shared), Some(own)] })
    }

    fn of_client(&self, client: &str) -> Arc<Semaphore> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = clients.get(client).and_then(Weak::upgrade) {
            return semaphore;
        }
        clients.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(self.per_client));
        clients.insert(client.into(), Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_backlog_of_one_client_does_not_delay_another() {
        let slots = Slots::new(1, 1);
        let running = slots.try_acquire("noisy").unwrap();
        let mut backlog = Box::pin(slots.acquire("noisy"));
        let mut quiet = Box::pin(slots.acquire("quiet"));
        assert!(backlog.as_mut().now_or_never().is_none());
        assert!(quiet.as_mut().now_or_never().is_none());
        drop(running);
        assert!(backlog.as_mut().now_or_never().is_none());
        assert!(quiet.now_or_never().is_some());
        assert!(backlog.now_or_never().is_some());
    }

    #[test]
    fn both_limits_hold() {
        let slots = Slots::new(3, 2);
        let held = ["a", "a", "a", "b", "c"].map(|client| slots.try_acquire(client));
        assert_eq!(held.each_ref().map(Option::is_some), [true, true, false, true, false]);
    }
}
