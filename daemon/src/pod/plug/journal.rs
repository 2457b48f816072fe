//! A write-ahead journal for repairs of pod interfaces.
//!
//! The port's row is the only record of how an interface was created, and a repair may have to remove it briefly.
//! Nor does the row show whether the pod side was fully configured. So the row is copied to
//! `Open_vSwitch:external_ids` before a repair and erased after it, which lets a restarted daemon finish the job.
//! ADD needs no journal, because the runtime retries it or deletes the sandbox.

use std::collections::BTreeMap;

use ovsdb::Operation;

use super::origin::{Origin, request_from};
use super::{ATTACHED, NETNS_ID, names};
use crate::ovs::{PlanError, PortSpec, View, plan};

/// The key prefix; the port name follows.
const KEY: &str = "weir-port-";
/// The entry field that holds the row's `type`.
const KIND: &str = "type";
/// The entry field that holds the limits, as JSON.
const LIMITS: &str = "limits";

/// A journal entry: an interface under repair.
pub(super) struct Entry {
    pub(super) port: String,
    pub(super) origin: Origin,
}

/// Writes the entry for a port.
///
/// # Errors
/// If the database has no root row.
pub(super) fn write(view: &View, spec: &PortSpec) -> Result<Vec<Operation>, PlanError> {
    let mut external_ids = spec.external_ids.clone();
    external_ids.insert(KIND.to_owned(), spec.kind.clone());
    // Serializing strings and numbers cannot fail.
    let limits = spec.qos.as_ref().and_then(|qos| serde_json::to_string(qos).ok());
    external_ids.extend(limits.map(|limits| (LIMITS.to_owned(), limits)));
    let text = serde_json::to_string(&external_ids).unwrap_or_default();
    plan::set_root_external_ids(view, &BTreeMap::from([(format!("{KEY}{}", spec.name), text)]))
}

/// Erases the entries of `ports`.
pub(super) fn erase<'a>(view: &View, ports: impl Iterator<Item = &'a str>) -> Vec<Operation> {
    let keys: Vec<String> = ports.map(|port| format!("{KEY}{port}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    plan::delete_root_external_ids(view, &keys).unwrap_or_default()
}

/// The ports of all entries, including unreadable ones.
pub(crate) fn ports(view: &View) -> impl Iterator<Item = String> {
    view.root_external_ids().filter_map(|(key, _)| key.strip_prefix(KEY).map(str::to_owned))
}

/// All readable entries.
pub(super) fn all(view: &View) -> impl Iterator<Item = Entry> {
    view.root_external_ids().filter_map(|(key, text)| {
        let port = key.strip_prefix(KEY)?.to_owned();
        let external_ids: BTreeMap<String, String> = serde_json::from_str(text).ok()?;
        let origin = Origin {
            request: request_from(|key| external_ids.get(key).cloned())?,
            namespace: external_ids.get(NETNS_ID).cloned(),
            attached: external_ids.get(ATTACHED).cloned(),
            internal: external_ids.get(KIND).is_some_and(|kind| kind == "internal"),
            // Absent in entries of older versions.
            limits: external_ids
                .get(LIMITS)
                .and_then(|json| serde_json::from_str(json).ok())
                .unwrap_or_default(),
        };
        Some(Entry { port, origin })
    })
}

/// The journalled ports of one interface.
pub(super) fn of(view: &View, container_id: &str, if_name: &str) -> impl Iterator<Item = String> {
    let own = move |entry: &Entry| {
        let request = &entry.origin.request;
        request.container_id == container_id && request.if_name == names::in_pod(if_name)
    };
    all(view).filter(own).map(|entry| entry.port)
}
