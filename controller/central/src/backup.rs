//! Backs up and restores a running database.
//!
//! `ovsdb-client restore` would give every row a new UUID, so ovn-northd would recreate every datapath. This
//! restore writes only the difference, in one transaction, and rows that did not change keep their flows.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::process::Command;

use crate::process::output;
use crate::settings::{Database, Paths};
use crate::state::Storage;
use crate::storage::{inspect, tool};

/// A table's rows by UUID.
type Rows = BTreeMap<String, Map<String, Value>>;

/// Writes a snapshot in standalone format.
pub(crate) async fn backup(paths: &Paths, database: Database, to: impl Into<Stdio>) -> Result<()> {
    let mut client = Command::new("ovsdb-client");
    client.args(["--timeout=600", "--no-leader-only", "backup", &paths.socket(database), database.name()]);
    ensure!(client.stdout(to).status().await?.success(), "failed to back up {}", database.name());
    Ok(())
}

/// Restores a standalone or clustered database file.
pub(crate) async fn restore(paths: &Paths, database: Database, mut from: impl Read) -> Result<()> {
    let folder = tempfile::tempdir_in(&paths.data)?;
    let path = |name: &str| format!("{}/{name}", folder.path().display());
    let (mut wanted, live, schema) = (path("given"), path("live"), path("schema"));
    std::io::copy(&mut from, &mut File::create(&wanted)?)?;
    match inspect(&wanted, database)? {
        Storage::Standalone => {}
        Storage::Clustered(_) => {
            tool(&["cluster-to-standalone", &path("standalone"), &wanted]).await?;
            wanted = path("standalone");
        }
        _ => bail!("the file is not a backup of {}", database.name()),
    }
    tool(&["show-log", &wanted]).await.context("the backup is damaged")?;

    let text = output("ovsdb-client", &["get-schema", &paths.socket(database), database.name()]).await?;
    std::fs::write(&schema, &text)?;
    tool(&["convert", &wanted, &schema]).await?;
    let schema: Value = serde_json::from_str(&text)?;
    let tables: Vec<_> = schema["tables"].as_object().context("invalid schema")?.keys().collect();
    let wanted = dump(&wanted, database, &tables).await?;
    backup(paths, database, File::create(&live)?).await?;
    let current = dump(&live, database, &tables).await?;

    let mut operations = Vec::new();
    for ((table, current), mut wanted) in tables.into_iter().zip(current).zip(wanted) {
        if table == database.global_table() {
            ensure!(!wanted.is_empty(), "the backup is empty");
            wanted = keep_coordination(&current, wanted);
        }
        operations.extend(difference(table, &current, wanted));
    }
    let previous = crate::storage::backup_path(&paths.file(database));
    std::fs::rename(&live, &previous)?;
    let count = operations.len();
    transact(paths, database, operations)?;
    println!("restored {}: {count} rows changed; the previous contents are in {previous}", database.name());
    Ok(())
}

/// All rows of each of these tables in a database file.
pub(crate) async fn select_all<Row: DeserializeOwned>(
    file: &str,
    database: Database,
    tables: &[impl Serialize],
) -> Result<Vec<Vec<Row>>> {
    #[derive(Deserialize)]
    struct Selected<Row> {
        rows: Vec<Row>,
    }
    let selects = tables.iter().map(|table| json!({"op": "select", "table": table, "where": []}));
    let query: Value = [json!(database.name())].into_iter().chain(selects).collect();
    let selected: Vec<Selected<Row>> =
        serde_json::from_str(&tool(&["query", file, &query.to_string()]).await?)?;
    Ok(selected.into_iter().map(|table| table.rows).collect())
}

async fn dump(file: &str, database: Database, tables: &[&String]) -> Result<Vec<Rows>> {
    let selected = select_all(file, database, tables).await?;
    let by_uuid = |mut row: Map<String, Value>| {
        row.remove("_version");
        Some((row.remove("_uuid")?[1].as_str()?.to_owned(), row))
    };
    Ok(selected.into_iter().map(|rows| rows.into_iter().filter_map(by_uuid).collect()).collect())
}

/// The global row keeps its UUID, its sequence numbers and the token that lets the leading controller write.
fn keep_coordination(current: &Rows, mut wanted: Rows) -> Rows {
    let Some((uuid, live)) = current.first_key_value() else { return wanted };
    let mut row = wanted.pop_first().unwrap_or_default().1;
    row.retain(|column, _| !column.contains("_cfg"));
    let is_token = |pair: &Value| pair[0] == "weir-epoch";
    if let Some(pairs) = row.get_mut("external_ids").and_then(|map| map[1].as_array_mut()) {
        pairs.retain(|pair| !is_token(pair));
        let live = live.get("external_ids").and_then(|map| map[1].as_array());
        pairs.extend(live.into_iter().flatten().filter(|pair| is_token(pair)).cloned());
    }
    Rows::from([(uuid.clone(), row)])
}

/// The operations that turn `current` into `wanted`.
fn difference(table: &str, current: &Rows, wanted: Rows) -> Vec<Value> {
    let only = |uuid: &str| json!([["_uuid", "==", ["uuid", uuid]]]);
    let gone = current.keys().filter(|uuid| !wanted.contains_key(*uuid));
    let mut operations: Vec<_> =
        gone.map(|uuid| json!({"op": "delete", "table": table, "where": only(uuid)})).collect();
    for (uuid, mut row) in wanted {
        let Some(live) = current.get(&uuid) else {
            operations.push(json!({"op": "insert", "table": table, "uuid": uuid, "row": row}));
            continue;
        };
        row.retain(|column, value| live.get(column) != Some(value));
        if !row.is_empty() {
            operations.push(json!({"op": "update", "table": table, "where": only(&uuid), "row": row}));
        }
    }
    operations
}

/// Sends a transaction over the socket, since it would not fit on `ovsdb-client`'s command line.
fn transact(paths: &Paths, database: Database, mut operations: Vec<Value>) -> Result<()> {
    operations.insert(0, json!(database.name()));
    let mut stream = UnixStream::connect(paths.runtime(database, "sock"))?;
    stream.write_all(json!({"id": 0, "method": "transact", "params": operations}).to_string().as_bytes())?;
    let reply = Value::deserialize(&mut serde_json::Deserializer::from_reader(BufReader::new(stream)))?;
    let results = reply["result"].as_array().into_iter().flatten();
    match results.chain([&reply]).find(|result| !result["error"].is_null()) {
        Some(error) => bail!("the database rejected the restore, perhaps after a concurrent change: {error}"),
        None => Ok(()),
    }
}
