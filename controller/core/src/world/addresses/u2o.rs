//! The address of the router port of an underlay subnet with `u2oInterconnection`. It is
//! recorded in the subnet's status and in an IP object.

use std::sync::Arc;

use crds::{names, net};

use super::allocations::Owner;
use super::restore;
use crate::ipam::{Error, Request};
use crate::model::projected::{Allocation, SubnetView};
use crate::world::World;

impl World {
    /// Requests or releases the address after a change of the subnet.
    pub(in crate::world) fn want_u2o(&mut self, subnet: &Arc<str>, old: Option<&SubnetView>) {
        let port = |view: &SubnetView| -> Option<Arc<str>> {
            view.is_u2o().then(|| names::u2o_interconnection(&view.spec.vpc, subnet).into())
        };
        let new = self.subnet_views.get(subnet).and_then(|view| port(view));
        if let Some(old) = old.and_then(port).filter(|old| Some(old) != new.as_ref()) {
            self.allocations.wanted.remove(&old);
            self.reconsider_name(&old);
            self.allocations.changed(old);
        }
        if let Some(new) = new {
            self.claim(&new, Owner::U2o(subnet.clone()));
            self.allocations.changed(new);
        }
    }

    /// The allocation in the subnet's status.
    pub(super) fn u2o_in_status(&self, port: &str, subnet: &str) -> Option<Allocation> {
        let object = self.subnets.get(subnet)?;
        let status = &object.status;
        let allocation = restore::allocation(
            port.into(),
            subnet,
            &status.u2o_interconnection_ip,
            "",
            &status.u2o_interconnection_mac,
        )?;
        (port == names::u2o_interconnection(&status.u2o_interconnection_vpc, subnet))
            .then(|| Allocation { owner: object.meta.uid.clone(), ..allocation })
    }

    /// Per family the address in the spec, else the current one, else any.
    pub(super) fn u2o_request(&self, subnet: &Arc<str>, request: Request) -> Result<Request, Error> {
        // A terminating subnet gives no new address, but a restart would restore the one in its status.
        let is_terminating =
            self.subnet_views.get(subnet).is_some_and(|view| view.deleting && view.invalid.is_none());
        let subnets = if is_terminating && self.u2o_in_status(&request.port, subnet).is_some() {
            vec![subnet.clone()]
        } else {
            self.serving(&request.port, "u2oInterconnection", vec![subnet.clone()])?
        };

        let spec = self.subnet(subnet).map(|view| view.spec.clone()).unwrap_or_default();
        let asked = net::parse_dual_ips(&spec.u2o_interconnection_ip)
            .map_err(|error| Error::InvalidRequest(format!("u2oInterconnectionIP: {error}")))?;
        let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
        let held = self.ipam.lease(&request.port);
        let v4 = asked.v4.or_else(|| nets.v4.and(held?.v4));
        let v6 = asked.v6.or_else(|| nets.v6.and(held?.v6));
        Ok(Request { subnets, v4, v6, ..request })
    }
}
