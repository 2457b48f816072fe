//! Attaches the meters that the core writes to their switches and routers, through `Copp` rows.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use controller_core::compile::meters::{PREFIX, SHARED_PREFIX, SHARED_SETS, copp_meters, copp_name};
use controller_core::model::compiled::Table;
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
        options = options.table(table.name(), ["name", "copp", "external_ids"]);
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
    /// The shared `Copp` rows, as of the last plan.
    shared: Vec<Uuid>,
}

impl Reconciler for Index {
    const TASK: &'static str = "attach control plane meters";
    /// Subnets often come in bulk, and each transaction costs a stock northd a full recompute.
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
        let following = self.related.range(SHARED_PREFIX.to_owned()..);
        let shared = following.take_while(|(name, _)| name.starts_with(SHARED_PREFIX));
        let mut shared = Vec::from_iter(shared.flat_map(|(_, related)| related.copp.keys().copied()));
        // The first few must not get all holders.
        if shared.len() < SHARED_SETS {
            shared.clear();
        }
        if self.shared != shared {
            self.shared = shared;
            self.changed.extend(self.related.keys().cloned());
        }
        let mut operations = Vec::new();
        self.changed.retain(|name| {
            let needed =
                self.related.get(name).map(|related| related.plan(name, &self.shared)).unwrap_or_default();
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
    fn plan(&self, name: &str, shared: &[Uuid]) -> Vec<Operation> {
        let exists = |meter: &str| self.meters.values().any(|row| row.str("name") == Some(meter));
        let is_wanted = !self.holders.is_empty() || name.starts_with(SHARED_PREFIX);
        if !is_wanted || !copp_meters(name).all(|(_, meter)| exists(&meter)) {
            let deletions = self.copp.keys().map(|uuid| Operation::delete(COPP).by_uuid(*uuid).build());
            return deletions.chain(self.share(shared)).collect();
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
        let lacking =
            self.holders.values().filter(|holder| attached(holder).is_none_or(|copp| shared.contains(&copp)));
        write.into_iter().chain(lacking.map(|holder| attach(holder, uuid))).collect()
    }

    /// Gives Weir's switches and routers one of the shared rows at random, so that a tenant cannot choose its neighbors.
    fn share(&self, shared: &[Uuid]) -> impl Iterator<Item = Operation> {
        let lacks = |holder: &&Arc<Row>| {
            holder.map_get("external_ids", "vendor") == Some(crds::keys::VENDOR)
                && attached(holder).is_none_or(|copp| self.copp.contains_key(&copp))
        };
        self.holders.values().filter(lacks).filter_map(|holder| {
            let hash = RandomState::new().hash_one(holder.uuid) as usize;
            Some(attach(holder, shared[hash.checked_rem(shared.len())?]))
        })
    }
}

fn attached(holder: &Row) -> Option<Uuid> {
    holder.get("copp")?.set_uuids().next()
}

fn attach(holder: &Row, copp: Uuid) -> Operation {
    Operation::update(&**holder.table()).by_uuid(holder.uuid).column("copp", Value::uuids([copp])).build()
}
