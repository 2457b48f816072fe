//! Notes of interfaces of running pods that are being made again.
//!
//! The port's row is all that tells how an interface was made, and it goes for a moment where ovs-vswitchd has to let go of
//! a device; and who finds row and device does not see whether the pod's side was brought to its end. So before anything
//! is touched what the row says is written into `Open_vSwitch:external_ids`, and goes when all is done: an agent that dies
//! in between finds there what to do when it starts again. Pure. (An ADD needs none: the runtime repeats it, or takes the
//! sandbox away.)

use std::collections::BTreeMap;

use ovsdb::Operation;

use super::origin::{Origin, request_from};
use super::{NETNS_ID, names};
use crate::ovs::{PlanError, PortSpec, View, plan};

/// Keys of notes begin like that; the port's name follows.
const KEY: &str = "weir-port-";
/// What of a note is the row's column `type`.
const KIND: &str = "type";
/// What of a note are its limits, as JSON.
const LIMITS: &str = "limits";

/// An interface that is to be made again.
pub(super) struct Note {
    pub(super) port: String,
    pub(super) origin: Origin,
}

/// Notes an interface by its port.
///
/// # Errors
/// Without a root row.
pub(super) fn write(view: &View, spec: &PortSpec) -> Result<Vec<Operation>, PlanError> {
    let mut marks = spec.external_ids.clone();
    marks.insert(KIND.to_owned(), spec.kind.clone());
    // Strings and numbers always make JSON.
    let limits = spec.qos.as_ref().and_then(|qos| serde_json::to_string(qos).ok());
    marks.extend(limits.map(|limits| (LIMITS.to_owned(), limits)));
    let text = serde_json::to_string(&marks).unwrap_or_default();
    plan::set_root_external_ids(view, &BTreeMap::from([(format!("{KEY}{}", spec.name), text)]))
}

/// Takes the notes of ports away.
pub(super) fn erase<'a>(view: &View, ports: impl Iterator<Item = &'a str>) -> Vec<Operation> {
    let keys: Vec<String> = ports.map(|port| format!("{KEY}{port}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    plan::delete_root_external_ids(view, &keys).unwrap_or_default()
}

/// Ports of all notes, also of those that can't be read.
pub(crate) fn ports(view: &View) -> impl Iterator<Item = String> {
    view.root_external_ids().filter_map(|(key, _)| key.strip_prefix(KEY).map(str::to_owned))
}

/// All notes.
pub(super) fn all(view: &View) -> impl Iterator<Item = Note> {
    view.root_external_ids().filter_map(|(key, text)| {
        let port = key.strip_prefix(KEY)?.to_owned();
        let marks: BTreeMap<String, String> = serde_json::from_str(text).ok()?;
        let origin = Origin {
            request: request_from(|key| marks.get(key).cloned())?,
            namespace: marks.get(NETNS_ID).cloned(),
            internal: marks.get(KIND).is_some_and(|kind| kind == "internal"),
            // Older agents wrote none.
            limits: marks.get(LIMITS).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default(),
        };
        Some(Note { port, origin })
    })
}

/// The noted ports of one interface.
pub(super) fn of(view: &View, container_id: &str, if_name: &str) -> impl Iterator<Item = String> {
    let own = move |note: &Note| {
        let request = &note.origin.request;
        request.container_id == container_id && request.if_name == names::in_pod(if_name)
    };
    all(view).filter(own).map(|note| note.port)
}
