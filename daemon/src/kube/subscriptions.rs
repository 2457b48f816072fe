//! Waiting for changes to several watched kinds at once.

use futures::future::{BoxFuture, select_all};
use tokio::sync::watch;

trait Source: Send {
    fn mark_unchanged(&mut self);
    fn changed(&mut self) -> BoxFuture<'_, bool>;
}

impl<T: Send + Sync> Source for watch::Receiver<T> {
    fn mark_unchanged(&mut self) {
        watch::Receiver::mark_unchanged(self);
    }

    fn changed(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async { watch::Receiver::changed(self).await.is_ok() })
    }
}

/// The kinds that a loop is subscribed to.
#[derive(Default)]
pub(crate) struct Subscriptions(Vec<Box<dyn Source>>);

impl Subscriptions {
    /// Adds a kind, or any other watched value.
    #[must_use]
    pub(crate) fn and<T: Send + Sync + 'static>(mut self, kind: watch::Receiver<T>) -> Self {
        self.0.push(Box::new(kind));
        self
    }

    /// Marks all changes so far as seen.
    pub(crate) fn mark_unchanged(&mut self) {
        self.0.iter_mut().for_each(|kind| kind.mark_unchanged());
    }

    /// Waits for any object to change. Returns `false` if the watches have stopped.
    pub(crate) async fn changed(&mut self) -> bool {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        select_all(self.0.iter_mut().map(|kind| kind.changed())).await.0
    }
}
