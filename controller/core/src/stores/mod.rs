//! The object store and its indexes. It holds every kind but pods and IPs, which the world keeps
//! more compactly.
//!
//! The stores record what changes and [`StoreReader`] records what a unit reads, under the
//! same [`StoreKey`]s. Anything that combines several objects is derived in compile.

mod reader;
mod store;
mod tracked;

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::names;

use crate::model::facts::{Kind, ObjectRef, RowKey};
use crate::model::keys::{Name, PortName, ReadKey, StoreKey};
use crate::model::links::{self, Link};
use crate::model::objects::{Endpoints, Meta, Object};
use crate::model::verify::Differences;
use crate::selection::{Index, Selectable, Selection, targets};
pub use reader::StoreReader;
use store::Store;
pub(crate) use tracked::Tracked;

/// Label of an EndpointSlice that names its Service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// See [`Meta::age`].
type Age = (i64, Arc<str>, Arc<str>);

pub(crate) struct Stores {
    objects: BTreeMap<ObjectRef, Object>,
    /// By Service, then by the slice's name.
    slices: Store<Name, Arc<str>, Arc<Endpoints>>,
    any_policy: Store<(), (), ()>,
    /// The users of a port group name: policies, and `None` for anything else.
    port_group_users: Store<Arc<str>, Option<Box<Name>>, ()>,
    /// The address sets and port groups in the northbound database.
    in_database: Store<RowKey, (), ()>,
    /// The objects of a kind that have a link, the oldest first.
    linked: BTreeMap<(Kind, Link), BTreeMap<Age, Object>>,
    port_numbers: Index<PortName, u16>,
    selection: Selection,
    /// Changes of `objects`, `linked`, `port_numbers` and `selection`.
    changed: Vec<StoreKey>,
}

impl Stores {
    pub(crate) fn new() -> Self {
        Self {
            objects: BTreeMap::new(),
            slices: Store::new(StoreKey::Endpoints),
            any_policy: Store::new(|()| StoreKey::AnyPolicy),
            port_group_users: Store::new(StoreKey::PortGroupUsers),
            in_database: Store::new(StoreKey::InDatabase),
            linked: BTreeMap::new(),
            port_numbers: Index::default(),
            selection: Selection::default(),
            changed: Vec::new(),
        }
    }

    /// Takes the creation, update or deletion of an object of any kind.
    pub(crate) fn update(&mut self, old: Option<&Object>, new: Option<&Object>) {
        let Some(object) = new.or(old) else { return };
        let (meta, exists) = (object.meta(), new.is_some());
        let name = (meta.namespace.clone(), meta.name.clone());
        let same = old.zip(new).is_some_and(|(old, new)| old.same_input(new));
        self.link(old, new, same);
        match object {
            Object::Pod(_) => return self.set_pod(&name, old.and_then(selectable), new.and_then(selectable)),
            Object::Namespace(_) => {
                let pods = self.selection.set_namespace(&meta.name, exists.then(|| meta.labels.clone()));
                self.changed.extend(pods.into_iter().map(StoreKey::Memberships));
            }
            Object::Ip(_) => return,
            Object::NetworkPolicy(_) => {
                let group = names::policy_group(&name.0, &name.1).into();
                self.port_group_users.set(group, Some(name.into()), exists.then_some(()));
            }
            Object::EndpointSlice(slice) => {
                let service = service_of(meta);
                if let Some(former) =
                    old.map(|old| service_of(old.meta())).filter(|former| *former != service)
                {
                    self.slices.set(former, name.1.clone(), None);
                }
                self.slices.set(service, name.1, exists.then(|| slice.spec.clone()));
            }
            _ => {}
        }
        let reference = object.reference();
        if !same {
            self.select(old, new);
            self.changed.extend([StoreKey::List(reference.kind), StoreKey::Object(reference.clone())]);
        }
        match new {
            Some(new) => self.objects.insert(reference, new.clone()),
            None => self.objects.remove(&reference),
        };
        if object.kind() == Kind::NetworkPolicy {
            let any = self.of_kind(Kind::NetworkPolicy).next().is_some();
            self.any_policy.set((), (), any.then_some(()));
        }
    }

