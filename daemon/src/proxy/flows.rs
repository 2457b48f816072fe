//! Deletes the conntrack entries of UDP flows whose backend no longer serves.
//!
//! An entry lives for as long as its client keeps sending, so such a flow would never reach a new backend.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::mpsc;

use super::state::{Before, State};
use crate::host::netlink::{Flow, Netfilter};
use crate::kube::services::Protocol;

/// The minimum interval between passes, since each reads the whole conntrack table.
const PAUSE: Duration = Duration::from_millis(500);
/// The IP protocol number.
const UDP: u8 = 17;

/// The current backends of UDP frontends.
pub(super) type Backends = BTreeMap<SocketAddr, BTreeSet<SocketAddr>>;

/// The backends of the UDP frontends that an update changed.
pub(super) fn changed(before: &Before, state: &State) -> Backends {
    let mut changed = Backends::new();
    for (address, old) in before.frontends.iter().filter(|(address, _)| address.protocol == Protocol::Udp) {
        let new = state.frontend(address);
        if new != old.as_ref() {
            let serving = new.into_iter().flat_map(|new| &new.serving);
            changed.insert(SocketAddr::new(address.ip, address.port), serving.copied().collect());
        }
    }
    changed
}

/// Deletes the flows to the received frontends that lead to none of their backends.
pub(super) async fn delete_stale(mut updates: mpsc::UnboundedReceiver<Backends>) {
    while let Some(mut backends) = updates.recv().await {
        while let Ok(later) = updates.try_recv() {
            backends.extend(later);
        }
        if backends.is_empty() {
            continue;
        }
        let is_stale = move |flow: &Flow| {
            let current = backends.get(&flow.original.destination);
            (flow.protocol, flow.zone) == (UDP, 0)
                && current.is_some_and(|current| !current.contains(&flow.reply.source))
        };
        let delete = || anyhow::Ok(Netfilter::open()?.delete_flows(is_stale)?);
        match tokio::task::spawn_blocking(delete).await.unwrap_or_else(|error| Err(error.into())) {
            Ok(count) => tracing::debug!(count, "deleted stale UDP conntrack entries"),
            Err(error) => {
                tracing::warn!(error = format!("{error:#}"), "failed to delete stale UDP conntrack entries")
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
