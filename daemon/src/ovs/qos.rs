//! Plans the rows that rate-limit a port: policing on its Interface, and a QoS with a Queue on its Port.
//!
//! OVS directions are the reverse of the pod's: OVS ingress is pod egress. Whether the kernel enforces the rows is
//! checked in `pod::qos`.

use std::collections::BTreeMap;

use ovsdb::{Atom, AtomMap, Operation, Row, Uuid, Value};

use super::goal;
use super::view::{Interface, View};

/// The QoS type for shaping.
pub(crate) const HTB: &str = "linux-htb";
/// The QoS type for delay and loss.
pub(crate) const NETEM: &str = "linux-netem";

/// Limits of one port, in the units of the columns.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct PortQos {
    /// `ingress_policing_rate` in kbit/s, 0 for none: what the pod sends.
    pub policing_rate: u32,
    /// `ingress_policing_burst` in kbit.
    pub policing_burst: u32,
    /// The QoS on the port: what the pod receives.
    pub discipline: Option<Discipline>,
}

/// The content of a QoS row.
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Discipline {
    /// `linux-htb` with queue 0.
    Htb {
        /// bit/s.
        max_rate: u64,
        /// Bytes.
        burst: u64,
    },
    /// `linux-netem`.
    Netem {
        /// Delay in µs, 0 for none.
        latency: u64,
        /// Its deviation in µs.
        jitter: u64,
        /// Packets that may wait, 0 for the kernel's default.
        limit: u64,
        /// Percent of packets that are lost.
        loss: f64,
    },
}

impl Discipline {
    /// Type of the QoS row.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Htb { .. } => HTB,
            Self::Netem { .. } => NETEM,
        }
    }

    /// `QoS:other_config`. Without a rate here, OVS would cap the queue at the link's nominal speed.
    fn config(&self) -> BTreeMap<String, String> {
        let pairs = match self {
            Self::Htb { max_rate, .. } => vec![("max-rate", max_rate.to_string())],
            Self::Netem { latency, jitter, limit, loss } => {
                let mut pairs: Vec<(&str, String)> =
                    [("latency", latency), ("jitter", jitter), ("limit", limit)]
                        .into_iter()
                        .filter(|(_, value)| **value > 0)
                        .map(|(key, value)| (key, value.to_string()))
                        .collect();
                if *loss > 0.0 {
                    pairs.push(("loss", loss.to_string()));
                }
                pairs
            }
        };
        pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// `Queue:other_config` of queue 0, in bit/s and bits.
    ///
    /// Above `min-rate` a queue borrows from the root class, whose bucket holds one packet. That would disable the
    /// burst, and every late timer on a busy node would lower the rate.
    fn queue(&self) -> Option<BTreeMap<String, String>> {
        let Self::Htb { max_rate, burst } = self else { return None };
        Some(BTreeMap::from([
            ("max-rate".to_owned(), max_rate.to_string()),
            ("min-rate".to_owned(), max_rate.to_string()),
            ("burst".to_owned(), burst.saturating_mul(8).to_string()),
        ]))
    }
}

/// The managed `other_config` keys; others are left alone.
const CONFIG_KEYS: [&str; 5] = ["max-rate", "latency", "jitter", "limit", "loss"];
const QUEUE_KEYS: [&str; 3] = ["max-rate", "min-rate", "burst"];

/// The external IDs that identify the owner of QoS and Queue rows.
pub(super) fn owner_ids(external_id: impl Fn(&str) -> Option<String>) -> BTreeMap<String, String> {
    let mut owner_ids = BTreeMap::new();
    if let Some(id) = external_id("iface-id") {
        owner_ids.insert("iface-id".to_owned(), id);
    }
    if let (Some(namespace), Some(name)) = (external_id("pod_namespace"), external_id("pod_name")) {
        owner_ids.insert("pod".to_owned(), format!("{namespace}/{name}"));
    }
    owner_ids
}

/// Inserts the rows of a discipline; the port has to refer to the QoS returned.
pub(super) fn insert(
    discipline: &Discipline,
    owner_ids: &BTreeMap<String, String>,
    operations: &mut Vec<Operation>,
) -> Uuid {
    let qos = Uuid::new_v4();
    let mut row = Operation::insert("QoS")
        .uuid(qos)
        .column("type", discipline.kind())
        .column("other_config", string_map(&discipline.config()))
        .column("external_ids", string_map(owner_ids));
    if let Some(config) = discipline.queue() {
        row = row.column("queues", Value::Map(insert_queue(&config, owner_ids, operations)));
    }
    operations.push(row.build());
    qos
}

