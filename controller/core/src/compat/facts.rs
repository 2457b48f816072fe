//! The released forms of facts. They leave out the rows of tables that [`Table`] does not name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use ovsdb::Value;
use serde::Serialize;

use super::mirror::Mirror;
use crate::model::compiled::{self as own, ColumnList, as_debug, shared};
pub use crate::model::compiled::{EventFact, Gate, Gone, Kind, MapColumn, NodeCondition, ObjectRef};
use crate::model::strings::StringMap;
use crate::model::view::SharedUnit;

mirror_enum! {
    /// A table of `OVN_Northbound`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    Table {
        NbGlobal,
        LogicalRouter,
        LogicalRouterPort,
        StaticRoute,
        Policy,
        LogicalSwitch,
        LogicalSwitchPort,
        PortGroup,
        AddressSet,
        Acl,
        DhcpOptions,
        HaChassisGroup,
        HaChassis,
        GatewayChassis,
        Bfd,
        LoadBalancer,
        ChassisTemplateVar,
        Meter,
        MeterBand,
        Nat,
        HealthCheck,
    }
}

impl Table {
    /// All tables, parents before their children.
    pub const ALL: [Table; 21] = [
        Self::NbGlobal,
        Self::LogicalRouter,
        Self::LogicalRouterPort,
        Self::StaticRoute,
        Self::Policy,
        Self::LogicalSwitch,
        Self::LogicalSwitchPort,
        Self::PortGroup,
        Self::AddressSet,
        Self::Acl,
        Self::DhcpOptions,
        Self::HaChassisGroup,
        Self::HaChassis,
        Self::GatewayChassis,
        Self::Bfd,
        Self::LoadBalancer,
        Self::ChassisTemplateVar,
        Self::Meter,
        Self::MeterBand,
        Self::Nat,
        Self::HealthCheck,
    ];

    /// The name in the database schema.
    pub fn name(self) -> &'static str {
        self.own().name()
    }

    /// The monitored columns.
    pub fn columns(self) -> &'static [&'static str] {
        self.own().columns()
    }
}

/// Columns that hold strong references to rows of other tables: parent, column, child.
pub const PARENT_COLUMNS: [(Table, &str, Table); 11] = [
    (Table::LogicalRouter, "policies", Table::Policy),
    (Table::LogicalRouter, "ports", Table::LogicalRouterPort),
    (Table::LogicalRouter, "static_routes", Table::StaticRoute),
    (Table::LogicalSwitch, "ports", Table::LogicalSwitchPort),
    (Table::LogicalSwitch, "acls", Table::Acl),
    (Table::PortGroup, "acls", Table::Acl),
    (Table::HaChassisGroup, "ha_chassis", Table::HaChassis),
    (Table::LogicalRouterPort, "gateway_chassis", Table::GatewayChassis),
    (Table::Meter, "bands", Table::MeterBand),
    (Table::LogicalRouter, "nat", Table::Nat),
    (Table::LoadBalancer, "health_check", Table::HealthCheck),
];

/// Set columns of weak references that units fill by memberships: holder, column,
/// element.
pub const MEMBER_COLUMNS: [(Table, &str, Table); 3] = [
    (Table::PortGroup, "ports", Table::LogicalSwitchPort),
    (Table::LogicalSwitch, "load_balancer", Table::LoadBalancer),
    (Table::LogicalRouter, "load_balancer", Table::LoadBalancer),
];

mirror_struct! {
    /// Identity of a row across databases and restarts: table and natural key.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    RowKey {
        table: Table,
        key: Arc<str>,
    }
}

impl RowKey {
    /// A key from its parts.
    pub fn new(table: Table, key: impl Into<Arc<str>>) -> Self {
        Self { table, key: key.into() }
    }
}

impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.own(), f)
    }
}

