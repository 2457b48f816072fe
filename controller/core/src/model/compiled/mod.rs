//! Facts: the output of compile, which commit and publish apply.
//!
//! A fact is a northbound row or part of one, a membership (one reference in a shared set column), an entry
//! (one string or map key in a shared column), or fields of a Kubernetes object. References use table and
//! natural key, and become UUIDs only at commit.

mod columns;
mod tables;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use ovsdb::Value;
use serde::Serialize;

use crate::model::projected::SharedUnit;
use crate::model::review::Explanation;
use crate::model::strings::StringMap;

pub use crate::model::kinds::Kind;
use crate::model::resource::Resource;
pub(crate) use columns::{ColumnList, shared};
pub(crate) use tables::{MEMBER_COLUMNS, PARENT_COLUMNS};
pub use tables::{Table, monitored_tables};

/// Identity of a row across databases and restarts: table and natural key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) struct RowKey {
    /// The table.
    pub(crate) table: Table,
    /// The natural key within the table, see [`Table`].
    pub(crate) key: Arc<str>,
}

impl RowKey {
    /// A key from its parts.
    pub(crate) fn new(table: Table, key: impl Into<Arc<str>>) -> Self {
        Self { table, key: key.into() }
    }

    /// The column that units fill with [`EntryFact`]s, if this row has one.
    pub(crate) fn entry_column(&self) -> Option<&'static str> {
        match self.table {
            Table::LoadBalancer => Some("vips"),
            Table::ChassisTemplateVar => Some("variables"),
            Table::AddressSet
                if [
                    SELECTOR_SET,
                    BLOCKED_SET,
                    CLUSTER_IP_SET,
                    LINK_SET,
                    VIP_SET,
                    PREVIOUS_SET,
                    RANGES_SET,
                    NODE_SET,
                    REPLY_SET,
                ]
                .iter()
                .any(|set| self.key.starts_with(set))
                    || crds::egress::owner_of_set(&self.key).is_some()
                    || (self.key.starts_with(SECURITY_GROUP) && self.key.contains(".associated.v")) =>
            {
                Some("addresses")
            }
            _ => None,
        }
    }
}

/// Name prefix of the address sets of selected pods.
pub(crate) const SELECTOR_SET: &str = "ovn.sel.";
/// Name prefix of the address sets that keep packets for tenants' CIDRs off the physical network.
pub(crate) const RANGES_SET: &str = "weir_ranges_";
/// Name prefix of the address sets of service links.
pub(crate) const LINK_SET: &str = "weir_link_";
/// Name prefix of the address sets of virtual IPs that leave through their node.
pub(crate) const VIP_SET: &str = "weir_distributed_vips";
/// Name prefix of the address sets of a node's pods that still use the previous plugin.
pub(crate) const PREVIOUS_SET: &str = "weir_previous.";
/// Name prefix of the address sets of the nodes' InternalIPs.
pub(crate) const NODE_SET: &str = "weir_node_addresses";
/// Name prefix of the address sets of the pods whose replies skip their EgressIP.
pub(crate) const REPLY_SET: &str = "weir_egress_replies.";
/// Name prefix of the address sets of block lists.
pub(crate) const BLOCKED_SET: &str = "weir_blocked_";
/// Name prefix of the port groups and address sets of SecurityGroups.
pub(crate) const SECURITY_GROUP: &str = "ovn.sg.";
/// Name prefix of the address sets of ClusterIPs.
pub(crate) const CLUSTER_IP_SET: &str = "weir_cluster_ips_";

impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.table.name(), self.key)
    }
}

/// The desired state of one column.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) enum Column {
    /// Weir manages the whole value.
    Whole(#[serde(serialize_with = "as_debug")] Value),
    /// Weir manages these map keys and leaves the others alone.
    Keys(StringMap),
    /// Only used when the row is inserted; an existing row keeps its own value
    /// (for instance the random MAC of a router port).
    Initial(#[serde(serialize_with = "as_debug")] Value),
    /// References to exactly these rows, and to no others.
    Refs(BTreeSet<RowKey>),
    /// A map with initial or forbidden keys. Boxed, since it is rare and large.
    Map(Box<MapColumn>),
}

pub(crate) type Columns = ColumnList<Column>;

/// The content of [`Column::Map`].
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct MapColumn {
    /// These keys have these values.
    pub keys: StringMap,
    /// Keys that are set if absent and otherwise left alone, such as random values.
    pub initial: StringMap,
    /// What must not be there.
    pub gone: Gone,
}

/// Keys that a map must not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Gone {
    /// These keys, unless they are set.
    Keys(&'static [&'static str]),
    /// All that are not named.
    Others,
}