/// Makes a queue. Returns it as queue 0 of a QoS.
fn insert_queue(
    config: &BTreeMap<String, String>,
    owner_ids: &BTreeMap<String, String>,
    operations: &mut Vec<Operation>,
) -> AtomMap {
    let queue = Uuid::new_v4();
    operations.push(
        Operation::insert("Queue")
            .uuid(queue)
            .column("other_config", string_map(config))
            .column("external_ids", string_map(owner_ids))
            .build(),
    );
    [(Atom::from(0i64), Atom::from(queue))].into_iter().collect()
}

/// The limits in a port's managed rows, or the target recorded by [`set_first`].
pub fn of(view: &View, name: &str) -> PortQos {
    if let Some(goal) = view.interface(name).as_ref().and_then(goal::of) {
        return goal;
    }
    let policing = |column| {
        let value = view.interface(name)?.column(column).and_then(Value::as_i64)?;
        u32::try_from(value).ok()
    };
    PortQos {
        policing_rate: policing("ingress_policing_rate").unwrap_or_default(),
        policing_burst: policing("ingress_policing_burst").unwrap_or_default(),
        discipline: view.port(name).and_then(|port| discipline_of(view, port)),
    }
}

fn discipline_of(view: &View, port: &Row) -> Option<Discipline> {
    let qos = qos_of(view, port).filter(|qos| is_managed(qos))?;
    match qos.str("type")? {
        HTB => {
            let queue = first_queue(view, qos)?;
            let burst = number(queue, "burst").unwrap_or_default();
            let burst = if is_legacy(queue) { burst } else { burst / 8 };
            Some(Discipline::Htb { max_rate: number(queue, "max-rate")?, burst })
        }
        NETEM => {
            let loss = qos.map_get("other_config", "loss").and_then(|text| text.parse().ok());
            let [latency, jitter, limit] =
                ["latency", "jitter", "limit"].map(|key| number(qos, key).unwrap_or_default());
            Some(Discipline::Netem { latency, jitter, limit, loss: loss.unwrap_or_default() })
        }
        _ => None,
    }
}

fn number(row: &Row, key: &str) -> Option<u64> {
    row.map_get("other_config", key)?.parse().ok()
}

fn first_queue<'a>(view: &'a View, qos: &Row) -> Option<&'a Row> {
    view.queue(&qos.map("queues")?.get(&Atom::from(0i64))?.as_uuid()?)
}

/// Whether Kube-OVN or an earlier release wrote the queue: without `min-rate`, and with the burst in bytes.
fn is_legacy(queue: &Row) -> bool {
    number(queue, "min-rate").is_none() && number(queue, "burst").is_some()
}

/// Sets the limits of an existing port.
pub(crate) fn set(view: &View, name: &str, wanted: &PortQos) -> Vec<Operation> {
    write(view, name, wanted, None)
}

/// Writes the intermediate limits `first` and records `wanted`, which [`of`] returns until the next [`set`].
pub(crate) fn set_first(view: &View, name: &str, first: &PortQos, wanted: &PortQos) -> Vec<Operation> {
    write(view, name, first, Some(wanted))
}

fn write(view: &View, name: &str, limits: &PortQos, goal: Option<&PortQos>) -> Vec<Operation> {
    let mut operations = Vec::new();
    if let Some(interface) = view.interface(name) {
        let owner_ids = owner_ids(|key| interface.external_id(key).map(str::to_owned));
        write_with_owner(view, name, &owner_ids, (limits, goal), &mut operations);
    }
    operations
}

/// Like [`of`], but `None` if the rows are neither in the form that [`set`] writes nor in the legacy one.
pub fn read(view: &View, name: &str) -> Option<PortQos> {
    let (port, interface) = (view.port(name)?, view.interface(name)?);
    let read = of(view, name);
    if goal::of(&interface).is_some() {
        return Some(read);
    }
    let qos = qos_of(view, port).filter(|qos| is_managed(qos));
    let unreadable = read.discipline.is_none() && qos.is_some();
    let legacy = qos.and_then(|qos| first_queue(view, qos)).is_some_and(is_legacy);
    (!unreadable && (legacy || set(view, name, &read).is_empty())).then_some(read)
}

