//! Simulated crashes of the daemon.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use daemon::base::failpoint::{FailpointHook, dying};
use daemon::ovs::plan;
use tokio::sync::Notify;

use super::Node;

/// Runs `work` and stops it after `steps` changes. Returns the last step, or `None` if it finished earlier.
pub async fn killed_after<T>(steps: usize, work: impl Future<Output = T>) -> Option<String> {
    let count = AtomicUsize::new(0);
    let died = Arc::new((Notify::new(), std::sync::Mutex::new(String::new())));
    let seen = died.clone();
    let death: FailpointHook = Arc::new(move |step| {
        let dies = count.fetch_add(1, Ordering::Relaxed) + 1 >= steps;
        if dies {
            step.clone_into(&mut seen.1.lock().unwrap());
            seen.0.notify_one();
        }
        dies
    });
    tokio::select! {
        _ = dying(death, work) => None,
        () = died.0.notified() => Some(died.1.lock().unwrap().clone()),
    }
}

/// Waits until the crashed daemon's OVS requests have been processed; the server answers one connection's requests
/// in order.
pub async fn settle(node: &Node) {
    let ids = [("settled".to_owned(), uuid::Uuid::new_v4().to_string())].into();
    node.ovs.apply(|view| plan::set_root_external_ids(view, &ids)).await.unwrap();
}