impl Column {
    /// Manages these keys of a map.
    pub(crate) fn keys<K: AsRef<str>, V: AsRef<str>>(pairs: impl IntoIterator<Item = (K, V)>) -> Self {
        Self::Keys(shared(pairs))
    }

    /// A map with managed, initial and forbidden keys.
    pub(crate) fn map<K: AsRef<str>, V: AsRef<str>, I: AsRef<str>, J: AsRef<str>>(
        keys: impl IntoIterator<Item = (K, V)>,
        initial: impl IntoIterator<Item = (I, J)>,
        gone: Gone,
    ) -> Self {
        Self::Map(Box::new(MapColumn { keys: shared(keys), initial: shared(initial), gone }))
    }

    /// Manages these keys of a map, and removes the keys in `gone`.
    pub(crate) fn map_without<K: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (K, V)>,
        gone: &'static [&'static str],
    ) -> Self {
        let gone = Gone::Keys(gone);
        Self::Map(Box::new(MapColumn { keys: shared(pairs), initial: StringMap::new(), gone }))
    }
}

pub(crate) fn as_debug<S: serde::Serializer>(value: &Value, s: S) -> Result<S::Ok, S::Error> {
    s.collect_str(&format_args!("{value:?}"))
}

/// A row that must exist with these columns.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct RowFact {
    /// The row.
    pub(crate) row: RowKey,
    /// The row and column that hold the strong reference to it (`None` for
    /// root tables: routers, switches, port groups, `NB_Global`).
    pub(crate) parent: Option<(RowKey, &'static str)>,
    /// The managed columns by name.
    pub(crate) columns: Columns,
}

/// One element of a set column of references: `element` is in `row.column`.
/// The row itself is stated by another fact (maybe of another unit).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) struct MemberFact {
    /// The row that holds the set.
    pub(crate) row: RowKey,
    /// The column, for instance `ports` of a port group.
    pub(crate) column: &'static str,
    /// The row referred to.
    pub(crate) element: RowKey,
}

/// One map entry or string element in a row that many units share: a VIP of a load balancer,
/// an address of an address set. Another fact states the row itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) struct EntryFact {
    /// The row.
    pub(crate) row: RowKey,
    /// The map key or set element.
    pub(crate) key: Arc<str>,
    /// The value in a map; `None` in a set.
    pub(crate) value: Option<Arc<str>>,
}

/// Reference to a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct ObjectRef {
    /// The kind.
    pub kind: Kind,
    /// The namespace, empty for cluster-scoped kinds.
    pub namespace: Arc<str>,
    /// The name.
    pub name: Arc<str>,
}

/// By kind, namespace and name. Equal namespaces usually share their text, which then is not read.
impl Ord for ObjectRef {
    fn cmp(&self, other: &Self) -> Ordering {
        let compare = |left: &Arc<str>, right: &Arc<str>| {
            if Arc::ptr_eq(left, right) { Ordering::Equal } else { left.cmp(right) }
        };
        self.kind
            .cmp(&other.kind)
            .then_with(|| compare(&self.namespace, &other.namespace))
            .then_with(|| compare(&self.name, &other.name))
    }
}

impl PartialOrd for ObjectRef {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl ObjectRef {
    /// A cluster-scoped reference.
    pub fn cluster(kind: Kind, name: impl Into<Arc<str>>) -> Self {
        Self { kind, namespace: Arc::default(), name: name.into() }
    }
    /// A namespaced reference.
    pub fn namespaced(kind: Kind, namespace: impl Into<Arc<str>>, name: impl Into<Arc<str>>) -> Self {
        Self { kind, namespace: namespace.into(), name: name.into() }
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = Resource::of(self.kind).name;
        if self.namespace.is_empty() {
            write!(f, "{kind} {}", self.name)
        } else {
            write!(f, "{kind} {}/{}", self.namespace, self.name)
        }
    }
}

/// When a Kubernetes fact may be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum Gate {
    /// At once: error conditions, IP objects and finalizers.
    Now,
    /// Only after every row and membership of the same unit is in the replica.
    Committed,
}