/// The intermediate limits that ovs-vswitchd must apply before `wanted`, if any.
///
/// ovs-vswitchd does not pass changed `linux-netem` values to the kernel (`netem_qdisc_set` in `netdev-linux.c`), so
/// the old QoS has to be removed first. That takes a separate transaction, or it sees only one change.
pub fn before(view: &View, name: &str, wanted: &PortQos) -> Option<PortQos> {
    let config = wanted.discipline.filter(|discipline| discipline.kind() == NETEM)?.config();
    let qos =
        qos_of(view, view.port(name)?).filter(|qos| qos.str("type") == Some(NETEM) && is_managed(qos))?;
    let same = CONFIG_KEYS
        .iter()
        .all(|key| qos.map_get("other_config", key) == config.get(*key).map(String::as_str));
    (!same).then(|| PortQos { discipline: None, ..wanted.clone() })
}

/// Like [`set`], with explicit owner IDs.
pub(super) fn set_with_owner(
    view: &View,
    name: &str,
    owner_ids: &BTreeMap<String, String>,
    wanted: &PortQos,
    operations: &mut Vec<Operation>,
) {
    write_with_owner(view, name, owner_ids, (wanted, None), operations);
}

/// Writes the limits and records the target, if there is one.
fn write_with_owner(
    view: &View,
    name: &str,
    owner_ids: &BTreeMap<String, String>,
    (limits, goal): (&PortQos, Option<&PortQos>),
    operations: &mut Vec<Operation>,
) {
    if let (Some(port), Some(interface)) = (view.port(name), view.interface(name)) {
        set_policing(&interface, limits, operations);
        set_discipline(view, port, owner_ids, limits.discipline.as_ref(), operations);
        goal::set(&interface, goal, operations);
    }
}

fn set_policing(interface: &Interface, wanted: &PortQos, operations: &mut Vec<Operation>) {
    let mut columns = vec![
        ("ingress_policing_rate", Value::integer(i64::from(wanted.policing_rate))),
        ("ingress_policing_burst", Value::integer(i64::from(wanted.policing_burst))),
    ];
    columns.retain(|(column, value)| interface.column(column) != Some(value));
    if !columns.is_empty() {
        operations.push(Operation::update("Interface").by_uuid(interface.uuid()).columns(columns).build());
    }
}

/// The QoS of a port, if the port has one and it is there.
fn qos_of<'a>(view: &'a View, port: &Row) -> Option<&'a Row> {
    view.qos(&port.get("qos")?.set_uuids().next()?)
}

/// Whether Weir or Kube-OVN created this row.
fn is_managed(qos: &Row) -> bool {
    qos.map_get("external_ids", "iface-id").is_some() || qos.map_get("external_ids", "pod").is_some()
}

fn set_discipline(
    view: &View,
    port: &Row,
    owner_ids: &BTreeMap<String, String>,
    wanted: Option<&Discipline>,
    operations: &mut Vec<Operation>,
) {
    let present = qos_of(view, port);
    match (wanted, present) {
        (None, None) => {}
        (None, Some(qos)) if !is_managed(qos) => {}
        (None, Some(qos)) => {
            if !strip(view, qos, operations) {
                remove(view, port, operations);
            }
        }
        (Some(wanted), Some(qos)) if qos.str("type") == Some(wanted.kind()) && is_managed(qos) => {
            edit(view, qos, owner_ids, wanted, operations);
        }
        // Replace a QoS of another type. A foreign one is detached but not deleted.
        (Some(wanted), present) => {
            if present.is_some_and(is_managed) {
                remove(view, port, operations);
            }
            let uuid = insert(wanted, owner_ids, operations);
            operations.push(
                Operation::update("Port").by_uuid(port.uuid).column("qos", Value::uuids([uuid])).build(),
            );
        }
    }
}

/// Removes only the managed keys if the rows also hold foreign ones; returns `false` if they do not. A `linux-netem`
/// QoS is always removed whole (see [`before`]).
fn strip(view: &View, qos: &Row, operations: &mut Vec<Operation>) -> bool {
    if qos.str("type") == Some(NETEM) {
        return false;
    }
    let foreign = |row: &Row, managed_keys: &[&str]| {
        row.get("other_config")
            .into_iter()
            .flat_map(Value::map_strings)
            .any(|(key, _)| !managed_keys.contains(&key))
    };
    let queues = view.queues_of(&qos.uuid);
    let in_queues =
        queues.iter().any(|uuid| view.queue(uuid).is_some_and(|queue| foreign(queue, &QUEUE_KEYS)));
    if !in_queues && !foreign(qos, &CONFIG_KEYS) && queues.len() <= 1 {
        return false;
    }
    take_keys("QoS", qos, &CONFIG_KEYS, operations);
    for uuid in view.queues_of(&qos.uuid) {
        if let Some(queue) = view.queue(&uuid).filter(|queue| is_managed(queue)) {
            take_keys("Queue", queue, &QUEUE_KEYS, operations);
        }
    }
    true
}

