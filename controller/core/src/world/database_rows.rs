//! What the world knows about rows of the northbound database.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::names;
use crds::net::DualIps;

use super::{ByName, ReadKey, Views};
use crate::ipam::mac::Mac;
use crate::model::compiled::RowKey;
use crate::model::verify::Differences;
use crate::stores::{Relation, Tracked};

/// The row of a router port.
#[derive(Clone, Copy)]
pub(super) struct RouterPort {
    /// `None` if the column is not a valid MAC.
    pub(super) mac: Option<Mac>,
    pub(super) ips: DualIps,
}

#[derive(Default)]
pub(super) struct DatabaseRows {
    switches: BTreeSet<Arc<str>>,
    /// UUIDs of rows that statuses name.
    uuids: Tracked<RowKey, Arc<str>>,
    router_ports: ByName<RouterPort>,
    /// The name of each subnet's router port, whether or not it has a row.
    subnet_ports: Relation<Arc<str>, Arc<str>>,
    /// The UIDs of the IP objects whose port is gone.
    orphans: Views<str>,
    /// Ports whose rows are protected from garbage collection.
    protected: BTreeSet<Arc<str>>,
    protection_changes: Vec<(Arc<str>, bool)>,
}

impl DatabaseRows {
    pub(super) fn has_switch(&self, name: &str) -> bool {
        self.switches.contains(name)
    }

    /// Returns whether that is a change.
    pub(super) fn set_switch(&mut self, name: &Arc<str>, present: bool) -> bool {
        if present { self.switches.insert(name.clone()) } else { self.switches.remove(name) }
    }

    pub(super) fn uuid(&self, row: &RowKey) -> Option<Arc<str>> {
        self.uuids.get(row).cloned()
    }

    pub(super) fn set_uuid(&mut self, row: &RowKey, uuid: Option<ovsdb::Uuid>) {
        self.uuids.set(row, uuid.map(|uuid| uuid.to_string().into()));
    }

    /// The row of the port that joins a subnet to a VPC's router.
    pub(super) fn router_port(&self, vpc: &str, subnet: &str) -> Option<&RouterPort> {
        self.router_ports.get(&*names::router_port(vpc, subnet))
    }

    /// Records a router port or its deletion, and returns the subnet that it belongs to.
    pub(super) fn set_router_port(&mut self, name: &str, row: Option<RouterPort>) -> Option<Arc<str>> {
        match row {
            Some(row) => self.router_ports.insert(name.into(), row),
            None => self.router_ports.remove(name),
        };
        self.subnet_ports.owners(name).next_back().cloned()
    }

    /// Records on which VPC's router a subnet is.
    pub(super) fn set_router_of(&mut self, subnet: &Arc<str>, vpc: Option<&str>) {
        self.subnet_ports.set(subnet, vpc.map(|vpc| names::router_port(vpc, subnet).into()));
    }

    pub(super) fn orphan(&self, name: &str) -> Option<Arc<str>> {
        self.orphans.get(name).cloned()
    }

    pub(super) fn orphans(&self) -> impl Iterator<Item = &Arc<str>> {
        self.orphans.keys()
    }

    pub(super) fn set_orphan(&mut self, name: &Arc<str>, uid: Option<Arc<str>>) {
        self.orphans.set(name, uid);
    }

    pub(super) fn protected(&self) -> impl Iterator<Item = &Arc<str>> {
        self.protected.iter()
    }

    pub(super) fn set_protected(&mut self, port: &Arc<str>, is_protected: bool) {
        let changed =
            if is_protected { self.protected.insert(port.clone()) } else { self.protected.remove(port) };
        if changed {
            self.protection_changes.push((port.clone(), is_protected));
        }
    }

    pub(super) fn take_protection_changes(&mut self) -> Vec<(Arc<str>, bool)> {
        std::mem::take(&mut self.protection_changes)
    }

    pub(super) fn take_changed(&mut self) -> impl Iterator<Item = ReadKey> {
        let orphans = self.orphans.take_changed().map(ReadKey::OrphanIp);
        orphans.chain(self.uuids.take_changed().map(ReadKey::RowUuid))
    }

    pub(super) fn verify(&self, fresh: &Self, found: &mut Differences) {
        found.same(|| "router ports of subnets".into(), &self.subnet_ports, &fresh.subnet_ports);
    }
}
