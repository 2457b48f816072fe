//! An EgressIP's next hop: a further MAC and address on the join port of its node. A move edits two ports, which
//! northd handles incrementally, unlike an edited policy.

use std::net::IpAddr;
use std::sync::Arc;

use crds::egress::HOP_MAC_PREFIX;
use crds::keys;
use serde_json::json;

use super::{Egress, VIP_PREFIX, addresses};
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{self, Outcome, pending};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::model::links::Link;
use crate::model::projected::Allocation;
use crate::model::watched::Vip;

/// The end of its Vip's name.
pub(super) const SUFFIX: &str = "hop";

/// States the Vip that holds the next hop and remembers its nodes.
pub(super) fn allocate(
    egress: &Egress<'_>,
    nodes: &[Arc<str>],
    generated: &mut Generated<'_>,
    facts: &mut Facts,
) -> Outcome<Arc<Allocation>> {
    let name = egress.vip_name(SUFFIX);
    let object = ObjectRef::cluster(Kind::Vip, name.as_str());
    // One from a backup asks for its former address, which a node may have now. Any other serves as well.
    if let Some(vip) = egress.view.stores().named::<Vip>(&name)
        && !(vip.spec.v4_ip.is_empty() && vip.spec.v6_ip.is_empty())
        && vip.meta.annotations.contains_key(keys::APPLIED_HASH)
        && addresses::allocation(egress.view, &name).is_err_and(|problem| !problem.is_pending())
    {
        rows::kube(facts, &object, &vip.meta.uid, Gate::Now, Fields::Absent);
        return pending(format!("replacing {object}"));
    }

    let annotations = json!({
        keys::EGRESS_IP: egress.meta.name,
        keys::EGRESS_NODE: report::text(nodes.first()),
        keys::LAYER2_NODES: nodes.join(","),
    });
    let body = json!({
        "metadata": { "annotations": annotations },
        "spec": { "subnet": egress.view.config().node_switch },
    });

    generated.apply(facts, object, body)?;
    addresses::allocation(egress.view, &name)
}

/// The end of the next hop's address makes its MAC unique.
pub(super) fn mac(hop: &Allocation) -> String {
    let octets = hop.v4.map(|ip| ip.to_ipv6_mapped()).or(hop.v6).map(|ip| ip.octets());
    let [.., high, middle, low] = octets.unwrap_or_default();
    format!("{HOP_MAC_PREFIX}:{high:02x}:{middle:02x}:{low:02x}")
}

/// A node's next hops, as entries of its port's `addresses`.
pub(in crate::compile) fn of_node(view: &dyn View, node: &Arc<str>) -> Vec<String> {
    let vips = view.stores().linked::<Vip>(Link::EgressNode(node.clone()));
    let hops = vips.filter_map(|vip| addresses::allocation(view, &vip.meta.name).ok());
    hops.map(|hop| format!("{} {}", mac(&hop), hop.joined(" "))).collect()
}

/// Whether the address is the next hop of any EgressIP.
pub(in crate::compile) fn is_next_hop(view: &dyn View, ip: IpAddr) -> bool {
    view.holder(&view.config().node_switch, ip).is_some_and(|port| port.starts_with(VIP_PREFIX))
}
