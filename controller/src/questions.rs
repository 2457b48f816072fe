//! Lets other tasks read the core's state, between two of its inputs.

use controller_core::pipeline::Core;
use tokio::sync::{mpsc, oneshot};

pub(crate) type Question = Box<dyn FnOnce(&Core) + Send>;

#[derive(Clone)]
pub(crate) struct Questions(pub(crate) mpsc::Sender<Question>);

impl Questions {
    /// `None` once the event loop has ended. `read` blocks that loop while it runs.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Core) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        let question = move |core: &Core| {
            // The caller may have given up.
            if !answer.is_closed() {
                let _ = answer.send(read(core));
            }
        };
        self.0.send(Box::new(question)).await.ok()?;
        answered.await.ok()
    }
}
