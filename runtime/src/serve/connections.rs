//! Limits the connections of a listener.
//!
//! A new connection is never refused, since it may be the kubelet's liveness probe. Instead, the address that has the
//! most connections loses its oldest.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

use tokio::task::AbortHandle;

/// Above this many connections, each new one closes another.
pub(crate) const LIMIT: usize = 256;
/// An address always keeps this many, because every node of a large cluster may be connected.
const GUARANTEED: usize = 2;

/// The tasks that serve connections, by client address, oldest first.
#[derive(Default)]
pub(crate) struct Connections(HashMap<IpAddr, VecDeque<AbortHandle>>);

impl Connections {
    pub(crate) fn add(&mut self, client: IpAddr, task: AbortHandle) {
        self.0.retain(|_, tasks| {
            tasks.retain(|task| !task.is_finished());
            !tasks.is_empty()
        });
        self.0.entry(client).or_default().push_back(task);
        if self.0.values().map(VecDeque::len).sum::<usize>() > LIMIT
            && let Some((client, tasks)) = self.0.iter_mut().max_by_key(|(_, tasks)| tasks.len())
            && tasks.len() > GUARANTEED
            && let Some(oldest) = tasks.pop_front()
        {
            tracing::debug!(%client, "too many HTTP connections; closing this client's oldest");
            oldest.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_flood_closes_only_its_own_connections() {
        let mut connections = Connections::default();
        let mut connect = |host: u8| {
            let task = tokio::spawn(std::future::pending::<()>());
            connections.add([192, 0, 2, host].into(), task.abort_handle());
            task
        };
        let earlier = connect(1);
        let mut flood = Vec::from_iter((0..2 * LIMIT).map(|_| connect(2)));
        let later = connect(3);
        for closed in flood.drain(..LIMIT + 2) {
            assert!(closed.await.unwrap_err().is_cancelled());
        }
        assert!(flood.iter().chain([&earlier, &later]).all(|task| !task.is_finished()));
    }
}
