//! The world: watched objects, the views and indexes that compile reads, and IP allocations.
//!
//! It reports the keys of views that changed. An update that leaves a view equal reports nothing.
//!
//! The store reports changed objects by itself, but `World` marks its changes by hand, so new kinds stay out of it.
//! Views leave out statuses and heartbeats, so those recompile nothing. A Subnet is validated only with those that
//! overlap it or could share a name in OVN. Ports without an address are retried at a limited rate. If a restored pod
//! cannot have the address in its annotations, they are removed, and the pod asks as a new one.

mod admission;
mod allocations;
mod attachments;
mod availability;
mod backups;
mod bfd_failover;
mod bindings;
mod captures;
mod eips;
pub(crate) mod ends;
mod events;
mod gateway;
mod holders;
#[cfg(test)]
mod incremental_tests;
mod intake;
mod ip_requests;
mod kubevirt;
mod lookup;
mod missing;
mod name_collisions;
mod nat;
mod networks;
mod node_selectors;
mod nodes;
mod pods;
mod pools;
mod port_vips;
mod probes;
mod project;
mod providers;
mod querier;
mod records;
mod restore;
mod retain;
mod retries;
pub(crate) mod review;
mod routing_domains;
mod standby;
mod subnet_acceptance;
mod subnet_conflicts;
mod subnet_pinning;
mod subnet_rivals;
mod subnets;
pub(crate) mod switch_ports;
#[cfg(test)]
mod tests;
mod u2o;
mod usage;
mod verify;
mod vips;
mod vlans;
mod vm_interfaces;
mod vpcs;
mod workload_ports;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::DualIps;

use crate::ipam::{Ipam, mac};
use crate::model::compiled::{Kind, ObjectRef, RowKey};
use crate::model::config::Config;
use crate::model::projected::{NodeGate, NodeView, Overlay, PodView, Selecting, SubnetView, Usage, VpcView};
use crate::model::watched::{Ip, Namespace, Node, Other, Pod, StringMap, Subnet, Vpc};
use crate::stores::{Relation, StoreReader, Stores, Tracked};

pub use crate::compat::world::PendingEvent;
use crate::model::dependencies::ReadKey;
pub(crate) use bfd_failover::{FIRST, LOWERED, RAISED, TURN};
pub use events::SECURITY_UPDATED;
pub(crate) use events::UnitEvent;
pub(crate) use events::details;
pub use restore::PortRow;

/// Kinds that must be listed before anything is compiled.
pub const NEEDED: [Kind; Kind::ALL.len()] = *Kind::ALL.first_chunk().expect("the same length");

