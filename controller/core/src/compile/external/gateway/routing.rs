//! What a gateway announces and learns by BGP. It announces only what its VPC has.
//!
//! The pods mount the Secret with the BGP password, so the controller does not read it and no ConfigMap contains it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::RouteFilters;
use crds::bgp::{Peering, Routing};
use crds::net::overlap;
use crds::{BgpConfSpec, keys, names};
use ipnet::IpNet;

use super::cidrs;
use super::workload::Workload;
use crate::compile::build::report::{self, Outcome, conflict, found, invalid, problem};
use crate::compile::build::rows;
use crate::compile::external::{bgp_conf, nat, steering};
use crate::compile::lookup::gateways;
use crate::compile::querier;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::links::{self, Link};
use crate::model::projected::{AllocationStatus, nat_port};
use crate::model::settings::{Setting, access, route_filters};
use crate::model::validate::summary;
use crate::model::watched::{
    BgpConf, EvpnConf, IptablesEip, Meta, OvnEip, Vip, VpcEgressGateway, VpcNatGateway,
};

/// The CIDRs of the subnets that the VPC's router serves.
fn subnets(view: &dyn View, vpc: &str) -> Vec<IpNet> {
    let all = view.vpc_subnets(vpc);
    let served = |name: &&Arc<str>| {
        view.subnet(name).is_some_and(|it| it.is_ovn()) && steering::check_routed(view, name).is_ok()
    };
    let own = all.iter().filter(|name| **name != view.config().node_switch).filter(served);
    own.flat_map(|name| cidrs(view, name)).collect()
}

/// The parts of the VPC's subnets that leave through the gateway with their own addresses.
fn untranslated(view: &dyn View, gateway: &VpcEgressGateway) -> BTreeSet<IpNet> {
    let (sources, own) =
        (gateways::untranslated(view, &gateway.spec), subnets(view, gateways::vpc(view, &gateway.spec)));
    let pairs = own.iter().flat_map(|net| sources.iter().map(move |source| (*net, *source)));
    pairs.filter(|(a, b)| overlap(a, b)).map(|(a, b)| if a.contains(&b) { b } else { a }).collect()
}

/// The annotated EIPs and the LoadBalancer addresses that the VPC's router serves, with the addresses of its port.
fn delegated(view: &dyn View, vpc: &str) -> Vec<(Vec<IpAddr>, BTreeSet<IpNet>)> {
    let eips = view.stores().linked::<OvnEip>(links::announced_eips()).filter_map(|eip| {
        let (_, user) = nat::oldest_user(view, &eip.meta.name).filter(|(_, user)| **user == *vpc)?;
        nat::eip(view, &eip.meta.name, &user).ok()
    });
    let vips = view.stores().linked::<Vip>(Link::Vpc(vpc.into()));
    let mut by_subnet = BTreeMap::<_, BTreeSet<IpNet>>::new();
    for allocation in eips.chain(vips.filter_map(|vip| view.vip(&vip.meta.name)?.lease.clone())) {
        by_subnet.entry(allocation.subnet.clone()).or_default().extend(allocation.ips().map(IpNet::from));
    }
    let with_port = |(subnet, prefixes): (Arc<str>, _)| {
        let port = view.ovn_eip(&names::router_port(vpc, &subnet))?.lease.clone()?;
        let link_local = querier::link_local(&port.mac).filter(|_| port.v6.is_some());
        Some((port.ips().chain(link_local.map(IpAddr::from)).collect(), prefixes))
    };
    by_subnet.into_iter().filter_map(with_port).collect()
}

/// Checks that a BgpConf or an EvpnConf serves the VPC. One for nodes serves none unless it lists it.
fn check_granted(conf: &ObjectRef, vpcs: &Setting<Vec<String>>, for_nodes: bool, vpc: &str) -> Outcome {
    if vpcs.lists(vpc).unwrap_or(!for_nodes) {
        return Ok(());
    }
    problem("NotAllowed", format!("the {} of {conf} does not list Vpc {vpc}", vpcs.source()))
}

