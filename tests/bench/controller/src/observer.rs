//! Records when the results of a controller's work appear and disappear.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::Result;
use ovsdb::{Endpoint, Event, EventStream, Options, Row, RowChange, Session};
use tokio::task::JoinSet;

use crate::api::{Api, IPS, PODS};

/// A result that the benchmark waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Mark {
    /// The `routed` annotation of a pod, by the name of its port.
    Routed(String),
    IpObject(String),
    Port(String),
    /// A VIP with a backend.
    Vip(String),
    /// A port group with ACLs.
    Policy(String),
    /// A port in the southbound database.
    Binding(String),
}

#[derive(Default)]
pub(crate) struct Seen {
    /// Whether each mark is present, and since when.
    marks: HashMap<Mark, (bool, Instant)>,
    /// How many rows have each mark. A VIP that moves to another load balancer is briefly in both.
    holders: HashMap<Mark, i32>,
    /// ACL rows inserted, changed or deleted.
    pub(crate) acl_changes: u64,
}

impl Seen {
    fn set(&mut self, mark: Mark, present: bool) {
        if self.marks.get(&mark).is_none_or(|(old, _)| *old != present) {
            self.marks.insert(mark, (present, Instant::now()));
        }
    }

    /// When the last of `marks` reached the state `present`, if all have.
    pub(crate) fn reached(&self, marks: &[Mark], present: bool) -> Option<Instant> {
        let time = |mark| self.marks.get(mark).filter(|(state, _)| *state == present).map(|(_, at)| *at);
        marks.iter().map(time).collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    fn row(&mut self, change: &RowChange) {
        self.acl_changes += u64::from(&*change.table == "ACL");
        let [old, new] = [&change.old, &change.new].map(|row| row.as_deref().map(marks).unwrap_or_default());
        old.difference(&new).for_each(|mark| self.count(mark, -1));
        new.difference(&old).for_each(|mark| self.count(mark, 1));
    }

    fn count(&mut self, mark: &Mark, step: i32) {
        let holders = self.holders.entry(mark.clone()).or_default();
        *holders += step;
        let is_present = *holders > 0;
        self.set(mark.clone(), is_present);
    }
}

fn marks(row: &Row) -> HashSet<Mark> {
    let name = row.str("name").unwrap_or_default().to_owned();
    match &**row.table() {
        "Logical_Switch_Port" => [Mark::Port(name)].into(),
        "Port_Binding" => [Mark::Binding(row.str("logical_port").unwrap_or_default().into())].into(),
        "Port_Group" if row.get("acls").is_some_and(|acls| !acls.is_empty()) => [Mark::Policy(name)].into(),
        "Load_Balancer" => {
            let vips = row.get("vips").into_iter().flat_map(ovsdb::Value::map_strings);
            vips.filter(|(_, backends)| !backends.is_empty()).map(|(vip, _)| Mark::Vip(vip.into())).collect()
        }
        _ => HashSet::new(),
    }
}

pub(crate) struct Observer {
    seen: Arc<Mutex<Seen>>,
    watches: JoinSet<Result<()>>,
    pub(crate) session: Session,
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn record_rows(_session: Session, mut events: EventStream, seen: Arc<Mutex<Seen>>) -> Result<()> {
    while let Some(event) = events.next().await {
        if let Event::Replaced { changes, .. } | Event::Updated { changes, .. } = event {
            changes.iter().for_each(|change| lock(&seen).row(change));
        }
    }
    anyhow::bail!("a database session ended")
}

impl Observer {
    pub(crate) fn start(api: &Api, northbound: Vec<Endpoint>) -> Self {
        let seen = Arc::<Mutex<Seen>>::default();
        let mut watches = JoinSet::new();
        for path in [PODS, IPS] {
            let (api, seen) = (api.clone(), seen.clone());
            watches.spawn(async move {
                api.watch(path, |event| {
                    let (exists, object) = (event.r#type != "DELETED", event.object.metadata);
                    if path == IPS {
                        return lock(&seen).set(Mark::IpObject(object.name), exists);
                    }
                    let port = format!("{}.{}", object.name, object.namespace);
                    lock(&seen).set(Mark::Routed(port), exists && object.routed());
                })
                .await
            });
        }
        let options = Options::new(northbound, "OVN_Northbound")
            .table("Logical_Switch_Port", ["name"])
            .table("Port_Group", ["name", "acls"])
            .table("Load_Balancer", ["vips"])
            .table("ACL", ["priority", "direction", "match", "action"]);
        let (session, events) = Session::connect(options);
        watches.spawn(record_rows(session.clone(), events, seen.clone()));
        Self { seen, watches, session }
    }

    /// Also records [`Mark::Binding`].
    pub(crate) fn watch_southbound(&mut self, server: Endpoint) {
        let options = Options::new(vec![server], "OVN_Southbound").table("Port_Binding", ["logical_port"]);
        let (session, events) = Session::connect(options);
        self.watches.spawn(record_rows(session, events, self.seen.clone()));
    }

    /// What was seen so far, or the error of a watch.
    pub(crate) fn seen(&mut self) -> Result<MutexGuard<'_, Seen>> {
        self.watches.try_join_next().transpose()?.transpose()?;
        Ok(lock(&self.seen))
    }
}
