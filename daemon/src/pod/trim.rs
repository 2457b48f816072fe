//! Returns heap memory to the kernel after bursts of CNI calls.
//!
//! The allocator releases only the free space at the end of a heap, but a burst leaves holes throughout.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::host::sys::trim_heap;
use crate::pod::plug::Plugger;

/// The debounce delay after an OVS change.
const DEBOUNCE: Duration = Duration::from_secs(10);
/// How long no CNI call must have run.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// Trims the heap after OVS changes, until cancelled.
pub(crate) async fn give_back(plugger: Arc<Plugger>, cancel: CancellationToken) {
    let mut views = plugger.ovs.subscribe();
    let work = async {
        while views.changed().await.is_ok() {
            tokio::time::sleep(DEBOUNCE).await;
            while plugger.idle() < QUIET_PERIOD {
                tokio::time::sleep(QUIET_PERIOD).await;
            }
            views.mark_unchanged();
            // Trimming holds the allocator's locks for milliseconds, so keep it off the workers.
            if let Err(error) = tokio::task::spawn_blocking(trim_heap).await {
                tracing::debug!(error = %error, "failed to trim the heap");
            }
        }
    };
    tokio::select! {
        () = cancel.cancelled() => {}
        () = work => {}
    }
}
