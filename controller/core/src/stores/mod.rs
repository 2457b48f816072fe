//! The object store and its indexes. It holds every kind but pods and IPs, which the world keeps
//! more compactly.
//!
//! The stores record what changes and [`StoreReader`] records what a unit reads, under the
//! same [`StoreKey`]s. Anything that combines several objects is derived in compile.

mod budget;
mod capacity;
mod conntrack;
mod enclosure;
mod old_switches;
mod reader;
mod relation;
mod routed_tenants;
mod sizes;
mod store;
mod tenancy;
mod tenant_labels;
mod tracked;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::names;

use crate::model::compiled::{Kind, ObjectRef, RowKey};
use crate::model::config::Config;
use crate::model::dependencies::{Name, PortName, ReadKey, StoreKey};
use crate::model::isolation::Profile;
use crate::model::labels::Labels;
use crate::model::links::{self, Link};
use crate::model::validate::annotations;
use crate::model::verify::Differences;
use crate::model::watched::{Endpoints, Meta, Object, Protocol};
use crate::selection::{Index, Selectable, Selection, Target, targets};
use budget::Budgets;
pub(crate) use budget::Verdict;
use capacity::Capacity;
use conntrack::Conntrack;
use enclosure::Enclosure;
use old_switches::OldSwitches;
pub(crate) use reader::StoreReader;
pub(crate) use relation::Relation;
use store::Store;
use tenancy::Tenancy;
pub(crate) use tenancy::{Domain, SYSTEM_NAMESPACE};
pub(crate) use tracked::Tracked;

/// Label of an EndpointSlice that names its Service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// How many numbers of one port name a namespace adds to the policies of other namespaces. Each costs them an ACL.
pub(crate) const SHARED_NUMBERS: usize = 32;

/// The most TenantNetworks, and the most LoadBalancer Services, that compete for a namespace's quota. Each reads the others.
pub(crate) const COMPETING: usize = 256;

/// See [`Meta::age`].
type Age = (i64, Arc<str>, Arc<str>);

pub(crate) struct Stores {
    pub(crate) config: Arc<Config>,
    pub(crate) tenancy: Tenancy,
    budgets: Budgets,
    capacity: Capacity,
    conntrack: Conntrack,
    old_switches: OldSwitches,
    enclosure: Enclosure,
    /// The kinds that have never been listed because that is forbidden.
    unreadable: Store<(), Kind, Kind>,
    endpoints_listed: Store<(), (), ()>,
    objects: BTreeMap<ObjectRef, Object>,
    /// The number of those, by kind.
    counts: BTreeMap<Kind, usize>,
    /// The UID of each object with ineffective annotations, and the warning. Pods are included.
    annotation_warnings: Store<ObjectRef, (), (Arc<str>, String)>,
    /// By Service, then by the slice's name.
    slices: Store<Name, Arc<str>, Arc<Endpoints>>,
    any_policy: Store<(), (), ()>,
    /// The users of a port group name: policies, and `None` for anything else.
    port_group_users: Store<Arc<str>, Option<Box<Name>>, Option<Name>>,
    /// The address sets, port groups, load balancers and meters in the northbound database.
    in_database: Store<RowKey, (), ()>,
    /// The entries there of the address sets that remember former endpoints, by the name of the set.
    entries_in_force: Store<Arc<str>, IpAddr, IpAddr>,
    /// The objects of a kind that have a link, the oldest first.
    linked: BTreeMap<(Kind, Link), BTreeMap<Age, Object>>,
    /// The VPC of each SwitchLBRule, which only compile can find.
    pub(crate) rule_vpcs: BTreeMap<Arc<str>, Arc<str>>,
    port_numbers: Index<PortName, u16>,
    /// By node.
    host_ports: Index<Arc<str>, (Protocol, u16)>,
    selection: Selection,
    /// Changes of `objects`, `linked`, `port_numbers`, `host_ports` and `selection`.
    changed: Vec<StoreKey>,
}

