//! Snapshots of the node's OVSDB databases.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use ovsdb::{Endpoint, Event, Options, Replica, Row, Session};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check for a failed connection, which causes no event.
const FAILURE_POLL: Duration = Duration::from_millis(20);

/// Session options for the database behind a Unix socket. Its server need not be the leader.
pub(crate) fn local(socket: &str, database: &str) -> Options {
    Options { schema_indexes: false, ..Options::new(vec![Endpoint::Unix(socket.into())], database) }
}

/// Loads the tables of `options` once. A failure is logged and gives `None`.
pub(crate) async fn snapshot(options: Options) -> Option<Replica> {
    let database = options.database.clone();
    let loaded = timeout(TIMEOUT, load(options)).await.context("timed out").flatten();
    loaded.inspect_err(|error| tracing::warn!("failed to read {database}: {error:#}")).ok()
}

async fn load(options: Options) -> Result<Replica> {
    let (session, mut events) = Session::connect(options);
    loop {
        if let Ok(event) = timeout(FAILURE_POLL, events.next()).await {
            if let Event::Replaced { replica, .. } = event.context("the session ended")? {
                return Ok(replica);
            }
        } else if let Some(error) = session.state().last_error {
            bail!(error);
        }
    }
}

/// The rows of a table; none if the database could not be read.
pub(crate) fn rows<'a>(replica: &'a Option<Replica>, table: &'a str) -> impl Iterator<Item = &'a Row> {
    replica
        .iter()
        .filter_map(move |replica| replica.table(table))
        .flat_map(|table| table.rows())
        .map(|row| &**row)
}

/// A string column; empty if it is unset.
pub(crate) fn text<'a>(row: &'a Row, column: &str) -> &'a str {
    row.str(column).unwrap_or_default()
}

pub(crate) fn external_id<'a>(row: &'a Row, key: &str) -> Option<&'a str> {
    row.map_get("external_ids", key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_missing_server_fails_before_the_timeout() {
        let options = local("/nonexistent/db.sock", "Open_vSwitch").table("Interface", ["name"]);
        let error = timeout(TIMEOUT, load(options)).await.unwrap().unwrap_err();
        assert!(error.to_string().contains("/nonexistent/db.sock"), "{error}");
    }
}
