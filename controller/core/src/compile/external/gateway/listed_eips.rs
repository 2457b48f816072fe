//! The EIPs that a NAT gateway's external port lists, so that OVN answers ARP requests for them.
//!
//! Where broadcasts are limited, OVN after 26.03.2 floods those requests only to ports with the address `unknown`.
//! A gateway must not have that address, or it would receive the outbound traffic of other VPCs.

use crds::keys;
use crds::scale::ROUTERS_WITHOUT_BROADCASTS;

use super::{rules, sessions};
use crate::compile::build::{report, rows};
use crate::compile::lookup::routers;
use crate::compile::view::View;
use crate::model::compiled::ObjectRef;
use crate::model::links::Link;
use crate::model::projected::Allocation;
use crate::model::watched::{IptablesEip, VpcNatGateway};

/// A second entry for the `addresses` of a pod's port on a Vlan. It starts with the port's own entry and so sorts
/// after it, since a lost allocation is restored from the first.
pub(in crate::compile) fn entry(view: &dyn View, pod: &ObjectRef, port: &Allocation) -> Option<String> {
    let name = view.pod(&pod.namespace, &pod.name)?.requests.get(keys::VPC_NAT_GW)?.clone();
    let gateway = view.stores().named::<VpcNatGateway>(&name)?;
    if !is_known_to_be_active(view, gateway, pod)
        || routers::count_until_limited(view, &port.subnet) < ROUTERS_WITHOUT_BROADCASTS
    {
        return None;
    }

    let eips = view.stores().linked::<IptablesEip>(Link::Gateway(name));
    let held = eips.filter_map(|eip| rules::allocation(view, &eip.meta.name).ok());
    let ips: Vec<_> = held.filter(|eip| eip.subnet == port.subnet).map(|eip| eip.joined(" ")).collect();
    (!ips.is_empty()).then(|| format!("{} {}", rows::port_address(port), ips.join(" ")))
}

/// With BFD, the replicas move the EIPs without the controller, and OVN would keep answering with the former MAC.
fn is_known_to_be_active(view: &dyn View, gateway: &VpcNatGateway, pod: &ObjectRef) -> bool {
    let spec = &gateway.spec;
    if spec.bfd.enabled && spec.replicas > 1 {
        return false;
    }

    let replicas = super::replicas(view, &super::nat_namespace(view, gateway), &gateway.meta);
    let preferred = sessions::preferred(view, &replicas, spec.bgp_speaker.enabled);
    preferred.first().is_some_and(|active| report::reference(&**active.pod) == *pod)
}