impl Stores {
    pub(crate) fn new(config: Arc<Config>) -> Self {
        Self {
            config,
            tenancy: Tenancy::new(),
            budgets: Budgets::new(),
            capacity: Capacity::default(),
            conntrack: Conntrack::default(),
            old_switches: OldSwitches::default(),
            enclosure: Enclosure::new(),
            unreadable: Store::new(|()| StoreKey::UnreadableKinds),
            endpoints_listed: Store::new(|()| StoreKey::EndpointsListed),
            host_ports: Index::default(),
            objects: BTreeMap::new(),
            counts: BTreeMap::new(),
            annotation_warnings: Store::new(StoreKey::AnnotationWarning),
            slices: Store::new(StoreKey::Endpoints),
            any_policy: Store::new(|()| StoreKey::AnyPolicy),
            port_group_users: Store::new(StoreKey::PortGroupUsers),
            in_database: Store::new(StoreKey::InDatabase),
            entries_in_force: Store::new(StoreKey::EntriesInForce),
            linked: BTreeMap::new(),
            rule_vpcs: BTreeMap::new(),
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
        self.note_enclosure(old, new, same);
        self.note_block(old, new);
        self.note_conntrack(old, new);
        self.note_switch(old, new);
        let warning = new.and_then(|new| annotations::ineffective(new.kind(), meta));
        self.annotation_warnings.set(object.reference(), (), warning.map(|text| (meta.uid.clone(), text)));
        match object {
            Object::Pod(_) => {
                self.count_host_ports(new, true);
                self.count_host_ports(old, false);
                return self.set_pod(&name, old.and_then(selectable), new.and_then(selectable));
            }
            Object::Namespace(_) => {
                let profile = new.map(|_| Profile::of(meta)).unwrap_or_default();
                if *self.reader().profile(&meta.name).unwrap_or(&Profile::default()) != profile {
                    self.review_namespace(&meta.name);
                    self.review_services(&meta.name);
                    self.budgets.charged.insert(meta.name.clone());
                }
                self.tenancy.set_profile(&meta.name, profile);
                let relabelled = old.map(|old| &old.meta().labels) != new.map(|new| &new.meta().labels);
                if relabelled && !self.enclosure.selectors.is_empty() {
                    let pods = self.selection.pods_in(&meta.name, &Labels::default());
                    self.changed.extend(pods.into_iter().map(StoreKey::Memberships));
                }
                let pods = self.selection.set_namespace(&meta.name, exists.then(|| meta.labels.clone()));
                self.changed.extend(pods.into_iter().map(StoreKey::Memberships));
            }
            Object::Ip(_) => return,
            Object::Node(_) if old.is_some() != exists => self.count_node(exists),
            Object::Service(_) => self.budgets.services.stale.extend([name]),
            Object::NetworkPolicy(_) => {
                let group: Arc<str> = names::policy_group(&name.0, &name.1).into();
                self.port_group_users.set(
                    group.clone(),
                    Some(name.clone().into()),
                    exists.then(|| Some(name.clone())),
                );
                self.review_group(&group);
                self.budgets.stale.insert(name);
            }
            Object::EndpointSlice(slice) => {
                let service = service_of(meta);
                if let Some(former) =
                    old.map(|old| service_of(old.meta())).filter(|former| *former != service)
                {
                    self.budgets.services.stale.insert(former.clone());
                    self.slices.set(former, name.1.clone(), None);
                }
                self.budgets.services.stale.insert(service.clone());
                self.slices.set(service, name.1, exists.then(|| slice.spec.clone()));
            }
            _ => {}
        }
        let reference = object.reference();
        if !same {
            self.select(old, new);
            self.changed.extend([StoreKey::List(reference.kind), StoreKey::Object(reference.clone())]);
        }
        let replaced = match new {
            Some(new) => self.objects.insert(reference, new.clone()),
            None => self.objects.remove(&reference),
        };
        if replaced.is_some() != exists {
            self.count_object(object.kind(), exists);
        }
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
        let mut renumbered = false;
        // Additions first, so that what stays never disappears in between.
        for (pod, add) in [(&new, true), (&old, false)] {
            for port in pod.iter().flat_map(|(_, ports)| &**ports).filter(|port| !port.name.is_empty()) {
                renumbered |= self.count_number(
                    (Some(name.0.clone()), port.name.clone(), port.protocol),
                    port.port,
                    add,
                );
            }
        }
        if renumbered {
            self.review_namespace(&name.0);
        }
        if !self.enclosure.selectors.is_empty() {
            self.changed.push(StoreKey::Memberships(name.clone()));
        }
        self.changed.extend(self.selection.set_pod(name, new).into_iter().map(StoreKey::Memberships));
    }

    /// Adds or removes one use of a port name's number, and says whether the namespace's numbers changed.
    fn count_number(&mut self, own: PortName, number: u16, add: bool) -> bool {
        let shared = |this: &Self| -> BTreeSet<u16> {
            this.port_numbers.get(own.clone()).take(SHARED_NUMBERS).copied().collect()
        };
        let before = shared(self);
        if !self.port_numbers.count(own.clone(), number, add) {
            return false;
        }
        let (after, all) = (shared(self), (None, own.1.clone(), own.2));
        for number in after.symmetric_difference(&before) {
            if self.port_numbers.count(all.clone(), *number, after.contains(number)) {
                self.changed.push(StoreKey::PortNumbers(all.clone()));
            }
        }
        self.changed.push(StoreKey::PortNumbers(own));
        true
    }

    fn count_host_ports(&mut self, pod: Option<&Object>, add: bool) {
        let Some(Object::Pod(pod)) = pod else { return };
        let ports = pod.named_ports.iter().filter(|_| !pod.host_network);
        for port in ports.filter_map(|port| Some((port.protocol, port.on_node?))) {
            if self.host_ports.count(pod.node.clone(), port, add) {
                self.changed.push(StoreKey::HostPorts(pod.node.clone()));
            }
        }
    }

    fn select(&mut self, old: Option<&Object>, new: Option<&Object>) {
        for (object, add) in [(new, true), (old, false)] {
            for target in object.into_iter().flat_map(targets) {
                self.count_target(target, add);
            }
        }
    }

    fn count_target(&mut self, target: Target, add: bool) {
        self.changed.extend(self.selection.count_target(target, add).into_iter().map(StoreKey::Memberships));
    }

    /// Links a SwitchLBRule to its VIPs in this VPC.
    pub(crate) fn set_rule_vpc(&mut self, rule: &ObjectRef, vpc: Option<&Arc<str>>) {
        if self.rule_vpcs.get(&rule.name) == vpc {
            return;
        }
        let object = self.find(rule);
        self.link(object.as_ref(), None, false);
        self.rule_vpcs.remove(&rule.name);
        self.rule_vpcs.extend(vpc.map(|vpc| (rule.name.clone(), vpc.clone())));
        self.link(None, object.as_ref(), false);
    }

    fn links(&self, object: &Object) -> Vec<Link> {
        let mut all = links::of(object);
        if let Object::SwitchLbRule(rule) = object
            && let Some(vpc) = self.rule_vpcs.get(&rule.meta.name)
        {
            let vips = crds::net::parse_dual_ips(&rule.spec.vip).unwrap_or_default();
            all.extend(vips.iter().map(|vip| links::rule_vip(vpc, vip)));
        }
        all
    }

    fn link(&mut self, old: Option<&Object>, new: Option<&Object>, same: bool) {
        let [before, after] = [old, new].map(|object| object.map(|it| self.links(it)).unwrap_or_default());
        // A free address concerns one Service, and not all that the node announces.
        let is_general = |link: &&Link| !matches!(link, Link::FreeAddress(_));
        let all_changed = !same || before.iter().filter(is_general).ne(after.iter().filter(is_general));
        let some_changed = before != after;
        for (object, links, add) in [(old, before, false), (new, after, true)] {
            let Some(object) = object else { continue };
            for link in links {
                let changed = all_changed || (some_changed && !is_general(&&link));
                self.changed.extend(changed.then(|| StoreKey::Linked(object.kind(), link.clone())));
                let key = (object.kind(), link);
                let objects = self.linked.entry(key.clone()).or_default();
                match add {
                    true => objects.insert(object.meta().age(), object.clone()),
                    false => objects.remove(&object.meta().age()),
                };
                if changed
                    && objects.len() >= COMPETING
                    && key.1 == links::of_namespace(&object.meta().namespace)
                {
                    // These may have entered or left the oldest; see `StoreReader::competes`.
                    let boundary = objects.values().skip(COMPETING - 1).take(2);
                    self.changed.extend(boundary.map(|object| StoreKey::Object(object.reference())));
                }
                if objects.is_empty() {
                    self.linked.remove(&key);
                }
            }
        }
    }

    /// Records whether something other than a NetworkPolicy has a port group of this name.
    pub(crate) fn reserve_port_group(&mut self, name: &Arc<str>, reserved: bool) {
        self.port_group_users.set(name.clone(), None, reserved.then_some(None));
        self.review_group(name);
    }

    pub(crate) fn set_unreadable(&mut self, kind: Kind, unreadable: bool) {
        self.unreadable.set((), kind, unreadable.then_some(kind));
    }

    pub(crate) fn set_endpoints_listed(&mut self) {
        self.endpoints_listed.set((), (), Some(()));
    }

    pub(crate) fn set_in_database(&mut self, row: &RowKey, present: bool) {
        self.in_database.set(row.clone(), (), present.then_some(()));
    }

    pub(crate) fn set_entry_in_force(&mut self, set: &Arc<str>, ip: IpAddr, present: bool) {
        self.entries_in_force.set(set.clone(), ip, present.then_some(ip));
    }

    pub(crate) fn take_changed(&mut self) -> impl Iterator<Item = ReadKey> {
        self.settle_budgets();
        let lists = [
            &mut self.unreadable.changed,
            &mut self.endpoints_listed.changed,
            &mut self.enclosure.enclosed.changed,
            &mut self.slices.changed,
            &mut self.annotation_warnings.changed,
            &mut self.any_policy.changed,
            &mut self.port_group_users.changed,
            &mut self.in_database.changed,
            &mut self.entries_in_force.changed,
            &mut self.changed,
        ];
        let lists = lists.into_iter().chain(self.tenancy.changed()).chain(self.budgets.changed());
        lists.flat_map(std::mem::take).map(ReadKey::Store)
    }

    pub(crate) fn find(&self, object: &ObjectRef) -> Option<Object> {
        self.objects.get(object).cloned()
    }

    pub(crate) fn of_kind(&self, kind: Kind) -> impl Iterator<Item = (&ObjectRef, &Object)> {
        self.objects.range(ObjectRef::cluster(kind, "")..).take_while(move |(object, _)| object.kind == kind)
    }

    /// The index without the objects' content, since a rebuild gives Vpcs the status that they are about to have.
    fn linked_versions(&self) -> impl Iterator<Item = (&(Kind, Link), Vec<&Meta>)> {
        self.linked.iter().map(|(key, objects)| (key, objects.values().map(Object::meta).collect()))
    }

    /// Compares with stores that were filled at once from the same objects.
    pub(crate) fn verify(&self, fresh: &mut Self, found: &mut Differences) {
        // These come from the database.
        fresh.budgets.in_force = self.budgets.in_force.clone();
        fresh.port_group_users = self.port_group_users.clone();

        fresh.settle_budgets();
        self.budgets.verify(&fresh.budgets, found);
        self.conntrack.verify(&fresh.conntrack, found);
        found.same(|| "nodes with an old Open vSwitch".into(), &self.old_switches, &fresh.old_switches);
        self.tenancy.verify(&fresh.tenancy, found);
        self.enclosure.verify(&fresh.enclosure, found);
        found.same(|| "host ports".into(), &self.host_ports, &fresh.host_ports);
        self.slices.verify(&fresh.slices, found);
        found.same(|| "named ports".into(), &self.port_numbers, &fresh.port_numbers);
        if !self.linked_versions().eq(fresh.linked_versions()) {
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
