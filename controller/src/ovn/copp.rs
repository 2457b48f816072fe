//! Attaches the meters that the core writes to their switches and routers, through `Copp` rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use controller_core::compile::meters::{PREFIX, copp_meters, copp_name};
use controller_core::model::facts::Table;
use ovsdb::{Operation, Options, Replica, Row, RowChange, Uuid, Value};

use super::reconcile::{self, Reconciler};
use crate::flags::settings::Settings;
use crate::kube::leader_election::LeaderGuard;

const COPP: &str = "Copp";
const HOLDERS: [Table; 2] = [Table::LogicalSwitch, Table::LogicalRouter];

pub(crate) fn options(settings: &Settings) -> Result<Options, String> {
    let mut options = super::northbound_options(settings)?
        .table(COPP, ["name", "meters"])
        .table(Table::Meter.name(), ["name"]);
    for table in HOLDERS {
        options = options.table(table.name(), ["name", "copp"]);
    }
    Ok(options)
}

pub(crate) async fn run(options: Options, authority: LeaderGuard) {
    reconcile::run(options, Index::default(), move || authority.epoch()).await;
}

/// The rows that belong to one `Copp` name.
#[derive(Default)]
struct Related {
    copp: BTreeMap<Uuid, Arc<Row>>,
    holders: BTreeMap<Uuid, Arc<Row>>,
    meters: BTreeMap<Uuid, Arc<Row>>,
}

/// The rows by `Copp` name, so that a change costs the same among thousands of switches.
#[derive(Default)]
struct Index {
    related: BTreeMap<String, Related>,
    /// The names to compare next.
    changed: BTreeSet<String>,
}

impl Reconciler for Index {
    const TASK: &'static str = "attach control plane meters";
    /// Subnets often come in bulk, and each transaction costs northd a full recompute.
    const DEBOUNCE: Duration = Duration::from_millis(20);

    fn replaced(&mut self, replica: &Replica) {
        *self = Self::default();
        let tables = [COPP, Table::Meter.name()].into_iter().chain(HOLDERS.map(Table::name));
        for row in tables.filter_map(|table| replica.table(table)).flat_map(|table| table.rows()) {
            self.set(row, true);
        }
    }

    fn changed(&mut self, change: &RowChange) {
        change.old.iter().for_each(|row| self.set(row, false));
        change.new.iter().for_each(|row| self.set(row, true));
    }

    /// The writes for the changed names. A name is compared again until it needs none.
    fn plan(&mut self, _: &Replica) -> Option<Vec<Operation>> {
        let mut operations = Vec::new();
        self.changed.retain(|name| {
            let needed = self.related.get(name).map(|related| related.plan(name)).unwrap_or_default();
            let open = !needed.is_empty();
            operations.extend(needed);
            open
        });
        Some(operations)
    }
}

impl Index {
    fn set(&mut self, row: &Arc<Row>, present: bool) {
        let table = &**row.table();
        let name = row.str("name").unwrap_or_default();
        let holder = HOLDERS.into_iter().find(|holder| holder.name() == table);
        let name = match holder {
            Some(table) => copp_name(table, name),
            None if table == COPP => name.to_owned(),
            None => name.rsplit_once('_').unwrap_or_default().0.to_owned(),
        };
        if !name.starts_with(PREFIX) {
            return;
        }
        let related = self.related.entry(name.clone()).or_default();
        let rows = match holder {
            Some(_) => &mut related.holders,
            None if table == COPP => &mut related.copp,
            None => &mut related.meters,
        };
        if present {
            rows.insert(row.uuid, row.clone());
        } else {
            rows.remove(&row.uuid);
        }
        if related.copp.is_empty() && related.holders.is_empty() && related.meters.is_empty() {
            self.related.remove(&name);
            self.changed.remove(&name);
        } else {
            self.changed.insert(name);
        }
    }
}

impl Related {
    /// A switch or router that has someone else's `Copp` row keeps it.
    fn plan(&self, name: &str) -> Vec<Operation> {
        let exists = |meter: &str| self.meters.values().any(|row| row.str("name") == Some(meter));
        if self.holders.is_empty() || !copp_meters(name).all(|(_, meter)| exists(&meter)) {
            return self.copp.keys().map(|uuid| Operation::delete(COPP).by_uuid(*uuid).build()).collect();
        }
        let meters = Value::string_map(copp_meters(name));
        let copp = self.copp.values().next();
        let uuid = copp.map_or_else(Uuid::new_v4, |row| row.uuid);
        let write = match copp {
            None => {
                Some(Operation::insert(COPP).uuid(uuid).column("name", name).column("meters", meters).build())
            }
            Some(row) if row.get("meters") == Some(&meters) => None,
            Some(_) => Some(Operation::update(COPP).by_uuid(uuid).column("meters", meters).build()),
        };
        let lacks =
            |holder: &&Arc<Row>| holder.get("copp").is_some_and(|copp| copp.set_uuids().next().is_none());
        let attach = self.holders.values().filter(lacks).map(|holder| {
            Operation::update(&**holder.table())
                .by_uuid(holder.uuid)
                .column("copp", Value::uuids([uuid]))
                .build()
        });
        write.into_iter().chain(attach).collect()
    }
}
