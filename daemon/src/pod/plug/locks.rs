//! Per-container locks that serialize CNI calls, and cancellation of running ADDs by a DEL.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

/// Locks by container ID; unused ones are dropped.
#[derive(Debug, Default)]
pub struct Locks {
    containers: Mutex<HashMap<String, Weak<AsyncMutex<()>>>>,
    running: Arc<Mutex<Running>>,
}

/// Cancellation tokens of ADDs, by container and interface, then by sequence number.
#[derive(Debug, Default)]
struct Running {
    last: u64,
    adds: HashMap<(String, String), BTreeMap<u64, CancellationToken>>,
}

/// A running or queued ADD, unregistered on drop.
#[derive(Debug)]
pub struct RunningAdd {
    all: Arc<Mutex<Running>>,
    key: (String, String),
    number: u64,
    /// Cancelled by a DEL of the same interface.
    pub(crate) cancelled: CancellationToken,
}

impl Drop for RunningAdd {
    fn drop(&mut self) {
        let mut running = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(adds) = running.adds.get_mut(&self.key) {
            adds.remove(&self.number);
            if adds.is_empty() {
                running.adds.remove(&self.key);
            }
        }
    }
}

impl Locks {
    /// Waits for the container's lock.
    pub async fn lock(&self, container: &str) -> OwnedMutexGuard<()> {
        self.entry(container).lock_owned().await
    }

    /// The container's lock, if it is free.
    pub fn try_lock(&self, container: &str) -> Option<OwnedMutexGuard<()>> {
        self.entry(container).try_lock_owned().ok()
    }

    /// Registers an ADD before it takes the lock, so that a DEL cancels exactly the ADDs that preceded it.
    pub fn running(&self, container: &str, interface: &str) -> RunningAdd {
        let (key, cancelled) = ((container.to_owned(), interface.to_owned()), CancellationToken::new());
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.last += 1;
        let number = running.last;
        running.adds.entry(key.clone()).or_default().insert(number, cancelled.clone());
        RunningAdd { all: self.running.clone(), key, number, cancelled }
    }

    /// Cancels all ADDs of the interface.
    pub(crate) fn cancel_add(&self, container: &str, interface: &str) {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(adds) = running.adds.get(&(container.to_owned(), interface.to_owned())) {
            adds.values().for_each(CancellationToken::cancel);
        }
    }

    fn entry(&self, container: &str) -> Arc<AsyncMutex<()>> {
        let mut map = self.containers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lock) = map.get(container).and_then(Weak::upgrade) {
            return lock;
        }
        map.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::new(AsyncMutex::default());
        map.insert(container.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_are_serialized_per_container() {
        let locks = Locks::default();
        let held = locks.lock("a").await;
        assert!(locks.try_lock("a").is_none());
        assert!(locks.try_lock("b").is_some());
        drop(held);
        assert!(locks.try_lock("a").is_some());
        assert!(locks.containers.lock().unwrap().len() <= 2);
    }

    #[test]
    fn running_and_queued_adds_can_be_cancelled() {
        let locks = Locks::default();
        let [add, queued] = [locks.running("a", "eth0"), locks.running("a", "eth0")];
        locks.cancel_add("a", "net1");
        assert!(!add.cancelled.is_cancelled());
        locks.cancel_add("a", "eth0");
        assert!(add.cancelled.is_cancelled() && queued.cancelled.is_cancelled());
        // An ADD that arrives after the DEL is not cancelled.
        let next = locks.running("a", "eth0");
        drop((add, queued));
        assert!(!next.cancelled.is_cancelled());
        drop(next);
        locks.cancel_add("a", "eth0");
        assert!(locks.running.lock().unwrap().adds.is_empty());
    }
}
