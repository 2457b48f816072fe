//! The released form of the trait through which units read, and the adapters in both directions.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::facts::RowKey;
use super::mirror::{Mirror, released};
use super::view::{
    Allocation, AllocationStatus, EipView, FailoverState, Interfaces, IpPoolView, NodeGate, NodeView,
    Overlay, PodView, PoolUsage, ProviderView, RetainedView, Selecting, SubnetView, Usage, VipView, VlanView,
    VmView, VpcView,
};
use crate::compile::view as own;
use crate::model::config::Config;
use crate::model::{compiled, io, projected};
use crate::stores::StoreReader;

/// The core's view, for a caller's compile function.
pub(super) struct ForCaller<'a> {
    pub(super) view: &'a dyn own::View,
}

/// A caller's view, for the core's compile function.
pub(super) struct ForCore<'a> {
    view: &'a dyn View,
    config: Config,
}

impl<'a> ForCore<'a> {
    pub(super) fn new(view: &'a dyn View) -> Self {
        let base = Arc::new(view.config().clone());
        Self { view, config: Config { base, ..view.stores().config().clone() } }
    }
}

macro_rules! declare {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self $(, $argument: $type)*) -> $result;)*
    };
}

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self $(, $argument: $type)*) -> $result {
            self.view.$name($($argument),*)
        })*
    };
}

/// Passes the required methods that are the same in both traits to another macro.
macro_rules! required_methods {
    ($action:ident) => {
        $action! {
            fn subnet(name: &str) -> Option<Arc<SubnetView>>;
            fn vpc(name: &str) -> Option<Arc<VpcView>>;
            fn vpc_subnets(vpc: &str) -> Arc<BTreeSet<Arc<str>>>;
            fn overlays() -> Arc<Vec<Overlay>>;
            fn node_gate() -> Arc<NodeGate>;
            fn selected_nodes(who: &Selecting) -> Arc<Vec<Arc<str>>>;
            fn active_gateway(subnet: &str) -> Option<Arc<str>>;
            fn had_querier(subnet: &str) -> bool;
            fn vip_ports(address: &str) -> Arc<BTreeSet<Arc<str>>>;
            fn namespace(name: &str) -> Option<Arc<str>>;
            fn lease(port: &str) -> AllocationStatus;
            fn usage(subnet: &str) -> Arc<Usage>;
            fn node_names() -> Arc<BTreeSet<Arc<str>>>;
            fn namespace_subnets(namespace: &str) -> Arc<Vec<Arc<str>>>;
            fn orphan_ip(name: &str) -> Option<Arc<str>>;
            fn machine(namespace: &str, name: &str) -> Option<Arc<VmView>>;
            fn interfaces(namespace: &str, name: &str) -> Option<Arc<Interfaces>>;
            fn ippool(name: &str) -> Option<Arc<IpPoolView>>;
            fn pool_usage(name: &str) -> Arc<PoolUsage>;
            fn namespace_pools(namespace: &str) -> Arc<Vec<Arc<str>>>;
            fn vip(name: &str) -> Option<Arc<VipView>>;
            fn provider_network(name: &str) -> Option<Arc<ProviderView>>;
            fn ovn_eip(name: &str) -> Option<Arc<EipView>>;
            fn peers(subnet: &str) -> Arc<Vec<Arc<Allocation>>>;
            fn vlan(name: &str) -> Option<Arc<VlanView>>;
            fn standing(port: &str, chassis: &str) -> FailoverState;
            fn router_gateways(subnet: &str) -> Option<Arc<str>>;
            fn kept(port: &str) -> Option<Arc<RetainedView>>;
            fn other(plural: &'static str, namespace: &str, name: &str) -> Option<Arc<str>>;
            fn has_column(table: &str, column: &str) -> bool;
        }
    };
}

macro_rules! forward_unchanged_methods {
    () => {
        required_methods!(forward);
        forward! {
            fn overlays_around(node: &str) -> Arc<Vec<Overlay>>;
            fn holder(subnet: &str, ip: IpAddr) -> Option<Arc<str>>;
            fn pool_of(subnet: &str, ip: IpAddr) -> Option<Arc<str>>;
            fn stores() -> StoreReader<'_>;
        }
    };
}

/// The inputs of compile functions. The engine implements it and records every call.
#[allow(missing_docs)]
pub trait View {
    required_methods!(declare);
    fn config(&self) -> &io::Config;
    fn pod(&self, namespace: &str, name: &str) -> Option<Arc<PodView>>;
    fn node(&self, name: &str) -> Option<Arc<NodeView>>;
    fn row_uuid(&self, row: &RowKey) -> Option<Arc<str>>;
    fn overlays_around(&self, _node: &str) -> Arc<Vec<Overlay>> {
        self.overlays()
    }
    fn holder(&self, _subnet: &str, _ip: IpAddr) -> Option<Arc<str>> {
        None
    }
    fn pool_of(&self, _subnet: &str, _ip: IpAddr) -> Option<Arc<str>> {
        None
    }
    fn stores(&self) -> StoreReader<'_> {
        StoreReader::empty()
    }
}

impl View for ForCaller<'_> {
    forward_unchanged_methods!();
    fn config(&self) -> &io::Config {
        self.view.config()
    }
    fn pod(&self, namespace: &str, name: &str) -> Option<Arc<PodView>> {
        released(&self.view.pod(namespace, name))
    }
    fn node(&self, name: &str) -> Option<Arc<NodeView>> {
        released(&self.view.node(name))
    }
    fn row_uuid(&self, row: &RowKey) -> Option<Arc<str>> {
        self.view.row_uuid(&row.own())
    }
}

impl own::View for ForCore<'_> {
    forward_unchanged_methods!();
    fn config(&self) -> &Config {
        &self.config
    }
    fn pod(&self, namespace: &str, name: &str) -> Option<Arc<projected::PodView>> {
        self.view.pod(namespace, name).own()
    }
    fn node(&self, name: &str) -> Option<Arc<projected::NodeView>> {
        self.view.node(name).own()
    }
    fn row_uuid(&self, row: &compiled::RowKey) -> Option<Arc<str>> {
        self.view.row_uuid(&RowKey::released(row)?)
    }
}
