//! The addresses of IptablesEIPs. Each keeps the one in its status for as long as the object exists.

use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, net};

use super::allocations::Owner;
use crate::ipam::{Error, Family, Request};
use crate::model::kinds::Typed;
use crate::model::projected::nat_port;
use crate::model::watched::{DEFAULT_EXTERNAL_SUBNET, IptablesEip, Object};
use crate::world::{ReadKey, World};

/// Its subnet, which the label fixes once it has an address.
pub(in crate::world) fn subnet_of(eip: &IptablesEip) -> &str {
    let label = eip.meta.labels.get(keys::SUBNET_LABEL);
    match label.filter(|name| !eip.status.ip.is_empty() && !name.is_empty()) {
        Some(name) => name,
        None if eip.spec.external_subnet.is_empty() => DEFAULT_EXTERNAL_SUBNET,
        None => &eip.spec.external_subnet,
    }
}

/// The addresses in its status and its spec.
fn addresses(eip: &IptablesEip) -> [&str; 3] {
    [&eip.status.ip, &eip.spec.v4_ip, &eip.spec.v6_ip].map(|text| text.trim())
}

/// Whether it names its address, which then goes before dynamic requests.
pub(in crate::world) fn is_static(eip: &IptablesEip) -> bool {
    addresses(eip) != [""; 3]
}

impl World {
    pub(super) fn nat_eip(&self, name: &str) -> Option<&Arc<IptablesEip>> {
        self.stores().named(name)
    }

    /// Records a change of an object, if it is an IptablesEIP.
    pub(in crate::world) fn note_nat_address(&mut self, old: Option<&Object>, new: Option<&Object>) {
        let [old, new] = [old, new].map(|object| object.and_then(IptablesEip::of));
        let [before, now] =
            [old, new].map(|eip| eip.map(|eip| (&eip.meta.uid, subnet_of(eip), addresses(eip))));
        let Some(name) = old.or(new).map(|eip| eip.meta.name.clone()).filter(|_| before != now) else {
            return;
        };
        let port: Arc<str> = nat_port(&name).into();
        match now {
            Some(_) => self.allocations.wanted.insert(port.clone(), Owner::Nat(name.clone())),
            None => self.allocations.wanted.remove(&port),
        };
        // It has no switch port, so an old address is released at once.
        let asked = new.map_or(Ok(None), |eip| self.nat_request(eip, Request::default()));
        if let Some(allocation) = self.ipam.lease(&port).cloned()
            && !matches!(&asked, Ok(Some(request)) if self.fits(&allocation, request))
        {
            self.free(&allocation);
            self.changed.insert(ReadKey::Lease(port.clone()));
        }
        self.allocations.changed(port);
    }

    /// Requests an IptablesEIP's current address, else those in its spec, else any of one family.
    pub(in crate::world) fn nat_request(
        &self,
        eip: &IptablesEip,
        request: Request,
    ) -> Result<Option<Request>, Error> {
        let (name, subnet) = (&eip.meta.name, subnet_of(eip));
        let Some(view) = self.subnet_views.get(subnet) else {
            return Err(Error::Blocked(format!(
                "Subnet {subnet} does not exist; create it or change externalSubnet"
            )));
        };
        if let Some((_, message)) = &view.invalid {
            return Err(Error::Blocked(format!("Subnet {subnet} cannot be used: {message}")));
        }
        let refuse = |text: String| Err(Error::InvalidRequest(format!("IptablesEIP {name}: {text}")));
        let [given, v4, v6] = addresses(eip);
        let mut ips = match net::parse_dual_ips(given) {
            Ok(ips) => ips,
            Err(error) => return refuse(format!("status.ip: {error}")),
        };
        let fields = [("v4ip", v4, Family::V4), ("v6ip", v6, Family::V6)];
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
        // No MAC is requested: the gateway's interface, which has its own allocation, answers for the address.
        let dual = net::parse_dual_cidrs(&view.spec.cidr_block).is_ok_and(|nets| nets.is_dual());
        let family = match (ips.v4, ips.v6) {
            (Some(_), Some(_)) => None,
            (Some(_), None) => Some(Family::V4),
            (None, Some(_)) => Some(Family::V6),
            (None, None) => dual.then_some(Family::V4),
        };
        Ok(Some(Request { subnets: vec![subnet.into()], v4: ips.v4, v6: ips.v6, family, ..request }))
    }

    /// Restores the addresses of IptablesEIPs. Annotations, rows and IP objects take precedence.
    pub(super) fn restore_nat(&mut self) {
        let mut eips: Vec<Arc<IptablesEip>> =
            self.stores().list::<IptablesEip>().filter(|eip| is_static(eip)).cloned().collect();
        // An address in use goes before one that is only requested.
        eips.sort_by_key(|eip| eip.status.ip.is_empty());
        for eip in eips {
            let port = nat_port(&eip.meta.name).into();
            let request = Request { port, owner: eip.meta.uid.clone(), ..Request::default() };
            // A failure is reported when the port is processed.
            if let Ok(Some(request)) = self.nat_request(&eip, request)
                && let Ok(allocation) = self.ipam.allocate(&request)
            {
                self.changed.insert(ReadKey::Lease(allocation.port.clone()));
            }
        }
    }
}
