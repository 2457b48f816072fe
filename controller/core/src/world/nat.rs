//! The addresses of IptablesEIPs.
//!
//! Weir does not implement NAT gateways and allocates nothing new for them, but a gateway that Kube-OVN
//! created keeps answering for its address. That address is therefore reserved while the object exists,
//! counts in the subnet's status, and blocks the subnet's deletion.

use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, net};

use super::World;
use super::allocations::Owner;
use crate::ipam::{Error, Family, Request};
use crate::model::objects::{IPTABLES_EIPS, NatAddress, Other};
use crate::model::view::nat_port;

/// The external subnet of gateways whose spec names none.
const DEFAULT_SUBNET: &str = "ovn-vpc-external-network";

/// Its subnet, which the label fixes once it has an address.
fn subnet_of(eip: &Other, address: &NatAddress) -> Arc<str> {
    let label = eip.meta.labels.get(keys::SUBNET_LABEL);
    match label.filter(|name| !address.given.is_empty() && !name.is_empty()) {
        Some(name) => name.clone(),
        None if address.subnet.is_empty() => DEFAULT_SUBNET.into(),
        None => address.subnet.clone(),
    }
}

impl World {
    pub(super) fn nat_eip(&self, name: &Arc<str>) -> Option<&Arc<Other>> {
        self.others.get(&(IPTABLES_EIPS, Arc::default(), name.clone()))
    }

    /// Records a change of an IptablesEIP.
    pub(super) fn note_nat_address(&mut self, old: Option<&Other>, new: Option<&Other>) {
        let what = |eip: &Other| {
            let address = eip.nat_address.clone()?;
            Some((eip.meta.uid.clone(), subnet_of(eip, &address), address))
        };
        let (before, now) = (old.and_then(what), new.and_then(what));
        let Some(name) = old.or(new).map(|eip| eip.meta.name.clone()).filter(|_| before != now) else {
            return;
        };
        let port: Arc<str> = nat_port(&name).into();
        match now {
            Some(_) => self.allocations.wanted.insert(port.clone(), Owner::Nat(name.clone())),
            None => self.allocations.wanted.remove(&port),
        };
        // It has no switch port, so an old address is released at once.
        let asked = self.nat_request(&name, Request::default());
        if let Some(allocation) = self.ipam.lease(&port).cloned()
            && !matches!(&asked, Ok(Some(request)) if self.fits(&allocation, request))
        {
            self.free(&allocation);
            self.changed.insert(super::ReadKey::Lease(port.clone()));
        }
        self.allocations.changed(port);
    }

    /// Requests an IptablesEIP's current address, or else the one in its spec. `None` if it has neither, or
    /// Weir does not manage its subnet.
    pub(super) fn nat_request(&self, name: &Arc<str>, request: Request) -> Result<Option<Request>, Error> {
        let Some((eip, address)) = self.nat_eip(name).and_then(|eip| Some((eip, eip.nat_address.as_ref()?)))
        else {
            return Ok(None);
        };
        let subnet = subnet_of(eip, address);
        let pooled = self
            .subnet_views
            .get(&subnet)
            .is_some_and(|view| (view.supported || view.external) && view.invalid.is_none());
        if !pooled {
            return Ok(None);
        }
        let refuse = |text: String| Err(Error::InvalidRequest(format!("IptablesEIP {name}: {text}")));
        let mut ips = match net::parse_dual_ips(&address.given) {
            Ok(ips) => ips,
            Err(error) => return refuse(format!("status.ip: {error}")),
        };
        let fields = [("v4ip", &address.v4, Family::V4), ("v6ip", &address.v6, Family::V6)];
        for (field, text, family) in fields.into_iter().filter(|(_, text, _)| !text.is_empty()) {
            match (text.parse::<IpAddr>(), family) {
                (Ok(IpAddr::V4(ip)), Family::V4) => ips.v4 = ips.v4.or(Some(ip)),
                (Ok(IpAddr::V6(ip)), Family::V6) => ips.v6 = ips.v6.or(Some(ip)),
                _ => {
                    let family = family.name();
                    return refuse(format!(
                        "spec.{field} {text:?} is not an {family} address; use an address of subnet \
                         {subnet}"
                    ));
                }
            }
        }
        // Request only the family in use, and no MAC: the gateway's interface, which has its own allocation,
        // answers for the address.
        let family = match (ips.v4, ips.v6) {
            (Some(_), None) => Some(Family::V4),
            (None, Some(_)) => Some(Family::V6),
            _ => None,
        };
        Ok(Some(Request { subnets: vec![subnet], v4: ips.v4, v6: ips.v6, family, ..request }))
    }

    /// Restores the addresses of IptablesEIPs. Annotations, rows and IP objects take precedence.
    pub(super) fn restore_nat(&mut self) {
        let named: Vec<Arc<Other>> = self
            .others
            .iter()
            .filter(|((plural, ..), _)| *plural == IPTABLES_EIPS)
            .map(|(_, eip)| eip.clone())
            .collect();
        for eip in named {
            let port = nat_port(&eip.meta.name).into();
            let request = Request { port, owner: eip.meta.uid.clone(), ..Request::default() };
            // A failure is reported when the port is processed.
            if let Ok(Some(request)) = self.nat_request(&eip.meta.name, request)
                && let Ok(allocation) = self.ipam.allocate(&request)
            {
                self.changed.insert(super::ReadKey::Lease(allocation.port.clone()));
            }
        }
    }
}
