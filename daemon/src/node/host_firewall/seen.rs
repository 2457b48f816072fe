//! Reads the connections that the table has recorded.

use std::net::IpAddr;
use std::sync::Arc;

use crds::flows::{Connection, Verdict};
use serde_json::Value;

use super::rules::{AUDITED, DENIED, TABLE};
use crate::host::firewall::Tools;
use crate::host::nft;

#[derive(Default)]
pub(super) struct Seen {
    pub(super) connections: Vec<Connection>,
    /// Packets that found their set full.
    pub(super) lost_audited: u64,
    pub(super) lost_denied: u64,
}

/// Takes what the sets and counters hold. Only the elements that were read are deleted, so none goes unseen.
pub(super) async fn take() -> Seen {
    let mut seen = Seen::default();
    let mut deletions = String::new();
    let objects = run(&format!("list table {TABLE}")).await;
    for set in objects.iter().map(|object| &object["set"]) {
        let Some((name, elements)) = set["name"].as_str().zip(set["elem"].as_array()) else { continue };
        let verdict = match name {
            _ if name.starts_with(AUDITED) => Verdict::Audited,
            _ if name.starts_with(DENIED) => Verdict::Denied,
            _ => continue,
        };
        let mut keys = Vec::new();
        for fields in elements.iter().filter_map(|element| element["concat"].as_array()) {
            seen.connections.extend(connection(fields, verdict));
            keys.push(Vec::from_iter(fields.iter().map(Value::to_string)).join(" . ").replace('"', ""));
        }
        deletions += &format!("delete element {TABLE} {name} {{ {} }}\n", keys.join(", "));
    }
    if let Err(error) = nft::apply(&deletions).await {
        tracing::warn!(%error, "failed to empty the host firewall's sets of connections");
    }
    if lost(&objects, AUDITED) + lost(&objects, DENIED) > 0 {
        let counters = run(&format!("reset counters table {TABLE}")).await;
        seen.lost_audited = lost(&counters, AUDITED);
        seen.lost_denied = lost(&counters, DENIED);
    }
    seen
}

/// The objects that a command prints; none if the table is missing.
async fn run(command: &str) -> Vec<Value> {
    let text = Tools::system().run("nft", &["--json", "--numeric", command], None).await.unwrap_or_default();
    let mut output: Value = serde_json::from_str(&text).unwrap_or_default();
    output.get_mut("nftables").and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default()
}

fn lost(objects: &[Value], chain: &str) -> u64 {
    let name = format!("{chain}-lost");
    let counter = objects.iter().map(|object| &object["counter"]).find(|counter| counter["name"] == name);
    counter.and_then(|counter| counter["packets"].as_u64()).unwrap_or_default()
}

fn connection(fields: &[Value], verdict: Verdict) -> Option<Connection> {
    let address = |at: usize| fields.get(at)?.as_str()?.parse::<IpAddr>().ok();
    let protocol = u8::try_from(fields.get(2)?.as_u64()?).ok()?;
    let port = u16::try_from(fields.get(3).and_then(Value::as_u64).unwrap_or_default()).ok()?;
    let mut connection = Connection::new(Arc::default(), [address(0)?, address(1)?], (protocol, port), 0);
    connection.verdict = verdict;
    Some(connection)
}
