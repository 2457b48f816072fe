//! One poll's gauges, and the OVSDB queries that they come from.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use anyhow::{Result, ensure};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use tokio::process::Command;

pub(crate) type Labels = Vec<(&'static str, String)>;

pub(crate) fn labels(pairs: &[(&'static str, &str)]) -> Labels {
    pairs.iter().map(|(name, value)| (*name, (*value).to_owned())).collect()
}

pub(crate) struct Gauges {
    pub(crate) node: String,
    families: BTreeMap<String, Family<Labels, Gauge<f64, AtomicU64>>>,
}

impl Gauges {
    pub(crate) fn new(node: &str) -> Self {
        Self { node: node.to_owned(), families: BTreeMap::new() }
    }

    /// Sets `kube_ovn_NAME`, with the label `hostname` unless one is given.
    pub(crate) fn set(&mut self, name: &str, pairs: &[(&'static str, &str)], value: impl Into<f64>) {
        let mut labels = labels(pairs);
        if !pairs.iter().any(|(name, _)| *name == "hostname") {
            labels.insert(0, ("hostname", self.node.clone()));
        }
        self.families.entry(format!("kube_ovn_{name}")).or_default().get_or_create(&labels).set(value.into());
    }

    /// Sets `pinger_NAME`.
    pub(crate) fn set_pinger(&mut self, name: &str, value: impl Into<f64>) {
        let labels = labels(&[("nodeName", &self.node)]);
        self.families.entry(format!("pinger_{name}")).or_default().get_or_create(&labels).set(value.into());
    }

    pub(crate) fn file_size(&mut self, database: &str, path: &str) {
        if let Ok(file) = std::fs::metadata(path) {
            self.set("db_file_size_bytes", &[("db_name", database)], file.len() as f64);
        }
    }

    pub(crate) fn into_registry(self) -> Registry {
        let mut registry = Registry::default();
        for (name, family) in self.families {
            registry.register(&name, name.replace('_', " "), family);
        }
        registry
    }
}

/// Selects columns of a table. A failure is logged and gives `None`.
pub(crate) async fn select(socket: &str, database: &str, table: &str, columns: &str) -> Option<Vec<Value>> {
    let columns: Vec<_> = columns.split(' ').collect();
    let query =
        json!([database, {"op": "select", "table": table, "where": [], "columns": columns}]).to_string();
    let run = async {
        let mut client = Command::new("ovsdb-client");
        let output =
            client.args(["--timeout=10", "--no-leader-only", "query", socket, &query]).output().await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Result::<_>::Ok(serde_json::from_value(
            serde_json::from_slice::<Value>(&output.stdout)?[0]["rows"].take(),
        )?)
    };
    run.await.map_err(|error| tracing::warn!("failed to read {table}: {error:#}")).ok()
}

/// A string or UUID. An empty optional value gives "".
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().or(value[1].as_str()).unwrap_or_default()
}

/// The value of a key in an OVSDB map.
pub(crate) fn entry<'a>(map: &'a Value, key: &str) -> &'a Value {
    map[1].as_array().into_iter().flatten().find(|pair| pair[0] == key).map_or(&Value::Null, |pair| &pair[1])
}

/// The elements of an OVSDB set, which is written as the element itself if there is one.
pub(crate) fn elements(set: &Value) -> &[Value] {
    set[1].as_array().filter(|_| set[0] == "set").map_or(std::slice::from_ref(set), Vec::as_slice)
}
