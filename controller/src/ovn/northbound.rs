//! The northbound session's options, and translation of its events into [`Input`]s.
//!
//! Event order is preserved: the core relies on a reply arriving after the changes it caused.

use std::sync::Arc;

use ovsdb::{Event, Options, Schema};
use tracing::{info, warn};

use crate::flags::settings::Settings;
use crate::telemetry::metrics::Shared;
use controller_core::model::io::Input;
use controller_core::model::monitored_tables;

/// Database name.
pub(crate) const DATABASE: &str = "OVN_Northbound";

/// Session options from the settings.
///
/// # Errors
/// If the endpoints are invalid.
pub fn options(settings: &Settings) -> Result<Options, String> {
    let mut options = super::session_options(settings, "--ovn-nb-addr", &settings.nb_endpoints, DATABASE)?;
    for (table, columns) in monitored_tables() {
        options = options.table(table, columns.iter().copied());
    }
    // The commit stage indexes rows by natural keys, which the schema's indexes only partly cover.
    options.schema_indexes = false;
    options.tls = settings.nb_tls.clone();
    Ok(options)
}

/// Turns events into inputs.
#[derive(Default)]
pub(crate) struct Translator {
    schema: Option<Arc<Schema>>,
}

impl Translator {
    /// The input for an event, if any.
    pub(crate) fn input(&mut self, event: Event, shared: &Shared) -> Option<Input> {
        match event {
            Event::Connected { endpoint, schema, missing } => {
                info!(%endpoint, schema = %schema.version, "database connected");
                if !missing.is_empty() {
                    let missing: Vec<_> =
                        missing.iter().map(|(table, column)| format!("{table}.{column}")).collect();
                    warn!(
                        ?missing,
                        "the database schema lacks columns; features that need them are disabled until ovn-central is upgraded"
                    );
                }
                shared.set_database(|database| {
                    database.endpoint = Some(endpoint.to_string());
                    database.missing =
                        missing.iter().map(|(table, column)| format!("{table}.{column}")).collect();
                });
                self.schema = Some(schema);
                None
            }
            Event::SchemaChanged { schema, present, absent } => {
                warn!(schema = %schema.version, ?present, ?absent, "database schema changed");
                None
            }
            // Leadership is fenced by a row, because OVSDB locks are per server.
            Event::Replaced { replica, changes } => {
                let schema = self.schema.clone()?;
                info!(rows = changes.len(), "database loaded");
                shared.set_database(|database| {
                    database.synced = true;
                    database.connections += 1;
                    database.last_error = None;
                });
                Some(Input::NbLoaded { replica, changes, schema })
            }
            Event::Updated { replica, changes } => Some(Input::NbChanged { replica, changes }),
            Event::Reply { tag, result } => Some(Input::NbReply { tag, result }),
            Event::Disconnected { reason } => {
                warn!(reason, "database connection lost");
                shared.set_database(|database| {
                    database.synced = false;
                    database.last_error = Some(reason);
                });
                Some(Input::NbLost)
            }
            Event::Resync { reason } => {
                warn!(reason, "database out of sync; reloading");
                shared.set_database(|database| {
                    database.resyncs += 1;
                    database.last_error = Some(reason);
                });
                None
            }
        }
    }
}