/// Derived values by object name.
type Views<T> = Tracked<Arc<str>, Arc<T>>;
type ByName<T> = BTreeMap<Arc<str>, T>;
/// UID and labels.
type NamespaceView = (Arc<str>, StringMap);
/// Plural, namespace, name.
type OtherKey = (&'static str, Arc<str>, Arc<str>);

/// An object and its projection.
struct Stored<T, V> {
    object: Arc<T>,
    view: Arc<V>,
}

/// Everything known about the cluster.
pub struct World {
    pub(crate) config: Arc<Config>,
    pods: ByName<ByName<Stored<Pod, PodView>>>,
    nodes: ByName<Stored<Node, NodeView>>,
    namespaces: ByName<Stored<Namespace, NamespaceView>>,
    subnets: ByName<Arc<Subnet>>,
    subnet_views: Views<SubnetView>,
    vpcs: ByName<Stored<Vpc, VpcView>>,
    ips: ByName<Arc<Ip>>,
    pools: pools::Pools,
    vips: vips::Vips,
    providers: providers::Providers,
    eips: eips::Eips,
    vlans: vlans::Vlans,
    sessions: bfd_failover::BfdSessions,
    /// Subnets that Vpcs and OvnEips name as external networks, and how often.
    externals: ByName<usize>,
    retention: retain::Retention,
    attachments: attachments::Attachments,
    vms: kubevirt::Vms,
    others: BTreeMap<OtherKey, Arc<Other>>,
    stores: Stores,

    node_names: Arc<BTreeSet<Arc<str>>>,
    node_index: nodes::NodeIndex,
    /// The subnets in each Vpc's status.
    listed_subnets: Relation<Arc<str>, Arc<str>>,
    vpc_subnets: Views<BTreeSet<Arc<str>>>,
    overlays: Arc<Vec<Overlay>>,
    node_gate: Arc<NodeGate>,
    bindings: Views<Vec<Arc<str>>>,
    node_ips: Arc<BTreeSet<IpAddr>>,
    /// The node of each address; on a duplicate, the first by name.
    nodes_by_ip: BTreeMap<IpAddr, Arc<str>>,
    acceptance: subnet_acceptance::Acceptance,
    binders: bindings::Binders,
    domains: routing_domains::Domains,
    /// The nodes that each selector matches.
    selections: Tracked<Selecting, Arc<Vec<Arc<str>>>>,
    /// Vpcs that need the external gateway nodes.
    external_vpcs: BTreeSet<Arc<str>>,
    /// Nodes that fail gateway probes.
    silent: crate::model::io::UnreachableNodes,
    /// Switches of the database.
    switches: BTreeSet<Arc<str>>,
    /// UUIDs of rows that statuses name.
    row_uuids: Tracked<RowKey, Arc<str>>,
    port_vips: port_vips::PortVips,
    /// Pods whose grace period ends at that second.
    graces: BTreeSet<(i64, Arc<str>, Arc<str>)>,

    ipam: Ipam,
    allocations: allocations::AllocationState,
    /// MAC addresses of router ports in the database, by port.
    router_macs: ByName<mac::Mac>,
    /// Their addresses there.
    router_ips: ByName<DualIps>,
    /// The router port of each subnet.
    router_ports: Relation<Arc<str>, Arc<str>>,
    orphans: Views<str>,
    foreign_ports: BTreeSet<Arc<str>>,
    foreign_changes: Vec<(Arc<str>, bool)>,
    usage: Views<Usage>,
    usage_stale: BTreeSet<Arc<str>>,
    usage_at_ms: Option<u64>,
    /// Subnets that were reconfigured since usage was last updated.
    reconfigured: BTreeSet<Arc<str>>,
    /// Subnets on their way out.
    terminating_subnets: BTreeSet<Arc<str>>,

    listed: BTreeSet<Kind>,
    sums: BTreeMap<Kind, (usize, u64)>,
    changed: BTreeSet<ReadKey>,
    touched: BTreeSet<ObjectRef>,
    events: Vec<UnitEvent>,
}

impl World {
    /// An empty world.
    pub(crate) fn with_config(config: Arc<Config>) -> Self {
        Self {
            ipam: Ipam::new(config.seed),
            config: config.clone(),
            pods: BTreeMap::new(),
            nodes: BTreeMap::new(),
            namespaces: BTreeMap::new(),
            subnets: BTreeMap::new(),
            subnet_views: Tracked::default(),
            vpcs: BTreeMap::new(),
            ips: BTreeMap::new(),
            pools: pools::Pools::default(),
            vips: vips::Vips::default(),
            providers: providers::Providers::default(),
            eips: eips::Eips::default(),
            vlans: vlans::Vlans::default(),
            sessions: bfd_failover::BfdSessions::default(),
            externals: BTreeMap::new(),
            retention: retain::Retention::default(),
            attachments: attachments::Attachments::default(),
            vms: kubevirt::Vms::default(),
            others: BTreeMap::new(),
            stores: Stores::with_config(config),
            node_names: Arc::default(),
            node_index: nodes::NodeIndex::default(),
            listed_subnets: Relation::default(),
            vpc_subnets: Tracked::default(),
            overlays: Arc::default(),
            node_gate: Arc::default(),
            bindings: Tracked::default(),
            node_ips: Arc::default(),
            nodes_by_ip: BTreeMap::new(),
            acceptance: subnet_acceptance::Acceptance::default(),
            binders: bindings::Binders::default(),
            domains: routing_domains::Domains::default(),
            selections: Tracked::default(),
            external_vpcs: BTreeSet::new(),
            silent: Arc::default(),
            switches: BTreeSet::new(),
            row_uuids: Tracked::default(),
            port_vips: port_vips::PortVips::default(),
            graces: BTreeSet::new(),
            allocations: allocations::AllocationState::default(),
            router_macs: BTreeMap::new(),
            router_ips: BTreeMap::new(),
            router_ports: Relation::default(),
            orphans: Tracked::default(),
            foreign_ports: BTreeSet::new(),
            foreign_changes: Vec::new(),
            usage: Tracked::default(),
            usage_stale: BTreeSet::new(),
            usage_at_ms: None,
            reconfigured: BTreeSet::new(),
            terminating_subnets: BTreeSet::new(),
            listed: BTreeSet::new(),
            sums: BTreeMap::new(),
            changed: BTreeSet::new(),
            touched: BTreeSet::new(),
            events: Vec::new(),
        }
    }

    /// For [`crate::pipeline::Core::take_apart`].
    pub(crate) fn take_apart(self) -> Vec<(&'static str, Box<dyn std::any::Any>)> {
        let Self { pods, ips, allocations, ipam, stores, .. } = self;
        vec![
            ("Services, policies and labels", Box::new(stores)),
            ("pods", Box::new(pods)),
            ("IP objects", Box::new(ips)),
            ("allocation state", Box::new(allocations)),
            ("IPAM", Box::new(ipam)),
        ]
    }

    /// Every needed kind has been listed.
    pub fn loaded(&self) -> bool {
        self.missing().next().is_none()
    }

    /// Kinds still to be listed.
    pub fn missing(&self) -> impl Iterator<Item = Kind> + '_ {
        NEEDED.iter().chain(self.stores.awaited).copied().filter(|kind| !self.listed.contains(kind))
    }

    /// Projections that changed since the last call.
    pub(crate) fn take_changed_keys(&mut self) -> BTreeSet<ReadKey> {
        let mut keys = std::mem::take(&mut self.changed);
        keys.extend(self.stores.take_changed());
        keys.extend(self.subnet_views.take_changed().map(ReadKey::Subnet));
        keys.extend(self.vpc_subnets.take_changed().map(ReadKey::VpcSubnets));
        keys.extend(self.bindings.take_changed().map(ReadKey::NamespaceSubnets));
        keys.extend(self.usage.take_changed().map(ReadKey::Usage));
        keys.extend(self.orphans.take_changed().map(ReadKey::OrphanIp));
        keys.extend(self.selections.take_changed().map(ReadKey::SelectedNodes));
        keys.extend(self.row_uuids.take_changed().map(ReadKey::RowUuid));
        keys.extend(self.pools.views.take_changed().map(ReadKey::IpPool));
        keys.extend(self.pools.usage.take_changed().map(ReadKey::PoolUsage));
        keys.extend(self.pools.by_namespace.take_changed().map(ReadKey::NamespacePools));
        keys.extend(self.vips.views.take_changed().map(ReadKey::Vip));
        keys.extend(self.providers.views.take_changed().map(ReadKey::ProviderNetwork));
        keys.extend(self.eips.views.take_changed().map(ReadKey::OvnEip));
        keys.extend(self.eips.peers.take_changed().map(ReadKey::Peers));
        keys.extend(self.vlans.views.take_changed().map(ReadKey::Vlan));
        keys.extend(self.retention.kept.take_changed().map(ReadKey::Kept));
        keys.extend(self.attachments.pods.take_changed().map(|(ns, name)| ReadKey::Interfaces(ns, name)));
        keys.extend(self.vms.views.take_changed().map(|(ns, name)| ReadKey::Machine(ns, name)));
        keys
    }

    /// See [`crate::compile::view::View::stores`].
    pub(crate) fn stores(&self) -> StoreReader<'_> {
        self.stores.reader()
    }

    /// For what the pipeline knows from the flags and the database.
    pub(crate) fn stores_mut(&mut self) -> &mut Stores {
        &mut self.stores
    }

    /// The events since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<UnitEvent> {
        std::mem::take(&mut self.events)
    }

    /// Objects that changed in any way since the last call.
    pub fn take_touched(&mut self) -> BTreeSet<ObjectRef> {
        std::mem::take(&mut self.touched)
    }

    /// Ports that started (`true`) or stopped being protected from garbage collection since the last call.
    pub fn take_foreign_ports(&mut self) -> Vec<(Arc<str>, bool)> {
        std::mem::take(&mut self.foreign_changes)
    }

    /// Number of objects per kind and an order-independent checksum of their
    /// identities and versions.
    pub fn checksums(&self) -> &BTreeMap<Kind, (usize, u64)> {
        &self.sums
    }

    /// When a grace period ends or usage is due next, in milliseconds.
    pub fn wake_at(&self, now_ms: u64, unix_s: i64) -> Option<u64> {
        let grace = self.graces.first().map(|(at, ..)| {
            now_ms + 1000 * u64::try_from(at.saturating_sub(unix_s).saturating_add(1)).unwrap_or(0)
        });
        let usage = (!self.usage_stale.is_empty()).then(|| self.usage_due(now_ms));
        grace.into_iter().chain(usage).chain(self.sessions.wake_at()).chain(self.retry_at()).min()
    }
}
