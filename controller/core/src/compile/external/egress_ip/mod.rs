//! An EgressIP.
//!
//! Generated Vips named `weir-egress-NAME-…` hold the addresses, and a next hop in the subnet `join`. Router policies
//! send the pods' traffic to that next hop, whose MAC is on the chosen node's port. That node recognizes the packets by
//! their destination MAC, so no node needs a list of pods. Its nftables tables `netdev weir-egress-hops` and `inet
//! weir-egress` translate them, in conntrack zones from 49,152 up. The address is announced like that of a LoadBalancer.

mod addresses;
pub(in crate::compile) mod hop;
mod placement;
pub(in crate::compile) mod pods;
mod policies;
pub(in crate::compile) mod replies;

use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use serde_json::json;

use self::addresses::Addresses;
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{self, Outcome, invalid};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::model::egress_ip::EgressSettings;
use crate::model::reasons::ADDRESS_REPLACED;
use crate::model::validate::accepted::{self, STAYS_IN_EFFECT};
use crate::model::watched::{EgressIp, Meta};

const VIP_PREFIX: &str = "weir-egress-";

struct Egress<'a> {
    view: &'a dyn View,
    meta: &'a Meta,
    settings: EgressSettings,
}

impl Egress<'_> {
    fn vip_name(&self, suffix: &str) -> String {
        format!("{VIP_PREFIX}{}-{suffix}", self.meta.name)
    }
}

/// What is in effect.
#[derive(Default)]
struct Served {
    ips: Vec<IpAddr>,
    node: Option<Arc<str>>,
    /// The next hop of each family that has an address and a node.
    hops: Vec<IpAddr>,
}

pub(in crate::compile) fn compile(view: &dyn View, object: &EgressIp, facts: &mut Facts) {
    if object.meta.deleting_at.is_some() {
        return;
    }

    let settings = EgressSettings::in_effect(object);
    let mut outcome = match EgressSettings::of(object) {
        _ if view.config().secondary => invalid("an EgressIP needs Weir to be the primary CNI"),
        Err(error) if settings.is_some() => invalid(format!("{error}. {STAYS_IN_EFFECT}")),
        Err(error) => invalid(error),
        Ok(_) => Ok(()),
    };
    if outcome.is_ok() {
        let record = Fields::AcceptedSpec(accepted::record(&object.spec));
        rows::kube(facts, &report::reference(object), &object.meta.uid, Gate::Now, record);
    }

    let mut served = Served::default();
    if let Some(settings) = settings.filter(|_| !view.config().secondary) {
        let egress = Egress { view, meta: &object.meta, settings };
        let serving = serve(&egress, Generated::new(view, object), &mut served, facts);
        policies::add(&egress, &served.hops, facts);

        let effect = if served.hops.is_empty() {
            "the pods' traffic is dropped"
        } else {
            "the pods keep their address"
        };
        outcome = outcome.and(serving.map_err(|problem| {
            let message = format!("{}; {effect}", problem.message);
            problem.reworded(&message)
        }));
    }

    let status = json!({ "egressIPs": served.ips, "node": report::text(served.node) });
    report::status(facts, object, &outcome, status);
}

/// Repeats the addresses in an annotation, since a backup drops the status.
fn record(egress: &Egress<'_>, addresses: &Addresses<'_>, facts: &mut Facts) {
    let object = ObjectRef::cluster(Kind::EgressIp, egress.meta.name.clone());
    for message in &addresses.replaced {
        rows::warning(facts, &object, &egress.meta.uid, ADDRESS_REPLACED, message);
    }

    if addresses.outcome.is_ok() {
        let ips: Vec<_> = addresses.ips().iter().map(IpAddr::to_string).collect();
        let fields = Fields::Annotations([(keys::EGRESS_ASSIGNED.into(), Some(ips.join(",").into()))].into());
        rows::kube(facts, &object, &egress.meta.uid, Gate::Now, fields);
    }
}

/// States the Vips, and fills in what works in spite of any problem.
fn serve(
    egress: &Egress<'_>,
    mut generated: Generated<'_>,
    served: &mut Served,
    facts: &mut Facts,
) -> Outcome {
    report::readable(egress.view, &[Kind::Vip, Kind::IpPool])?;

    let addresses = Addresses::choose(egress);
    let placed = addresses.pool().map_or(Ok(Vec::new()), |pool| placement::nodes(egress, pool));
    let nodes = placed.as_deref().unwrap_or_default();

    let hop = hop::allocate(egress, nodes, &mut generated, facts)?;
    addresses.state(egress, &hop::mac(&hop), nodes, &mut generated, facts)?;
    generated.prune(facts);

    served.ips = addresses.ips();
    record(egress, &addresses, facts);
    served.node = nodes.first().cloned();
    if served.node.is_some() {
        let has_address = |hop: &IpAddr| served.ips.iter().any(|ip| ip.is_ipv4() == hop.is_ipv4());
        served.hops = hop.ips().filter(has_address).collect();
    }
    addresses.outcome.and(placed.map(drop))
}
