//! IP objects and port rows: which rows are protected, and which IP objects are orphans.

use std::sync::Arc;

use crds::net::DualIps;
use crds::{keys, names};

use super::allocations::Owner;
use crate::ipam::mac;
use crate::model::projected::AllocationStatus;
use crate::model::watched::Ip;
use crate::world::database_rows::RouterPort;
use crate::world::workloads::{attachments, retain};
use crate::world::{World, project};

impl World {
    pub(in crate::world) fn set_ip(&mut self, ip: Arc<Ip>) {
        let name = ip.meta.name.clone();
        self.note_record(&ip);
        self.note_holder(&ip.spec.subnet);
        let old = self.ips.insert(name.clone(), ip.clone());
        if let Some(old) = old.filter(|old| old.spec.subnet != ip.spec.subnet) {
            self.note_holder(&old.spec.subnet);
        }
        self.note_vm_record(&ip);
        self.allocations.changed(name);
    }

    /// Protects a port's row if its IP object belongs to an unimplemented feature, or if its pod runs with an
    /// address that cannot be allocated now, for example in an invalid subnet.
    pub(super) fn update_protection(&mut self, port: &Arc<str>) {
        let elsewhere = self.ips.get(port).is_some_and(|ip| belongs_elsewhere(ip));
        let published = self.published(port);
        let held = matches!(self.allocations.state(&self.ipam, port), AllocationStatus::Held(_));
        // The row belongs to the name's previous owner and must be removed first.
        let before = self.allocations.moving.contains(port);
        self.rows.set_protected(port, elsewhere || (published && !held && !before));
    }

    pub(in crate::world) fn remove_ip(&mut self, name: &Arc<str>) {
        if let Some(ip) = self.ips.remove(name) {
            self.note_holder(&ip.spec.subnet);
            self.note_vm_record(&ip);
        }
        if !self.allocations.wanted.contains_key(name) {
            // The IP object is deleted, so nothing is retained any more.
            self.retention.forget(name);
        }
        self.allocations.changed(name.clone());
    }

    /// A port row appeared in the replica, or the last of that name is gone.
    pub(crate) fn port_row(&mut self, name: Arc<str>, present: bool) {
        let changed = if present {
            self.allocations.rows.insert(name.clone())
        } else {
            self.allocations.rows.remove(&name)
        };
        // Its addresses may have changed.
        self.allocations.stale = true;
        self.allocations.unconfirmed.add(&name);
        if changed {
            self.project_eip(&name);
            self.allocations.changed(name);
        }
    }

    /// Records whether a port's row outlives pods.
    pub(crate) fn lasting_port(&mut self, name: &Arc<str>, lasting: bool) {
        if lasting {
            self.allocations.lasting.insert(name.clone());
        } else {
            self.allocations.lasting.remove(name);
        }
    }

    /// Records the MAC and addresses of a router port, or its deletion. No port on its switch may have that
    /// MAC.
    pub(crate) fn router_port_row(&mut self, name: &str, row: Option<(&str, DualIps)>) {
        self.note_router_port(name, row.is_some());
        let row = row.map(|(mac, ips)| RouterPort { mac: mac::parse(mac), ips });
        let Some(subnet) = self.rows.set_router_port(name, row) else { return };

        self.ipam.set_router_mac(&subnet, row.and_then(|row| row.mac));
        self.project_gateway(&subnet);
        let vips = self.vips.objects.iter();
        let concerned =
            vips.filter(|(_, vip)| *super::vips::subnet_of(vip) == *subnet).map(|(name, _)| name.clone());
        for name in concerned.collect::<Vec<_>>() {
            self.project_vip(&name);
        }
    }

    /// Whether the port's address has been published to its owner.
    pub(in crate::world) fn published(&self, port: &str) -> bool {
        let Some(owner) = self.allocations.wanted.get(port) else { return false };
        let Some(meta) = self.owner_meta(owner) else { return false };
        match owner {
            Owner::Attachment(_, _, provider) => attachments::published(meta, provider),
            Owner::Querier(subnet) => {
                self.subnets.get(subnet).is_some_and(|subnet| super::querier::has(subnet))
            }
            Owner::U2o(subnet) => self.u2o_in_status(port, subnet).is_some(),
            Owner::Eip(name) => {
                self.eips.objects.get(name).is_some_and(|eip| self.eip_in_status(eip).is_some())
            }
            Owner::Nat(name) => self.nat_eip(name).is_some_and(|eip| super::nat::is_static(eip)),
            _ => project::allocated(meta),
        }
    }

    /// An IP object is an orphan when nothing needs it and its port row is gone. A terminating one is
    /// released even while its port lives, and is then recreated.
    pub(super) fn update_orphan(&mut self, name: &Arc<str>) {
        let owner = self.allocations.wanted.get(name);
        // Vips and OvnEips have no IP object, so this one belongs to the name's previous owner.
        let other = matches!(owner, Some(Owner::Vip(_) | Owner::Eip(_)));
        let wanted = owner.is_some() && !other && !self.allocations.moving.contains(name);
        let needed = wanted || self.retention.kept.contains_key(name);
        let row = self.allocations.rows.contains(name);
        let orphan = self.ips.get(name).filter(|ip| {
            let deleting = ip.meta.deleting_at.is_some();
            if needed { deleting } else { (other || !row) && (deleting || is_generated(ip)) }
        });
        self.rows.set_orphan(name, orphan.map(|ip| ip.meta.uid.clone()));
    }
}

/// Made for a pod's default interface or a node, and not kept by a user.
pub(in crate::world) fn is_generated(ip: &Ip) -> bool {
    !retain::reserved(ip) && !belongs_elsewhere(ip)
}

/// An IP object that is not named after its pod or VM belongs to another feature; it and its row stay.
fn belongs_elsewhere(ip: &Ip) -> bool {
    let spec = &ip.spec;
    let named = if spec.namespace.is_empty() {
        *ip.meta.name == *names::node_port(&spec.pod_name)
    } else {
        let default = names::pod_port(&spec.pod_name, &spec.namespace, keys::DEFAULT_PROVIDER);
        let rest = ip.meta.name.strip_prefix(&*default);
        // An attachment has its provider at the end.
        let querier = *ip.meta.name == *names::mcast_querier(&spec.subnet);
        querier || is_u2o(ip) || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    !named
}

/// It records the address of an underlay subnet's router port.
pub(in crate::world) fn is_u2o(ip: &Ip) -> bool {
    ip.meta.name == ip.spec.pod_name && ip.meta.name.starts_with(names::U2O_PREFIX)
}
