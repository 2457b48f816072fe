//! A bounded channel that serves its clients, such as namespaces, in turn.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::mpsc;

/// The clients that have items, the next one first.
type Queues<T> = Arc<Mutex<VecDeque<(String, VecDeque<T>)>>>;

/// The sending end. It never blocks.
#[derive(Clone, Debug)]
pub struct Sender<T> {
    queues: Queues<T>,
    /// Holds one token for each item.
    tokens: mpsc::Sender<()>,
}

/// The receiving end.
#[derive(Debug)]
pub struct Receiver<T> {
    queues: Queues<T>,
    tokens: mpsc::Receiver<()>,
}

/// A channel that holds at most `capacity` items.
pub fn channel<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel(capacity);
    let queues = Queues::default();
    (Sender { queues: queues.clone(), tokens: sender }, Receiver { queues, tokens: receiver })
}

impl<T> Sender<T> {
    /// Adds an item. If the channel is full, removes and returns the newest item of the client that has the most.
    pub fn send(&self, client: String, item: T) -> Option<T> {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        match queues.iter_mut().find(|(name, _)| *name == client) {
            Some((_, items)) => items.push_back(item),
            None => queues.push_back((client, [item].into())),
        }
        if self.tokens.try_send(()).is_ok() {
            return None;
        }
        let (_, longest) = queues.iter_mut().max_by_key(|(_, items)| items.len())?;
        let dropped = longest.pop_back();
        queues.retain(|(_, items)| !items.is_empty());
        dropped
    }
}

impl<T> Receiver<T> {
    /// The oldest item of the next client, or `None` once the channel is empty and has no senders.
    pub async fn recv(&mut self) -> Option<T> {
        self.tokens.recv().await?;
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let (client, mut items) = queues.pop_front()?;
        let item = items.pop_front();
        if !items.is_empty() {
            queues.push_back((client, items));
        }
        item
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn a_flood_neither_displaces_nor_delays_another_client() {
        let (sender, mut receiver) = super::channel(4);
        assert_eq!((0..10).filter_map(|item| sender.send("noisy".into(), item)).count(), 6);
        assert_eq!(sender.send("quiet".into(), 100), Some(3));
        drop(sender);
        for expected in [Some(0), Some(100), Some(1), Some(2), None] {
            assert_eq!(receiver.recv().await, expected);
        }
    }
}
