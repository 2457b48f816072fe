//! One poll's gauges.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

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
