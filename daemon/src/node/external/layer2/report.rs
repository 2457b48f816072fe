//! Tells the controller what this node knows, in annotations of its Node.

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Layer2, RETRY};
use crate::kube::patch_node_annotation;

impl Layer2 {
    /// Keeps an annotation equal to `value` of the source, and absent while that is `None`. Nothing is written before
    /// the source's first change.
    pub(super) async fn report<T>(
        &self,
        key: &str,
        mut source: watch::Receiver<T>,
        value: impl Fn(&T) -> Option<String>,
    ) {
        let name = self.context.node.as_str();
        let mut nodes = self.context.cluster.nodes.subscribe();
        let _ = source.changed().await;
        loop {
            let wanted = value(&source.borrow_and_update());
            let node = nodes.borrow_and_update().objects.get(name).cloned();
            if node.is_some_and(|node| node.annotations.get(key) != wanted.as_ref()) {
                let write = patch_node_annotation(&self.client, name, key, wanted.as_deref());
                if !matches!(timeout(RETRY, write).await, Ok(Ok(()))) {
                    tracing::warn!("failed to write the annotation {key}; retrying");
                    sleep(RETRY).await;
                    continue;
                }
            }
            tokio::select! {
                _ = source.changed() => {}
                _ = nodes.changed() => {}
            }
        }
    }
}
