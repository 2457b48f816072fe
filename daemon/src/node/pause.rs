//! Lets an operator stop the daemon from repairing the host's network, also without the API server.

use std::path::Path;
use std::time::Duration;

pub(super) const FILE: &str = "/run/kube-ovn/paused";

pub(super) fn is_paused() -> bool {
    Path::new(FILE).exists()
}

/// Returns once repairs are allowed.
pub(super) async fn wait() {
    while is_paused() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