    fn set_pod(&mut self, name: &Name, old: Option<Selectable>, new: Option<Selectable>) {
        if old == new {
            return;
        }
        if old.is_some() != new.is_some() {
            self.changed.push(StoreKey::PodsIn(name.0.clone()));
        }
        // Additions first, so that what stays never disappears in between.
        for (pod, add) in [(&new, true), (&old, false)] {
            for port in pod.iter().flat_map(|(_, ports)| &**ports) {
                for namespace in [Some(name.0.clone()), None] {
                    let key = (namespace, port.name.clone(), port.protocol);
                    if self.port_numbers.count(key.clone(), port.port, add) {
                        self.changed.push(StoreKey::PortNumbers(key));
                    }
                }
            }
        }
        self.changed.extend(self.selection.set_pod(name, new).into_iter().map(StoreKey::Memberships));
    }

    fn select(&mut self, old: Option<&Object>, new: Option<&Object>) {
        for (object, add) in [(new, true), (old, false)] {
            for target in object.into_iter().flat_map(targets) {
                self.changed
                    .extend(self.selection.count_target(target, add).into_iter().map(StoreKey::Memberships));
            }
        }
    }

    fn link(&mut self, old: Option<&Object>, new: Option<&Object>, same: bool) {
        let [before, after] = [old, new].map(|object| object.map(links::of).unwrap_or_default());
        let changed = !same || before != after;
        for (object, links, add) in [(old, before, false), (new, after, true)] {
            let Some(object) = object else { continue };
            for link in links {
                self.changed.extend(changed.then(|| StoreKey::Linked(object.kind(), link.clone())));
                let key = (object.kind(), link);
                let objects = self.linked.entry(key.clone()).or_default();
                match add {
                    true => objects.insert(object.meta().age(), object.clone()),
                    false => objects.remove(&object.meta().age()),
                };
                if objects.is_empty() {
                    self.linked.remove(&key);
                }
            }
        }
    }

    /// Records whether something other than a NetworkPolicy has a port group of this name.
    pub(crate) fn reserve_port_group(&mut self, name: &Arc<str>, reserved: bool) {
        self.port_group_users.set(name.clone(), None, reserved.then_some(()));
    }

    pub(crate) fn set_in_database(&mut self, row: &RowKey, present: bool) {
        self.in_database.set(row.clone(), (), present.then_some(()));
    }

    pub(crate) fn take_changed(&mut self) -> impl Iterator<Item = ReadKey> {
        let lists = [
            &mut self.slices.changed,
            &mut self.any_policy.changed,
            &mut self.port_group_users.changed,
            &mut self.in_database.changed,
            &mut self.changed,
        ];
        lists.into_iter().flat_map(std::mem::take).map(ReadKey::Store)
    }

    pub(crate) fn find(&self, object: &ObjectRef) -> Option<Object> {
        self.objects.get(object).cloned()
    }

    pub(crate) fn of_kind(&self, kind: Kind) -> impl Iterator<Item = (&ObjectRef, &Object)> {
        self.objects.range(ObjectRef::cluster(kind, "")..).take_while(move |(object, _)| object.kind == kind)
    }

    /// Compares with stores that were filled at once from the same objects.
    pub(crate) fn verify(&self, fresh: &Self, found: &mut Differences) {
        self.slices.verify(&fresh.slices, found);
        found.same(|| "named ports".into(), &self.port_numbers, &fresh.port_numbers);
        if self.linked != fresh.linked {
            found.add(|| "the index of references differs from a full rebuild".into());
        }
        if self.selection != fresh.selection {
            found.add(|| "the selector index differs from a full rebuild".into());
        }
    }
}

fn selectable(object: &Object) -> Option<Selectable> {
    match object {
        Object::Pod(pod) if !pod.host_network => Some((pod.meta.labels.clone(), pod.named_ports.clone())),
        _ => None,
    }
}

fn service_of(slice: &Meta) -> Name {
    (slice.namespace.clone(), slice.labels.get(SERVICE_NAME).cloned().unwrap_or_default())
}