fn take_keys(table: &str, row: &Row, keys: &[&str], operations: &mut Vec<Operation>) {
    let stale: Vec<&str> =
        keys.iter().copied().filter(|key| row.map_get("other_config", key).is_some()).collect();
    if !stale.is_empty() {
        operations
            .push(Operation::mutate(table).by_uuid(row.uuid).delete_map_keys("other_config", stale).build());
    }
}

/// Brings the rows of the same kind to the wanted values, key by key.
fn edit(
    view: &View,
    qos: &Row,
    owner_ids: &BTreeMap<String, String>,
    wanted: &Discipline,
    operations: &mut Vec<Operation>,
) {
    set_keys("QoS", qos, &wanted.config(), &CONFIG_KEYS, owner_ids, operations);
    let Some(config) = wanted.queue() else { return };
    match first_queue(view, qos) {
        Some(queue) => set_keys("Queue", queue, &config, &QUEUE_KEYS, owner_ids, operations),
        None => {
            let pairs = insert_queue(&config, owner_ids, operations);
            operations.push(Operation::mutate("QoS").by_uuid(qos.uuid).set_map("queues", pairs).build());
        }
    }
}

fn set_keys(
    table: &str,
    row: &Row,
    config: &BTreeMap<String, String>,
    managed_keys: &[&str],
    owner_ids: &BTreeMap<String, String>,
    operations: &mut Vec<Operation>,
) {
    let stale: Vec<&str> = managed_keys
        .iter()
        .copied()
        .filter(|key| !config.contains_key(*key) && row.map_get("other_config", key).is_some())
        .collect();
    if !stale.is_empty() {
        operations
            .push(Operation::mutate(table).by_uuid(row.uuid).delete_map_keys("other_config", stale).build());
    }
    for (column, wanted) in [("other_config", config), ("external_ids", owner_ids)] {
        if let Some(pairs) = super::plan::differing_keys(row, column, wanted) {
            operations.push(Operation::mutate(table).by_uuid(row.uuid).set_map(column, pairs).build());
        }
    }
}

/// Deletes a port's QoS and queues, which are root rows and not garbage-collected. The reference is cleared first,
/// because references are checked before the port is collected.
pub(super) fn remove(view: &View, port: &Row, operations: &mut Vec<Operation>) {
    let qos: Vec<Uuid> = port.get("qos").into_iter().flat_map(Value::set_uuids).collect();
    if qos.is_empty() {
        return;
    }
    operations.push(Operation::update("Port").by_uuid(port.uuid).column("qos", Value::empty_set()).build());
    for uuid in qos.iter().filter(|uuid| view.qos(uuid).is_none_or(is_managed)) {
        delete(view, uuid, operations);
    }
}

fn delete(view: &View, qos: &Uuid, operations: &mut Vec<Operation>) {
    operations.push(Operation::delete("QoS").by_uuid(*qos).build());
    let queues = view.queues_of(qos).into_iter();
    operations.extend(queues.map(|uuid| Operation::delete("Queue").by_uuid(uuid).build()));
}

/// Deletes pod QoS and Queue rows that nothing refers to, such as those left by a crash.
pub(crate) fn sweep(view: &View) -> Vec<Operation> {
    let used: std::collections::BTreeSet<Uuid> =
        view.ports().filter_map(|port| port.get("qos")).flat_map(Value::set_uuids).collect();
    let for_a_pod = |row: &Row| {
        row.map_get("external_ids", "pod").is_some() && row.map_get("external_ids", "iface-id").is_some()
    };
    let mut operations = Vec::new();
    let mut queued = std::collections::BTreeSet::new();
    for qos in view.all_qos() {
        let queues = view.queues_of(&qos.uuid);
        if used.contains(&qos.uuid) || !for_a_pod(qos) {
            queued.extend(queues);
        } else {
            operations.push(Operation::delete("QoS").by_uuid(qos.uuid).build());
        }
    }
    let orphans = view.all_queues().filter(|queue| for_a_pod(queue) && !queued.contains(&queue.uuid));
    operations.extend(orphans.map(|queue| Operation::delete("Queue").by_uuid(queue.uuid).build()));
    operations
}

fn string_map(map: &BTreeMap<String, String>) -> Value {
    Value::string_map(map.iter().map(|(key, value)| (key.as_str(), value.as_str())))
}

#[cfg(test)]
#[path = "qos_tests.rs"]
mod tests;
