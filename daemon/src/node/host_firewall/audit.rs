//! Turns audited connections into events. Each connection is named in one, or counted as lost.
//!
//! A node records 1,024 connections per family every 3 seconds. An event names ten. After ten events, a node sends
//! one every 30 seconds, and up to 200 connections wait in the daemon's memory. The last event says how many wait.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crds::flows::{Connection, Verdict, protocol_name};
use runtime::kube::TokenBucket;
use tokio::time::Instant;

/// After a burst, a node sends one event per interval.
const BURST: f64 = 10.0;
const INTERVAL: Duration = Duration::from_secs(30);
const NAMED_PER_EVENT: usize = 10;
/// A connection that goes on is named again after this time, since events expire.
const REPEAT: Duration = Duration::from_secs(600);
/// How many connections wait for an event, and how many of those have the same port.
const WAITING: usize = 200;
const WAITING_PER_PORT: usize = 50;

/// The protocol and port, and the source and destination.
type Key = ((u8, u16), [IpAddr; 2]);

pub(super) struct Audit {
    waiting: Vec<Key>,
    named: BTreeMap<Key, Instant>,
    lost: u64,
    events: TokenBucket,
    started: Instant,
}

impl Default for Audit {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            named: BTreeMap::new(),
            lost: 0,
            events: TokenBucket::new(1.0 / INTERVAL.as_secs_f64(), BURST),
            started: Instant::now(),
        }
    }
}

impl Audit {
    pub(super) fn add(&mut self, connections: &[Connection], lost: u64) {
        self.lost += lost;
        self.named.retain(|_, time| time.elapsed() < REPEAT);
        let audited = connections.iter().filter(|connection| connection.verdict == Verdict::Audited);
        for key in BTreeSet::from_iter(audited.map(|it| ((it.protocol, it.port), it.addresses))) {
            if self.named.contains_key(&key) || self.waiting.contains(&key) {
                continue;
            }
            let same_port = self.waiting.iter().filter(|(port, _)| *port == key.0);
            if self.waiting.len() < WAITING && same_port.count() < WAITING_PER_PORT {
                self.waiting.push(key);
            } else {
                self.lost += 1;
            }
        }
    }

    /// After an edit, the user needs to know what the new rules still deny. What waits for an event counts as lost.
    pub(super) fn start_over(&mut self) {
        *self = Self { lost: self.lost + self.waiting.len() as u64, ..Self::default() };
    }

    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.lost == 0
    }

    /// The message of an event, if one is due.
    pub(super) fn next_event(&mut self) -> Option<String> {
        if self.is_done() || !self.events.take(self.started.elapsed()) {
            return None;
        }
        let keys = Vec::from_iter(self.waiting.drain(..self.waiting.len().min(NAMED_PER_EVENT)));
        self.named.extend(keys.iter().map(|key| (*key, Instant::now())));
        let lost = std::mem::take(&mut self.lost);
        let total = keys.len() as u64 + lost;
        let mut parts = Vec::from_iter(keys.into_iter().map(describe));
        if lost > 0 {
            parts.push(format!("up to {lost} whose details are lost"));
        }
        let mut message =
            format!("a HostFirewall in audit mode would deny {total} connections: {}", parts.join(", "));
        if !self.waiting.is_empty() {
            message += &format!("; {} more follow", self.waiting.len());
        }
        Some(message)
    }
}

fn describe(((protocol, port), [from, to]): Key) -> String {
    let to = if port == 0 { to.to_string() } else { SocketAddr::new(to, port).to_string() };
    format!("{} from {from} to {to}", protocol_name(protocol))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_connection_is_named_once_or_counted() {
        let connections = Vec::from_iter((1..=250).map(|port| {
            let mut connection =
                Connection::new(Default::default(), [[192, 0, 2, 1].into(); 2], (6, port), 0);
            connection.verdict = Verdict::Audited;
            connection
        }));
        let mut audit = Audit::default();
        audit.add(&connections, 7);
        let mut events = Vec::from_iter(std::iter::from_fn(|| audit.next_event()));
        assert_eq!(events.len(), 10);
        assert!(events[0].contains("up to 57 whose details are lost"), "{}", events[0]);
        audit.add(&connections[..WAITING], 0);
        while !audit.is_done() {
            tokio::time::advance(INTERVAL).await;
            events.extend(audit.next_event());
        }
        assert_eq!(events.concat().matches("TCP from").count(), WAITING);
    }
}
