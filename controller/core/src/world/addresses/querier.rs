//! The address of a subnet's multicast querier, recorded in the subnet's status and in an IP object.

use std::sync::Arc;

use crds::names;

use super::allocations::Owner;
use super::restore;
use crate::ipam::{Error, Request};
use crate::model::projected::Allocation;
use crate::model::watched::Subnet;
use crate::world::World;

/// The status says that the subnet has one.
pub(in crate::world) fn has(subnet: &Subnet) -> bool {
    !subnet.status.mcast_querier_ip.is_empty()
}

impl World {
    /// Requests or releases the address after a change of the subnet.
    pub(in crate::world) fn want_querier(&mut self, subnet: &Arc<str>) {
        let wanted = self.subnet_views.get(subnet).is_some_and(|view| {
            view.spec.enable_multicast_snoop && view.supported && view.is_ovn() && !view.deleting
        });
        let port: Arc<str> = names::mcast_querier(subnet).into();
        let owner = Owner::Querier(subnet.clone());
        let is = self.allocations.wanted.get(&port);
        if wanted == (is == Some(&owner)) {
            return;
        }
        if wanted {
            self.claim(&port, owner);
        } else {
            self.allocations.wanted.remove(&port);
        }
        self.allocations.changed(port);
    }

    /// The allocation in the subnet's status.
    pub(super) fn querier_in_status(&self, subnet: &str) -> Option<Allocation> {
        let object = self.subnets.get(subnet)?;
        let (ips, mac) = (&object.status.mcast_querier_ip, &object.status.mcast_querier_mac);
        let allocation = restore::allocation(names::mcast_querier(subnet).into(), subnet, ips, "", mac)?;
        Some(Allocation { owner: object.meta.uid.clone(), ..allocation })
    }

    /// Requests the published address, if there is one.
    pub(super) fn querier_request(&self, subnet: &Arc<str>, request: Request) -> Result<Request, Error> {
        let request = Request { subnets: vec![subnet.clone()], ..request };
        let Some(published) = self.querier_in_status(subnet) else {
            self.serving(&request.port, "enableMulticastSnoop", request.subnets.clone())?;
            return Ok(request);
        };
        let mac = published.mac.clone();
        Request { v4: published.v4, v6: published.v6, ..request }
            .with_mac("status.mcastQuerierMAC", Some(&*mac))
    }
}