mirror_enum! {
    /// The desired state of one column.
    #[derive(Clone, Debug, PartialEq, Serialize)]
    Column {
        Whole(#[serde(serialize_with = "as_debug")] a: Value),
        Keys(a: StringMap),
        Initial(#[serde(serialize_with = "as_debug")] a: Value),
        Refs(a: BTreeSet<RowKey>),
        Map(a: Box<MapColumn>),
    }
}

impl Column {
    /// Manages these keys of a map.
    pub fn keys<K: AsRef<str>, V: AsRef<str>>(pairs: impl IntoIterator<Item = (K, V)>) -> Self {
        Self::Keys(shared(pairs))
    }

    /// A map with managed, initial and forbidden keys.
    pub fn map<K: AsRef<str>, V: AsRef<str>, I: AsRef<str>, J: AsRef<str>>(
        keys: impl IntoIterator<Item = (K, V)>,
        initial: impl IntoIterator<Item = (I, J)>,
        gone: Gone,
    ) -> Self {
        Self::Map(Box::new(MapColumn { keys: shared(keys), initial: shared(initial), gone }))
    }

    /// Manages these keys of a map, and removes the keys in `gone`.
    pub fn map_without<K: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (K, V)>,
        gone: &'static [&'static str],
    ) -> Self {
        let gone = Gone::Keys(gone);
        Self::Map(Box::new(MapColumn { keys: shared(pairs), initial: StringMap::new(), gone }))
    }
}

/// Columns by name, sorted.
pub type Columns = ColumnList<Column>;

impl Mirror<own::Columns> for Columns {
    fn own(&self) -> own::Columns {
        let mut columns = own::Columns::default();
        for (name, column) in self {
            columns.insert(name, column.own());
        }
        columns
    }

    fn released(own: &own::Columns) -> Option<Self> {
        let mut columns = Self::default();
        for (name, column) in own {
            columns.insert(name, Column::released(column)?);
        }
        Some(columns)
    }
}

mirror_struct! {
    /// A row that must exist with these columns.
    #[derive(Clone, Debug, PartialEq, Serialize)]
    RowFact {
        row: RowKey,
        parent: Option<(RowKey, &'static str)>,
        columns: Columns,
    }
}

mirror_struct! {
    /// One element of a set column of references: `element` is in `row.column`.
    /// The row itself is stated by another fact (maybe of another unit).
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    MemberFact {
        row: RowKey,
        column: &'static str,
        element: RowKey,
    }
}

mirror_struct! {
    /// One map entry or string element in a row that many units share: a VIP of a load balancer,
    /// an address of an address set. Another fact states the row itself.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    EntryFact {
        row: RowKey,
        key: Arc<str>,
        value: Option<Arc<str>>,
    }
}

mirror_enum! {
    /// Protects rows from garbage collection while their object exists but cannot be compiled, for example after
    /// an invalid edit. Their references and memberships stay too.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    Keep {
        Row(a: RowKey),
        Marked(a: Table, b: &'static str, c: Arc<str>),
        Entry(a: Table, b: Arc<str>),
    }
}

mirror_struct! {
    /// The output of one unit.
    #[derive(Clone, Debug, Default, PartialEq, Serialize)]
    Facts {
        rows: Vec<RowFact>,
        members: Vec<MemberFact>,
        kube: Vec<KubeFact>,
        events: Vec<EventFact>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        keeps: Vec<Keep>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        entries: Vec<EntryFact>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        needs: Vec<Arc<SharedUnit>>,
        ..Default::default()
    }
}

mirror_struct! {
    /// Desired fields of a Kubernetes object. Only these are written, by a merge patch guarded by the UID.
    #[derive(Clone, Debug, PartialEq, Serialize)]
    KubeFact {
        object: ObjectRef,
        uid: Option<Arc<str>>,
        gate: Gate,
        fields: Fields,
    }
}

mirror_enum! {
    /// The content of a [`KubeFact`].
    #[derive(Clone, Debug, PartialEq, Serialize)]
    Fields {
        Annotations(a: BTreeMap<Arc<str>, Option<Arc<str>>>),
        AnnotationsOnce {
            marker: Arc<str>,
            values: BTreeMap<Arc<str>, Arc<str>>,
        },
        Labels(a: BTreeMap<Arc<str>, Arc<str>>),
        Finalizer(a: bool),
        Status(a: BTreeMap<Arc<str>, serde_json::Value>),
        Spec(a: BTreeMap<Arc<str>, serde_json::Value>),
        Condition {
            r#type: Arc<str>,
            status: bool,
            reason: Arc<str>,
            message: Arc<str>,
        },
        NodeConditions(a: Vec<NodeCondition>),
        Object(a: serde_json::Value),
        Created(a: serde_json::Value),
        Absent,
        AcceptedSpec(a: serde_json::Value),
        Applied(a: serde_json::Value),
    }
}
