//! Queries the OVN databases in an `ovn-central` pod of either Kube-OVN or Weir.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::Api;
use crate::cluster::database::{Database, NORTHBOUND, SOUTHBOUND};

pub(super) const DATABASES: [Database; 2] = [NORTHBOUND, SOUTHBOUND];

fn client(api: &Api, pod: &str, database: Database, command: &str) -> Result<Vec<u8>> {
    let socket = format!("unix:/var/run/ovn/ovn{}_db.sock", database.short);
    api.exec(pod, "ovn-central", &["ovsdb-client", "--no-leader-only", command, &socket, database.name])
}

pub(super) fn schema(api: &Api, pod: &str, database: Database) -> Result<Value> {
    Ok(serde_json::from_slice(&client(api, pod, database, "get-schema")?)?)
}

/// The content as a standalone database file.
pub(super) fn backup(api: &Api, pod: &str, database: Database) -> Result<Vec<u8>> {
    let file = client(api, pod, database, "backup")?;
    check_backup(&file).with_context(|| format!("the backup of {} is incomplete", database.name))?;
    Ok(file)
}

/// A backup is two records, the schema and the data, of a header line and a JSON line each.
pub(super) fn check_backup(file: &[u8]) -> Result<()> {
    let lines: Vec<_> = str::from_utf8(file)?.split_inclusive('\n').collect();
    ensure!(lines.len() == 4, "it has {} lines instead of 4", lines.len());
    for record in lines.chunks(2) {
        let length = record[0].split(' ').nth(2).and_then(|length| length.parse().ok());
        ensure!(length == Some(record[1].len()), "a record is truncated");
    }
    Ok(())
}

/// The UUID of the `NB_Global` row, which a newly created database would not share.
pub(super) fn identity(api: &Api, pod: &str) -> Result<String> {
    let program = ["ovn-nbctl", "--no-leader-only", "--timeout=30", "get", "NB_Global", ".", "_uuid"];
    Ok(String::from_utf8(api.exec(pod, "ovn-central", &program)?)?.trim().to_owned())
}
