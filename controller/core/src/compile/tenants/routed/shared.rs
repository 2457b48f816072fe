//! The Services that a segment's tenants may reach. Its switch balances them, so its ACLs and all policies see endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::isolation::{self, GRANT};
use super::segment::Segment;
use crate::compile::build::acl::{self, Addresses, Direction, Rule};
use crate::compile::build::report::{Outcome, conflict};
use crate::compile::build::rows;
use crate::compile::dns::cluster_dns;
use crate::compile::lookup::pods;
use crate::compile::tenants::service_link::{filters, shared};
use crate::compile::view::View;
use crate::model::compiled::{Facts, LINK_SET};
use crate::model::strings::digest;
use crate::model::watched::{Parsed, Protocol, ServiceSpec};

/// A packet of a TCP connection that was opened through a Service. It has the flag ACK, and not SYN.
const OPEN: &str = "ct.est && ct_mark.natted == 1 && ct_mark.blocked == 0 && tcp.flags == 0x10/0x12";

/// The start of the names of the address sets whose pods keep such connections.
pub(crate) const CONNECTED_SETS: &str = "weir_link_connected_";

/// The Service of an entry, if it can be shared.
pub(super) fn find<'a>(view: &'a dyn View, entry: &str) -> Outcome<&'a Parsed<ServiceSpec>> {
    let service = shared::find(view, entry)?;
    if cluster_dns::is(view, &service.meta.namespace, &service.meta.name) {
        return conflict(format!(
            "Service {entry} is not shared: the tenants' own DNS server has its address"
        ));
    }
    Ok(service)
}

/// The unit of [`crate::model::projected::SharedUnit::RoutedService`].
pub(in crate::compile) fn compile(view: &dyn View, segment: &str, entry: &str, facts: &mut Facts) {
    let Some(segment) = Segment::named(view, segment) else { return };
    let Ok(service) = find(view, entry) else { return };

    let mut by_port = BTreeMap::<(Protocol, u16), BTreeSet<IpAddr>>::new();
    for backend in shared::backends(view, service) {
        for port in &service.spec.ports {
            if let Some(target) = backend.target(backend.endpoint.ip, port) {
                by_port.entry((port.protocol, target.port())).or_default().insert(target.ip());
            }
        }
    }

    for ((protocol, port), addresses) in by_port {
        let to = |sets: String| Rule {
            destinations: vec![Addresses { sets: [sets].into(), ..Addresses::default() }],
            ports: [(protocol, vec![port..=port])].into(),
            ..Rule::default()
        };

        // A change of an address set costs northd little, unlike one of an ACL.
        let sets = format!("{LINK_SET}shared_{}", digest(&(entry, protocol, port)));
        filters::address_sets(&sets, facts);
        facts.entries.extend(addresses.iter().map(|ip| rows::address(&sets, *ip)));
        isolation::pass_rule(&segment, Direction::Egress, GRANT, &to(sets), facts);

        // A pod that leaves the Service, as in a blue/green switch, keeps its connections.
        if protocol == Protocol::Tcp {
            let sets = format!("{CONNECTED_SETS}{}", digest(&(entry, port)));
            filters::address_sets(&sets, facts);
            let connected = connected(view, &service.meta.namespace, &sets, addresses);
            facts.entries.extend(connected.into_iter().map(|ip| rows::address(&sets, ip)));

            for (_, matching) in to(sets).matches() {
                isolation::pass(&segment, Direction::Egress, GRANT, &format!("{matching} && {OPEN}"), facts);
            }
        }
    }
}

/// The present endpoints, and the former ones that are still pods of the namespace. The address sets in the database
/// are the only record of those.
fn connected(
    view: &dyn View,
    namespace: &Arc<str>,
    sets: &str,
    mut present: BTreeSet<IpAddr>,
) -> BTreeSet<IpAddr> {
    let stores = view.stores();
    let recorded = acl::FAMILIES
        .into_iter()
        .flat_map(|family| stores.entries_in_force(rows::address_set(sets, family).key));
    let former: BTreeSet<IpAddr> = recorded.filter(|ip| !present.contains(ip)).collect();

    if !former.is_empty() {
        let router = &view.config().cluster_router;
        let in_use =
            stores.pods_in(namespace).flat_map(|pod| pods::addresses_in(view, namespace, &pod, router));
        present.extend(in_use.filter(|ip| former.contains(ip)));
    }
    present
}
