//! The world: watched objects, the views and indexes that compile reads, and IP allocations.
//!
//! It reports the keys of views that changed. An update that leaves a view equal reports nothing.
//!
//! The store reports changed objects by itself, but `World` marks its changes by hand, so new kinds stay out of it.
//! Views leave out statuses and heartbeats, so those recompile nothing. A Subnet is validated only with those that
//! overlap it or could share a name in OVN. Ports without an address are retried at a limited rate. If a restored pod
//! cannot have the address in its annotations, they are removed, and the pod asks as a new one.

pub(crate) mod addresses;
mod database_rows;
pub(crate) mod ends;
mod events;
#[cfg(test)]
mod incremental_tests;
mod intake;
mod lookup;
mod nodes;
mod project;
pub(crate) mod review;
mod subnets;
mod tenants;
#[cfg(test)]
mod tests;
mod verify;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::addresses::{allocations, eips, pools, port_vips, usage, vips};
use self::nodes::{active_gateways, bfd_failover, index, selectors};
use self::subnets::{acceptance, bindings, providers, vlans};
use self::tenants::routing_domains;
use self::workloads::{attachments, kubevirt, retain};
use crate::ipam::Ipam;
use crate::model::config::Config;
use crate::model::projected::{NodeView, Overlay, PodView, SubnetView, VpcView};
use crate::model::watched::{Ip, Namespace, Node, Pod, StringMap, Subnet, Vpc};
use crate::stores::{Relation, StoreReader, Stores, Tracked};

pub(crate) use self::addresses::restore::PortRow;
pub(crate) use self::nodes::bfd_failover::{FIRST, LOWERED, RAISED, TURN};
use crate::model::dependencies::ReadKey;
pub(crate) use events::SECURITY_UPDATED;
pub(crate) use events::UnitEvent;
pub(crate) use events::details;

/// Derived values by object name.
type Views<T> = Tracked<Arc<str>, Arc<T>>;
type ByName<T> = BTreeMap<Arc<str>, T>;
/// UID and labels.
type NamespaceView = (Arc<str>, StringMap);

/// An object and its projection.
struct Stored<T, V> {
    object: Arc<T>,
    view: Arc<V>,
}

/// Everything known about the cluster.
pub(crate) struct World {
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
    active_gateways: active_gateways::ActiveGateways,
    /// Subnets that Vpcs and OvnEips name as external networks, and how often.
    externals: ByName<usize>,
    retention: retain::Retention,
    attachments: attachments::Attachments,
    vms: kubevirt::Vms,
    stores: Stores,

    node_index: index::NodeIndex,
    /// The subnets in each Vpc's status.
    listed_subnets: Relation<Arc<str>, Arc<str>>,
    vpc_subnets: Views<BTreeSet<Arc<str>>>,
    overlays: Arc<Vec<Overlay>>,
    bindings: Views<Vec<Arc<str>>>,
    acceptance: acceptance::Acceptance,
    binders: bindings::Binders,
    domains: routing_domains::Domains,
    selections: selectors::Selections,
    port_vips: port_vips::PortVips,

    ipam: Ipam,
    allocations: allocations::AllocationState,
    usage: usage::UsageState,
    rows: database_rows::DatabaseRows,
    /// Subnets on their way out.
    terminating_subnets: BTreeSet<Arc<str>>,

    intake: intake::Intake,
    changed: BTreeSet<ReadKey>,
    events: Vec<UnitEvent>,
}

impl World {
    /// An empty world.
    pub(crate) fn new(config: Arc<Config>) -> Self {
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
            active_gateways: active_gateways::ActiveGateways::default(),
            externals: BTreeMap::new(),
            retention: retain::Retention::default(),
            attachments: attachments::Attachments::default(),
            vms: kubevirt::Vms::default(),
            stores: Stores::new(config),
            node_index: index::NodeIndex::default(),
            listed_subnets: Relation::default(),
            vpc_subnets: Tracked::default(),
            overlays: Arc::default(),
            bindings: Tracked::default(),
            acceptance: acceptance::Acceptance::default(),
            binders: bindings::Binders::default(),
            domains: routing_domains::Domains::default(),
            selections: selectors::Selections::default(),
            port_vips: port_vips::PortVips::default(),
            allocations: allocations::AllocationState::default(),
            usage: usage::UsageState::default(),
            rows: database_rows::DatabaseRows::default(),
            terminating_subnets: BTreeSet::new(),
            intake: intake::Intake::default(),
            changed: BTreeSet::new(),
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

    /// Projections that changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<ReadKey> {
        let mut keys = std::mem::take(&mut self.changed);
        keys.extend(self.stores.take_changed());
        keys.extend(self.subnet_views.take_changed().map(ReadKey::Subnet));
        keys.extend(self.vpc_subnets.take_changed().map(ReadKey::VpcSubnets));
        keys.extend(self.bindings.take_changed().map(ReadKey::NamespaceSubnets));
        keys.extend(self.usage.take_changed());
        keys.extend(self.rows.take_changed());
        keys.extend(self.selections.take_changed());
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

    /// Ports that started (`true`) or stopped being protected from garbage collection since the last call.
    pub(crate) fn take_foreign_ports(&mut self) -> Vec<(Arc<str>, bool)> {
        self.rows.take_protection_changes()
    }

    /// When a grace period ends or usage is due next, in milliseconds.
    pub(crate) fn wake_at(&self, now_ms: u64, unix_s: i64) -> Option<u64> {
        let times = [
            self.intake.wake_at(now_ms, unix_s),
            self.usage.wake_at(now_ms),
            self.sessions.wake_at(),
            self.retry_at(),
        ];
        times.into_iter().flatten().min()
    }
}
