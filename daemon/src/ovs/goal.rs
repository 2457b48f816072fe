//! Records the target QoS of a port during a two-step update.
//!
//! It is stored in an external ID of the interface, in the same transaction as the intermediate rows. After a crash
//! the next daemon finds it there, even if the pod's annotations have become invalid.

use ovsdb::{Atom, Operation};

use super::qos::PortQos;
use super::view::Interface;

/// The limits, as JSON.
const KEY: &str = "limits_to_come";

pub(super) fn of(interface: &Interface) -> Option<PortQos> {
    serde_json::from_str(interface.external_id(KEY)?).ok()
}

/// Records `goal`; `None` removes it.
pub(super) fn set(interface: &Interface, goal: Option<&PortQos>, operations: &mut Vec<Operation>) {
    // Serializing numbers and strings cannot fail.
    let wanted = goal.and_then(|goal| serde_json::to_string(goal).ok());
    let row = Operation::mutate("Interface").by_uuid(interface.uuid());
    match (interface.external_id(KEY), wanted) {
        (Some(_), None) => operations.push(row.delete_map_keys("external_ids", [KEY]).build()),
        (now, Some(text)) if now != Some(&text) => {
            let pair = [(Atom::from(KEY), Atom::from(text.as_str()))].into_iter().collect();
            operations.push(row.set_map("external_ids", pair).build());
        }
        _ => {}
    }
}