fn granted<'a>(
    view: &'a dyn View,
    gateway: &VpcEgressGateway,
) -> Outcome<(&'a BgpConf, Option<&'a EvpnConf>)> {
    let (spec, vpc, stores) = (&gateway.spec, gateways::vpc(view, &gateway.spec), view.stores());
    let bgp: &BgpConf = found(stores.find("", &spec.bgp_conf), "BgpConf", &spec.bgp_conf)?;
    let for_nodes = access::bgp_nodes(bgp).get().is_some();
    check_granted(&report::reference(bgp), &access::bgp_vpcs(bgp), for_nodes, vpc)?;
    if spec.evpn_conf.is_empty() {
        return Ok((bgp, None));
    }
    let evpn: &EvpnConf = found(stores.find("", &spec.evpn_conf), "EvpnConf", &spec.evpn_conf)?;
    let for_nodes = evpn.meta.annotations.contains_key(keys::NODE_SELECTOR);
    check_granted(&report::reference(evpn), &access::evpn_vpcs(evpn), for_nodes, vpc)
        .map(|()| (bgp, Some(evpn)))
}

/// The setting if it is valid, and otherwise the one that the pods have.
fn or_last<T>(what: &str, checked: Result<T, String>, last: Option<T>) -> (Option<T>, Outcome) {
    match checked {
        Ok(setting) => (Some(setting), Ok(())),
        Err(message) => (last, invalid(format!("{what}: {message}"))),
    }
}

/// Applies the filters, and returns a note about what they keep from being announced.
fn apply_filters(routing: &mut Routing, meta: &Meta, fields: &RouteFilters) -> (Option<String>, Outcome) {
    let filters = route_filters::of(meta, fields);
    let outcome = filters.iter().find_map(Setting::problem).map_or(Ok(()), invalid);
    let reason = format!("the {} does not include them", filters[1].source());
    let [import, export] = filters.map(|filter| filter.get().cloned());
    if let Some(import) = import {
        routing.import = import.unwrap_or_default();
    }
    let mut withheld = Vec::new();
    if let Some(allowed) = export.map(Result::unwrap_or_default) {
        for prefixes in routing.delegated.iter_mut().map(|(_, it)| it).chain([&mut routing.announced]) {
            withheld
                .extend(prefixes.extract_if(.., |prefix| !allowed.iter().any(|net| net.contains(prefix))));
        }
    }
    (unannounced(&withheld, &reason), outcome)
}

/// No neighbor may attract what is addressed to the VPC, or to the gateway's own networks.
fn refused(view: &dyn View, vpc: &str, external: &str, workload: &Workload<'_>) -> Vec<IpNet> {
    let routes = workload.config.routes.iter().map(|route| route.cidr);
    IpNet::aggregate(&routes.chain(subnets(view, vpc)).chain(cidrs(view, external)).collect())
}

fn unannounced(prefixes: &[IpNet], why: &str) -> Option<String> {
    let prefixes = summary(&Vec::from_iter(prefixes.iter().map(ToString::to_string)))?;
    Some(format!("not announced, since {why}: {prefixes}"))
}

/// Gives an egress gateway its routing. After a failure, it has no sessions, or its last valid ones.
pub(super) fn of_egress(
    view: &dyn View,
    gateway: &VpcEgressGateway,
    workload: &mut Workload<'_>,
    facts: &mut Facts,
) -> Outcome {
    let (spec, vpc, last) = (&gateway.spec, gateways::vpc(view, &gateway.spec), workload.last_routing());
    let refused = refused(view, vpc, &spec.external_subnet, workload);
    let routing = workload.routing.insert(Routing::default());
    (routing.tunnelled, routing.refused) = (!spec.evpn_conf.is_empty(), refused);
    let kinds = [Kind::BgpConf, Kind::EvpnConf];
    if let Err(problem) = report::readable(view, &kinds[..1 + usize::from(routing.tunnelled)]) {
        *routing = last;
        return Err(problem);
    }
    let (bgp, evpn) = granted(view, gateway)?;
    let (mut outcome, what) = (Ok(()), format!("BgpConf {}", spec.bgp_conf));
    if let Some(evpn) = evpn {
        let what = format!("EvpnConf {}", spec.evpn_conf);
        (routing.evpn, outcome) = or_last(&what, bgp_conf::vpn(evpn), last.evpn);
        if !workload.config.external_gateways.iter().any(IpAddr::is_ipv4) {
            return invalid(format!("EVPN needs IPv4 in Subnet {}", spec.external_subnet));
        }
    } else {
        routing.delegated = delegated(view, vpc);
    }
    let (peering, valid) = or_last(&what, bgp_conf::peering(bgp), last.peering);
    routing.peering = peering.filter(|_| routing.evpn.is_some() == routing.tunnelled);
    routing.announced = untranslated(view, gateway);
    routing.import = vec![IpNet::V4(Default::default()), IpNet::V6(Default::default())];

    let own = Vec::from_iter(routing.announced.iter().copied());
    let mut foreign = gateways::untranslated(view, spec);
    foreign.retain(|source| crds::net::subtract(*source, &own) == [*source]);
    let (withheld, filtered) = apply_filters(routing, &bgp.meta, &bgp.spec.route_filters);
    let notes = [unannounced(&foreign, &format!("they are in no subnet of Vpc {vpc}")), withheld];
    for note in notes.into_iter().flatten() {
        rows::warning(facts, &report::reference(gateway), &gateway.meta.uid, rows::NO_EFFECT, &note);
    }
    valid.and(outcome).and(filtered).and(give_way(view, gateway, routing))
}

