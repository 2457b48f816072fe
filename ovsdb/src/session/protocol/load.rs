//! The steps from the greeting to the synced state.

use serde_json::value::RawValue;
use tokio::time::Instant;

use super::{Failure, MAX_PATIENCE, MonitorKind, NO_TRANSACTION, Pending, Phase, Protocol};
use crate::replica::{Replica, RowChange};
use crate::session::Event;
use crate::session::wire::{self, RpcError};

/// What an initial load brought: whether it continues from the transaction asked for,
/// the transaction it is as of, and the rows.
type Loaded<'a> = (bool, String, &'a RawValue);

impl Protocol<'_> {
    /// Goes on when both server status and schema are known.
    pub(super) fn greeted(&mut self, now: Instant) -> Result<(), Failure> {
        self.check_status()?;
        let (Phase::Greeting, true, Some(schema)) = (self.phase, self.status_known, self.schema.clone())
        else {
            return Ok(());
        };
        for problem in self.options.unfit(&schema) {
            tracing::warn!(endpoint = %self.endpoint, problem, "a filter is ignored: all rows are followed");
        }
        let empty = self.options.replica(schema.clone());
        self.events.push(Event::Connected {
            endpoint: self.endpoint.clone(),
            schema: schema.clone(),
            missing: self.options.missing(&schema),
        });
        self.announced = true;
        if let Some(before) = self.content.schema.replace(schema.clone())
            && *before != *schema
        {
            self.events.push(Event::SchemaChanged {
                present: self.options.gained(&before, &schema),
                absent: self.options.gained(&schema, &before),
                schema: schema.clone(),
            });
        }
        // Differences only make sense to a replica with the same columns.
        if !self.content.replica.as_ref().is_some_and(|r| r.same_layout(&empty)) {
            self.content.last_transaction = None;
        }
        self.load(now, empty);
        Ok(())
    }

    pub(super) fn check_status(&self) -> Result<(), Failure> {
        match &self.status {
            Some(status) => status.accept(&self.options.database, self.options.leader_only),
            None => Ok(()),
        }
    }

    /// Asks for the content.
    pub(super) fn load(&mut self, now: Instant, empty: Replica) {
        self.phase = Phase::Loading;
        self.load_began = now;
        self.next_monitor();
        let asked = self.request_monitor(now, &empty);
        self.current = Some(empty);
        if !asked {
            self.synced(now, Vec::new());
        }
    }

    /// Gives the monitor a new id, so that updates of the one before are ignored.
    pub(super) fn next_monitor(&mut self) {
        self.content.monitors += 1;
        self.monitor = self.content.monitors;
        self.monitor_text = self.monitor_id(self.monitor).to_string();
    }

    /// Sends a monitor request for what a replica holds; `false` if that is nothing.
    fn request_monitor(&mut self, now: Instant, replica: &Replica) -> bool {
        let (kind, monitor) = (self.kind, self.monitor);
        let tables = self.options.requests(replica, kind != MonitorKind::Plain);
        if tables.is_empty() {
            return false;
        }
        let mut params = serde_json::json!([self.options.database, self.monitor_id(monitor), tables]);
        if let (MonitorKind::Since, Some(params)) = (kind, params.as_array_mut()) {
            params.push(self.content.last_transaction.as_deref().unwrap_or(NO_TRANSACTION).into());
        }
        let bound = self.options.request_timeout * 2u32.pow(self.content.load_timeouts);
        let id = self.register(Pending::Load { monitor, kind }, kind.method(), Some(now + bound));
        wire::write_request(&mut self.out, id, kind.method(), params);
        true
    }

    pub(super) fn monitor_id(&self, monitor: u64) -> serde_json::Value {
        serde_json::json!([self.options.client_name, monitor])
    }

    /// A monitor request was answered.
    pub(super) fn load_answered(
        &mut self,
        now: Instant,
        monitor: u64,
        kind: MonitorKind,
        result: Result<Option<&RawValue>, RpcError>,
    ) -> Result<(), Failure> {
        // A resync or a change of schema gave it up.
        if monitor != self.monitor || self.phase != Phase::Loading {
            return Ok(());
        }
        let json = match (result, kind.older()) {
            (Ok(Some(json)), _) => json.get(),
            (Ok(None), _) => return Err("no content in the reply to monitor".into()),
            (Err(error), Some(older)) if error.name() == "unknown method" => {
                self.kind = older;
                let Some(empty) = self.current.take() else { return Err("content without a schema".into()) };
                self.load(now, empty);
                return Ok(());
            }
            (Err(error), _) => return Err(format!("monitor: {} {}", error.name(), error.details())),
        };
        let bad = |e: serde_json::Error| format!("initial content: {e}");
        let loaded: Loaded<'_> = match kind {
            MonitorKind::Since => serde_json::from_str(json).map_err(bad)?,
            _ => (false, NO_TRANSACTION.into(), serde_json::from_str(json).map_err(bad)?),
        };
        self.loaded(now, kind, loaded)
    }

    fn loaded(&mut self, now: Instant, kind: MonitorKind, loaded: Loaded<'_>) -> Result<(), Failure> {
        let (found, last, rows) = loaded;
        let Some(mut replica) = self.current.take() else { return Err("content without a schema".into()) };
        // Kept until the new content is complete, so that the next attempt has
        // something to compare with if this one fails.
        let before = self.content.replica.clone();
        if let (true, Some(before)) = (found, &before) {
            replica = before.with_schema(replica.schema().clone());
        }

        let interner = &mut self.content.interner;
        let applied = match kind {
            MonitorKind::Plain => replica.apply_plain_updates(rows.get(), interner),
            _ => replica.apply_updates(rows.get(), interner),
        };
        let mut changes = applied.map_err(|e| format!("initial content: {e}"))?;
        if let (false, Some(before)) = (found, before) {
            changes = replica.changes_since(&before);
        }

        self.content.last_transaction = Some(last);
        self.content.load_timeouts = 0;
        if found {
            self.content.resumes += 1;
        } else {
            self.content.loads += 1;
        }
        self.patience = ((now - self.load_began) * 2).min(MAX_PATIENCE);
        self.current = Some(replica);
        self.synced(now, changes);
        Ok(())
    }

    fn synced(&mut self, now: Instant, changes: Vec<RowChange>) {
        self.phase = Phase::Synced;
        self.synced_at.get_or_insert(now);
        if let Some(replica) = &self.current {
            self.content.replica = Some(replica.clone());
            self.events.push(Event::Replaced { replica: replica.clone(), changes });
        }
        for (event, slot) in self.held.drain(..) {
            self.events.push_reply(event, slot);
        }
    }
}
