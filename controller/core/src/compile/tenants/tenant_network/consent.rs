//! Binds each entry of `sharedWith`, `peers` and `join` to the namespace that first had the name.
//!
//! The record is in the network's status, which tenants cannot write. It ends when the entry is removed.

use serde_json::{Value, json};

use crate::compile::build::{report, rows};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate};
use crate::model::isolation::NOT_ADMITTED;
use crate::model::watched::TenantNetwork;

fn namespace_of(entry: &str) -> &str {
    entry.split('/').next().unwrap_or(entry)
}

fn recorded<'a>(network: &'a TenantNetwork, entry: &str) -> Option<&'a str> {
    let consent = network.status.consents.iter().find(|consent| consent.name == entry)?;
    Some(&consent.namespace_uid)
}

/// Whether an entry of the network's spec still names the namespace that its author meant.
pub(super) fn holds(view: &dyn View, network: &TenantNetwork, entry: &str) -> bool {
    let current = view.namespace(namespace_of(entry));
    current.is_some_and(|current| recorded(network, entry).is_none_or(|uid| *uid == *current))
}

/// States the record, and warns about the entries that have lapsed.
pub(super) fn record(view: &dyn View, network: &TenantNetwork, facts: &mut Facts) {
    let spec = &network.spec;
    let object = report::reference(network);
    let mut consents = Vec::new();
    for entry in spec.shared_with.iter().chain(&spec.peers).chain([&spec.join]) {
        let namespace = namespace_of(entry);
        let current = view.namespace(namespace);
        let Some(uid) = recorded(network, entry).or(current.as_deref()) else { continue };
        consents.push(json!({ "name": entry, "namespaceUID": uid }));
        if current.as_deref().is_some_and(|current| current != uid) {
            let remedy = if spec.join.is_empty() {
                "remove the entry and add it again"
            } else {
                "recreate this network"
            };
            let message = format!(
                "namespace {namespace} was recreated, so {entry} has no effect; to agree again, {remedy}"
            );
            rows::warning(facts, &object, &network.meta.uid, NOT_ADMITTED, &message);
        }
    }
    let status = Fields::Status([("consents".into(), Value::Array(consents))].into());
    rows::kube(facts, &object, &network.meta.uid, Gate::Now, status);
}