/// The condition of a node in an object's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct NodeCondition {
    /// The node.
    pub node: Arc<str>,
    /// `True` or `False`.
    pub status: bool,
    /// CamelCase reason.
    pub reason: Arc<str>,
    /// Human-readable message that names the remedy.
    pub message: Arc<str>,
}

/// Desired fields of a Kubernetes object. Only these are written, by a merge patch guarded by the UID.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct KubeFact {
    /// The object.
    pub(crate) object: ObjectRef,
    /// The UID that the fact applies to; `None` for an object that it creates.
    pub(crate) uid: Option<Arc<str>>,
    /// When it may be written.
    pub(crate) gate: Gate,
    /// What must hold.
    pub(crate) fields: Fields,
}

/// The content of a [`KubeFact`].
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) enum Fields {
    /// Annotations: `Some` sets, `None` removes.
    Annotations(BTreeMap<Arc<str>, Option<Arc<str>>>),
    /// Annotations that are written until the object has `marker` set to `true`, as a pod's are until
    /// `routed`. Later changes are reported, not overwritten.
    AnnotationsOnce {
        /// The key whose value `true` ends the writing.
        marker: Arc<str>,
        /// Everything to write, the marker included.
        values: BTreeMap<Arc<str>, Arc<str>>,
    },
    /// Labels to set.
    Labels(BTreeMap<Arc<str>, Arc<str>>),
    /// The finalizer must be present (`true`) or absent.
    Finalizer(bool),
    /// Top-level fields of `status` (JSON), through the status subresource where
    /// the kind has one.
    Status(BTreeMap<Arc<str>, serde_json::Value>),
    /// Fields of `spec` that defaulting fills in.
    Spec(BTreeMap<Arc<str>, serde_json::Value>),
    /// One element of `status.conditions`, merged by type. Times are filled in
    /// by publish and only change with the content.
    Condition {
        /// `Ready`, `Validated`, `Error`, …
        r#type: Arc<str>,
        /// `True`, `False` or `Unknown`.
        status: bool,
        /// CamelCase reason. An empty one removes the condition.
        reason: Arc<str>,
        /// Human-readable message that names the remedy.
        message: Arc<str>,
    },
    /// The complete list of per-node `Ready` conditions. Times are as for [`Fields::Condition`].
    NodeConditions(Vec<NodeCondition>),
    /// A generated object with at least this metadata and spec. It is created, patched, and deleted once no
    /// unit wants it, provided it has Weir's finalizer.
    Object(serde_json::Value),
    /// An object that is created if missing and then belongs to the user, such as the default subnets and
    /// VPC.
    Created(serde_json::Value),
    /// The object must be deleted. Its finalizer is removed first, unless another fact holds it.
    Absent,
    /// `status.acceptedSpec` is exactly this.
    AcceptedSpec(serde_json::Value),
    /// A generated object for server-side apply. It is applied again when its `applied-hash` annotation,
    /// its replicas or its data differ.
    Applied(serde_json::Value),
}

/// An event on a Kubernetes object. Publish sends each distinct message once per cause.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct EventFact {
    /// The object it is about.
    pub object: ObjectRef,
    /// Its UID.
    pub uid: Option<Arc<str>>,
    /// Warning (`true`) or Normal.
    pub warning: bool,
    /// One of [`crate::model::reasons`].
    pub reason: Arc<str>,
    /// Message.
    pub message: Arc<str>,
    /// When it may be sent.
    pub gate: Gate,
}

/// Protects rows from garbage collection while their object exists but cannot be compiled, for example after
/// an invalid edit. Their references and memberships stay too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) enum Keep {
    /// One row.
    Row(RowKey),
    /// All rows of the table whose `external_ids` has this pair.
    Marked(Table, &'static str, Arc<str>),
    /// The entries with this key in all rows of the table.
    Entry(Table, Arc<str>),
}

/// The output of one unit.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Facts {
    /// Rows.
    pub(crate) rows: Vec<RowFact>,
    /// Memberships.
    pub(crate) members: Vec<MemberFact>,
    /// Kubernetes fields.
    pub(crate) kube: Vec<KubeFact>,
    /// Events.
    pub(crate) events: Vec<EventFact>,
    /// Rows to protect from garbage collection.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keeps: Vec<Keep>,
    /// Entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) entries: Vec<EntryFact>,
    /// Shared units that must exist for this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) needs: Vec<Arc<SharedUnit>>,
    /// Why the unit's object is not ready, for the webhook.
    #[serde(skip)]
    pub(crate) explanation: Option<Box<Explanation>>,
}
