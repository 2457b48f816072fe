//! The connection log: one line of JSON for each record, on standard output.

use std::io::Write;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Instant;

use crds::gateway::observability::{Connection, Ends, Event, Log, NatType};
use host::netlink::FlowEvent;
use serde_json::{Value, json};

/// The records that wait for a slow reader of the log.
const QUEUE: usize = 4096;

/// Why a record was not written.
#[derive(Clone, Copy)]
pub(super) enum Dropped {
    RateLimit,
    QueueFull,
}

pub(super) struct Writer {
    queue: SyncSender<Value>,
    /// A token bucket, which starts full.
    tokens: f64,
    filled: Instant,
}

impl Writer {
    pub(super) fn start() -> Self {
        let (queue, records) = sync_channel::<Value>(QUEUE);
        std::thread::spawn(move || {
            records.iter().try_for_each(|record| writeln!(std::io::stdout(), "{record}"))
        });
        Self { queue, tokens: f64::INFINITY, filled: Instant::now() }
    }

    pub(super) fn write(&mut self, limits: &Log, record: impl FnOnce() -> Value) -> Result<(), Dropped> {
        let now = Instant::now();
        let earned = (now - self.filled).as_secs_f64() * f64::from(limits.records_per_second);
        self.tokens = (self.tokens + earned).min(limits.burst.into());
        self.filled = now;
        if self.tokens < 1.0 {
            return Err(Dropped::RateLimit);
        }
        self.tokens -= 1.0;
        self.queue.try_send(record()).map_err(|_| Dropped::QueueFull)
    }
}

pub(super) fn record(
    identity: [(&str, String); 4],
    event: Event,
    connection: &Connection,
    change: &FlowEvent,
) -> Value {
    let nat = match connection.nat {
        NatType::Both => vec![NatType::Dnat, NatType::Snat],
        nat => vec![nat],
    };
    let mut record = json!({
        "schemaVersion": "v1",
        "timestamp": jiff::Timestamp::now().to_string(),
        "event": event,
        "conntrackID": change.id,
        "zone": change.flow.zone,
        "addressFamily": connection.family,
        "protocol": connection.protocol,
        "protocolNumber": change.flow.protocol,
        "natType": nat,
        "original": ends(connection.original),
        "translated": ends(connection.translated),
    });
    for (field, value) in identity {
        record[field] = value.into();
    }
    if let Some([original, reply]) = change.counters {
        record["counters"] = json!({
            "originalPackets": original.packets, "originalBytes": original.bytes,
            "replyPackets": reply.packets, "replyBytes": reply.bytes,
        });
    }
    record
}

fn ends((source, destination): Ends) -> Value {
    json!({
        "sourceIP": source.ip(), "sourcePort": source.port(),
        "destinationIP": destination.ip(), "destinationPort": destination.port(),
    })
}
