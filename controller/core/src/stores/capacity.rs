//! How much of OVN's limits the northbound database uses, including rows that others have added.

use std::collections::HashMap;
use std::sync::Arc;

use super::{StoreKey, StoreReader, Stores};
use crate::model::capacity::{Limits, is_near};

#[derive(Default)]
pub(super) struct Capacity {
    max_tunid: Option<usize>,
    datapaths: usize,
    /// The number of ports, by switch.
    ports: HashMap<Arc<str>, usize>,
}

impl Stores {
    pub(crate) fn ovn_limits(&self) -> Limits {
        Limits::new(&self.config.network_type, self.capacity.max_tunid)
    }

    pub(crate) fn ports_of(&self, switch: &str) -> usize {
        self.capacity.ports.get(switch).copied().unwrap_or_default()
    }

    /// Returns whether that changed the limits.
    pub(crate) fn set_max_tunid(&mut self, max_tunid: Option<usize>) -> bool {
        let before = self.ovn_limits();
        self.capacity.max_tunid = max_tunid;

        let has_changed = self.ovn_limits() != before;
        self.changed.extend(has_changed.then_some(StoreKey::OvnLimits));
        has_changed
    }

    pub(crate) fn set_datapaths(&mut self, count: usize) {
        let limit = self.ovn_limits().datapaths;
        let before = std::mem::replace(&mut self.capacity.datapaths, count);
        if is_near(before, limit) != is_near(count, limit) {
            self.changed.push(StoreKey::NearDatapathLimit);
        }
    }

    /// Returns the previous count.
    pub(crate) fn set_ports(&mut self, switch: &Arc<str>, count: usize) -> usize {
        let ports = &mut self.capacity.ports;
        let before = if count == 0 { ports.remove(switch) } else { ports.insert(switch.clone(), count) };
        let before = before.unwrap_or_default();

        let limit = self.ovn_limits().ports();
        if is_near(before, limit) != is_near(count, limit) {
            self.changed.push(StoreKey::NearPortLimit(switch.clone()));
        }
        before
    }
}

impl StoreReader<'_> {
    pub(crate) fn ovn_limits(self) -> Limits {
        self.record(StoreKey::OvnLimits);
        self.stores.ovn_limits()
    }

    /// For metrics. The read is not recorded.
    pub(crate) fn datapaths(self) -> usize {
        self.stores.capacity.datapaths
    }

    /// For metrics. The read is not recorded.
    pub(crate) fn ports_of_fullest_switch(self) -> usize {
        self.stores.capacity.ports.values().copied().max().unwrap_or_default()
    }

    pub(crate) fn is_near_port_limit(self, switch: &Arc<str>) -> bool {
        self.record(StoreKey::NearPortLimit(switch.clone()));
        is_near(self.stores.ports_of(switch), self.ovn_limits().ports())
    }

    pub(crate) fn is_near_datapath_limit(self) -> bool {
        self.record(StoreKey::NearDatapathLimit);
        is_near(self.datapaths(), self.ovn_limits().datapaths)
    }
}
