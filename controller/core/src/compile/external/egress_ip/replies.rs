//! Keeps an EgressIP off the connections that others open to its pods.
//!
//! Only the pod's switch knows which packets are replies. It marks them, and the EgressIP's router policies skip them,
//! so they take the way that they would take without it.

use std::net::IpAddr;
use std::sync::Arc;

use crds::egress::REPLY_MARK;
use crds::names;
use crds::net::Family;

use crate::compile::build::acl::{self, Addresses, FAMILIES, Rule};
use crate::compile::build::rows::{self, RULE_OWNER};
use crate::compile::external::{bandwidth, steering};
use crate::compile::lookup::routers;
use crate::compile::subnet::replies::{can_mark, mark};
use crate::compile::view::View;
use crate::compile::{balancer, interconnection};
use crate::model::compiled::{Facts, Kind, REPLY_SET, RowKey, Table};
use crate::model::links::Link;
use crate::model::projected::SharedUnit;
use crate::model::strings::digest;

/// The priorities of the QoS rows, above that of `subnet/replies.rs`.
const MARKED: i64 = 2;
const UNMARKED: i64 = 3;

fn sets(subnet: &str) -> String {
    format!("{REPLY_SET}{}", digest(&subnet))
}

/// Matches the packets that are no replies.
pub(super) fn unmarked() -> String {
    format!("pkt.mark[{}] == 0", REPLY_MARK.trailing_zeros())
}

/// Has the replies of these addresses marked. Returns false if this cluster cannot do that.
pub(super) fn join(view: &dyn View, subnet: &str, addresses: &[IpAddr], facts: &mut Facts) -> bool {
    let is_possible = can_mark(view) && !(may_be_userspace(view) && may_tunnel_to_a_gateway(view));
    if is_possible {
        rows::need(facts, SharedUnit::EgressReplies(subnet.into()));
        facts.entries.extend(addresses.iter().map(|ip| rows::address(&sets(subnet), *ip)));
    }
    is_possible
}

/// Clears the mark of a pod's replies once the router has sent them on to its own next hop, which may be on another node.
pub(in crate::compile) fn unmark_toward(view: &dyn View, source: IpAddr, hop: IpAddr, facts: &mut Facts) {
    if !can_mark(view) || !may_be_userspace(view) {
        return;
    }

    let router = &view.config().cluster_router;
    let subnets = view.vpc_subnets(router);
    let has_hop = |name: &&Arc<str>| steering::cidrs(view, name).iter().any(|cidr| cidr.contains(&hop));
    let Some(switch) = subnets.iter().find(has_hop) else { return };

    let (port, ip) = (names::switch_port(switch, router), acl::ip(Family::of(&source)));
    mark(switch, UNMARKED, &format!("inport == \"{port}\" && {ip}.src == {source}"), 0, facts);
}

/// The userspace datapath drops a marked packet instead of tunnelling it.
fn may_be_userspace(view: &dyn View) -> bool {
    view.config().userspace != Some(false)
}

/// Whether the router itself may tunnel a reply: to the gateway of an external network or of other clusters, or to a
/// gateway pod. Nothing could clear the mark before.
fn may_tunnel_to_a_gateway(view: &dyn View) -> bool {
    let config = view.config();
    let has_own_routes = view.vpc(&config.cluster_router).is_some_and(|vpc| {
        let spec = &vpc.spec;
        !spec.extra_external_subnets.is_empty()
            || !spec.static_routes.is_empty()
            || spec.policy_routes.iter().any(|policy| policy.action == "reroute")
    });
    let has_egress_gateway = [Arc::default(), config.cluster_router.clone()]
        .into_iter()
        .any(|vpc| view.stores().linked_objects(Kind::VpcEgressGateway, Link::Vpc(vpc)).next().is_some());

    has_own_routes
        || has_egress_gateway
        || routers::has_port(view, &config.cluster_router, &config.external_gateway_switch)
        || !interconnection::transit_networks(view).is_empty()
}

/// The unit of [`SharedUnit::EgressReplies`].
pub(in crate::compile) fn compile(view: &dyn View, name: &Arc<str>, facts: &mut Facts) {
    let sets = FAMILIES.map(|family| (acl::ip(family), rows::address_set(&sets(name), family).key));
    for (_, set) in &sets {
        rows::root(Table::AddressSet, set).ids(&[RULE_OWNER]).add(facts);
    }

    let Some(subnet) = view.subnet(name).filter(|it| it.supported && it.is_ovn()) else { return };
    for (ip, set) in &sets {
        mark(name, MARKED, &format!("ct.rpl && {ip}.src == ${set}"), REPLY_MARK, facts);
    }

    // A switch tracks connections only if it has a load balancer or a stateful ACL. This one matches nothing.
    if !balancer::enabled(view.config(), name, &subnet.spec) {
        let switch = RowKey::new(Table::LogicalSwitch, name.clone());
        acl::row(&switch, "to-lport", (0, 1), "0", "allow-related").add(facts);
    }

    if !may_be_userspace(view) {
        return;
    }

    // Rows without an effect leave the replies to other pods unmarked.
    let router = &view.config().cluster_router;
    let mut cidrs = steering::peered(view, router);
    cidrs.extend(view.vpc_subnets(router).iter().flat_map(|name| steering::cidrs(view, name)));
    let pods = Addresses { cidrs: cidrs.into_iter().collect(), ..Addresses::default() };
    for (_, matching) in (Rule { destinations: vec![pods], ..Rule::default() }).matches() {
        bandwidth::row(name, ("from-lport", UNMARKED), &format!("ct.rpl && {matching}")).add(facts);
    }

    // Those for a node lose their mark once the router has chosen that node.
    for (ip, set) in &sets {
        mark(&view.config().node_switch, MARKED, &format!("{ip}.src == ${set}"), 0, facts);
    }
}