/// Withdraws what an older gateway of another VPC announces to the same neighbors or VPN.
fn give_way(view: &dyn View, gateway: &VpcEgressGateway, routing: &mut Routing) -> Outcome {
    let (vpc, mut outcome) = (gateways::vpc(view, &gateway.spec), Ok(()));
    let others = view.stores().linked::<VpcEgressGateway>(links::routing_domain(&gateway.spec));
    let older = others.take_while(|other| other.meta.age() < gateway.meta.age());
    for other in older.filter(|it| gateways::vpc(view, &it.spec) != vpc && granted(view, it).is_ok()) {
        let taken = untranslated(view, other);
        let lost = routing.announced.extract_if(.., |prefix| taken.iter().any(|net| overlap(net, prefix)));
        let why = format!("{} announces them for another Vpc", report::reference(&**other));
        if let Some(message) = unannounced(&Vec::from_iter(lost), &why) {
            outcome = conflict(message);
        }
    }
    outcome
}

/// The TTL in an argument of Kube-OVN's speaker.
pub(super) fn multihop(argument: &str) -> Option<u8> {
    argument.trim().strip_prefix("--ebgp-multihop=")?.parse().ok().filter(|ttl| *ttl > 0)
}

fn peering(gateway: &VpcNatGateway) -> Result<Peering, String> {
    let speaker = &gateway.spec.bgp_speaker;
    let mut peering = Peering::new(&BgpConfSpec {
        local_asn: speaker.asn,
        peer_asn: speaker.remote_asn,
        neighbours: speaker.neighbors.clone(),
        router_id: speaker.router_id.clone(),
        password: speaker.password.clone(),
        hold_time: speaker.hold_time.clone(),
        graceful_restart: speaker.enable_graceful_restart,
        ..BgpConfSpec::default()
    })?;
    peering.ttl = speaker.extra_args.iter().rev().find_map(|it| multihop(it)).unwrap_or(peering.ttl);
    peering.with_secret(gateway.spec.bgp_password_secret_ref.as_ref())
}

/// Gives a NAT gateway its routing. It learns nothing unless an import filter asks for that.
pub(super) fn of_nat(
    view: &dyn View,
    gateway: &VpcNatGateway,
    workload: &mut Workload<'_>,
    facts: &mut Facts,
) -> Outcome {
    let (spec, mut routing) = (&gateway.spec, Routing::default());
    let (peering, valid) = or_last("bgpSpeaker", peering(gateway), workload.last_routing().peering);
    routing.peering = peering;
    routing.refused = refused(view, &spec.vpc, gateways::external_subnet(gateway), workload);
    let served = BTreeSet::from_iter(workload.config.eips.iter().map(IpNet::addr));
    let eips = view.stores().linked::<IptablesEip>(Link::Gateway(gateway.meta.name.clone()));
    for eip in eips.filter(|eip| links::is_announced(&eip.meta)) {
        if let AllocationStatus::Held(allocation) = view.lease(&nat_port(&eip.meta.name)) {
            routing.announced.extend(allocation.ips().filter(|ip| served.contains(ip)).map(IpNet::from));
        }
    }
    let (withheld, filtered) = apply_filters(&mut routing, &gateway.meta, &spec.route_filters);
    if let Some(note) = withheld {
        rows::warning(facts, &report::reference(gateway), &gateway.meta.uid, rows::NO_EFFECT, &note);
    }
    workload.routing = Some(routing);
    valid.and(filtered)
}
