//! A broadcast feed of changes on the node, for diagnostics subscribers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use tokio::sync::broadcast;

/// How many changes a slow subscriber may lag behind.
const BUFFER: usize = 256;

/// The change feed. Cheap to clone; publishing costs nothing without subscribers.
#[derive(Clone, Debug)]
pub struct Changes {
    sender: broadcast::Sender<Arc<Value>>,
    sequence: Arc<AtomicU64>,
}

impl Default for Changes {
    fn default() -> Self {
        Self { sender: broadcast::Sender::new(BUFFER), sequence: Arc::default() }
    }
}

impl Changes {
    /// Publishes a change. `details` must be a JSON object.
    pub(crate) fn say(&self, change: &str, details: Value) {
        if self.sender.receiver_count() == 0 {
            return;
        }
        let mut value = json!({
            "seq": self.sequence.fetch_add(1, Ordering::Relaxed),
            "unix_ms": jiff::Timestamp::now().as_millisecond(),
            "change": change,
        });
        if let (Some(value), Value::Object(details)) = (value.as_object_mut(), details) {
            value.extend(details);
        }
        // The last subscriber may have left since the check.
        let _ = self.sender.send(Arc::new(value));
    }

    /// Subscribes to the feed.
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<Value>> {
        self.sender.subscribe()
    }
}
