//! `natOutgoing`: a link as a VPC's way to public addresses, and to the private ones that it lists.
//!
//! The link's router gives such connections its own address, and its node then treats them as a pod's. The inner switch
//! filters their destinations, since it sees them before a shared Service turns them into addresses of the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::ServiceLink;
use crds::net::{self, Family};
use crds::protected::Role;
use crds::service_link::SUBNET;
use crds::{VpcSpec, names};
use ipnet::IpNet;

use super::{Link, filters, topology};
use crate::compile::build::report::{Outcome, conflict, invalid};
use crate::compile::build::{acl, rows};
use crate::compile::external::steering;
use crate::compile::interconnection;
use crate::compile::lookup::cluster;
use crate::compile::tenants::routed;
use crate::compile::view::View;
use crate::model::compiled::{EntryFact, Facts, Kind, RowKey, Table};
use crate::model::projected::SharedUnit;
use crate::model::watched::TenantNetworkClass;
use crate::model::{links, validate};

/// The common names of three pairs of address sets. OVN ignores an ACL whose set is missing, so the one that allows uses
/// a set of the same unit as those that drop.
pub(in crate::compile) const UNICAST_SETS: &str = "weir_link_unicast";
/// What no setting opens.
pub(in crate::compile) const INTERNAL_SETS: &str = "weir_link_internal";
/// What only `privateCIDRs` opens. The hosts there would take a tenant for the node whose address it has.
pub(in crate::compile) const PRIVATE_SETS: &str = "weir_link_private";

/// The ranges for private use, carrier-grade NAT, protocol assignments and benchmarks, and unique local addresses.
const PRIVATE: [&str; 7] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "100.64.0.0/10",
    "192.0.0.0/24",
    "198.18.0.0/15",
    "fc00::/7",
];
const UNICAST: [&str; 5] = ["0.0.0.0/1", "128.0.0.0/2", "192.0.0.0/3", "2000::/3", "fc00::/7"];
const LOCAL: [&str; 4] = ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "fd77:6569:7200::/47"];
/// The metadata services outside the link-local range, of Alibaba Cloud, Azure, AWS and Google Cloud.
const METADATA: [&str; 4] = ["100.100.100.200", "168.63.129.16", "fd00:ec2::/32", "fd20:ce::254"];

/// The priorities of the inner switch's ACLs, between those of [`filters`].
const BLOCKED: i64 = 1000;
const LISTED: i64 = 999;
const UNLISTED: i64 = 998;
const ALLOWED: i64 = 997;
pub(super) const REST: i64 = 996;

/// The CIDRs that a link's settings take from the public addresses, and add to them.
pub(super) struct Exceptions {
    blocked: Vec<IpNet>,
    private: Vec<IpNet>,
}

impl Exceptions {
    pub(super) fn parse(settings: &ServiceLink) -> Outcome<Self> {
        let parse = |field: &str, texts: &[String]| -> Outcome<Vec<IpNet>> {
            let parse = |text: &String| match rows::parse_net(text) {
                Some(net) => Ok(net),
                None => invalid(format!(
                    "serviceLink.{field}: {text:?} is not a CIDR, so natOutgoing reaches nothing"
                )),
            };
            texts.iter().map(parse).collect()
        };

        Ok(Self {
            blocked: parse("blockedCIDRs", &settings.blocked_cidrs)?,
            private: parse("privateCIDRs", &settings.private_cidrs)?,
        })
    }
}

/// The protocols that the link translates, and so the only ones that may leave. Later IPv6 fragments show none.
pub(super) fn protocols(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() {
        "(tcp || udp || sctp || icmp4)"
    } else {
        "(tcp || udp || sctp || icmp6 || ip.later_frag)"
    }
}

/// Adds the default routes and the filters, if the link has `natOutgoing`.
pub(super) fn add(link: &Link<'_>, spec: &VpcSpec, facts: &mut Facts) -> Outcome {
    if !link.settings.nat_outgoing {
        return Ok(());
    }
    if let Some(other) = other_way_out(link, spec) {
        return conflict(format!("serviceLink.natOutgoing has no effect, because the network has {other}"));
    }
    let Exceptions { blocked, private } = Exceptions::parse(link.settings)?;

    rows::need(facts, SharedUnit::LinkOutside);
    let router = RowKey::new(Table::LogicalRouter, link.name().clone());
    let switch = link.switch();
    let from_vpc = filters::from_vpc(link);

    for ip in link.address.ips() {
        topology::route_to_link(link, IpNet::new_assert(ip, 0), facts);

        let family = Family::of(&ip);
        let to = |destinations: &str| format!("{from_vpc} && {}.dst == {destinations}", acl::ip(family));
        let set = |name| format!("${}", rows::address_set(name, family).key);
        for destinations in acl::set_of(&blocked, family).into_iter().chain([set(INTERNAL_SETS)]) {
            acl::row(&switch, "from-lport", (0, BLOCKED), &to(&destinations), "drop").add(facts);
        }
        acl::row(&switch, "from-lport", (0, UNLISTED), &to(&set(PRIVATE_SETS)), "drop").add(facts);

        let listed = acl::set_of(&private, family).map(|cidrs| (LISTED, cidrs));
        for (priority, destinations) in listed.into_iter().chain([(ALLOWED, set(UNICAST_SETS))]) {
            let allowed = format!("{} && {}", to(&destinations), protocols(ip));
            acl::row(&switch, "from-lport", (0, priority), &allowed, "allow").add(facts);
        }
    }

    let to_link = names::router_port(&router.key, &switch.key);
    for peer in spec.vpc_peerings.iter().map(|peering| &peering.remote_vpc) {
        if link.view.vpc(peer).is_some() {
            let from_peer = names::router_port(&router.key, peer);
            let matching = format!("inport == {from_peer:?} && outport == {to_link:?}");
            filters::policy(&router, filters::DROP, &matching, facts);
        }
    }
    Ok(())
}

/// What else gives the VPC's router a default route.
pub(super) fn other_way_out(link: &Link<'_>, spec: &VpcSpec) -> Option<&'static str> {
    let has_gateway = [Kind::VpcEgressGateway, Kind::VpcNatGateway].into_iter().any(|kind| {
        link.view.stores().linked_objects(kind, links::Link::Vpc(link.name().clone())).next().is_some()
    });
    let has_route = validate::vpc::routes(spec).flatten().any(|it| it.source || it.prefix.prefix_len() == 0);
    let reroutes = validate::vpc::policies(spec).flatten().any(|policy| !policy.nexthops.is_empty());

    let ways = [
        (spec.enable_external || !spec.extra_external_subnets.is_empty(), "an external network"),
        (link.subnets.iter().any(|(_, subnet)| subnet.is_u2o()), "an underlay subnet"),
        (has_gateway, "a gateway"),
        (has_route, "a default or source route"),
        (reroutes, "a policy route with a next hop"),
    ];
    ways.into_iter().find_map(|(exists, name)| exists.then_some(name))
}

/// The unit of [`SharedUnit::LinkOutside`].
pub(in crate::compile) fn compile(view: &dyn View, facts: &mut Facts) {
    let classes = view.stores().list::<TenantNetworkClass>();
    let tenants = classes.flat_map(|class| &class.spec.allowed_cidrs).map(String::as_str);
    let mut internal = cluster::ranges(view);
    internal.extend(tenants.chain(LOCAL).chain(METADATA).filter_map(rows::parse_net));
    internal.extend(routed::class::all_ranges(view));
    fill(INTERNAL_SETS, internal, facts);
    fill(UNICAST_SETS, UNICAST.into_iter().filter_map(rows::parse_net).collect(), facts);

    let mut private = cluster::node_networks(view);
    private.extend(cluster::with_role(view, Role::Gateway));
    private.extend(interconnection::learned_prefixes(view));
    private.extend(PRIVATE.into_iter().filter_map(rows::parse_net));
    fill(PRIVATE_SETS, private, facts);

    // A packet that connection tracking finds invalid keeps the tenant's address, which may be another pod's here.
    let router = RowKey::new(Table::LogicalRouter, view.config().cluster_router.clone());
    let port = names::router_port(&router.key, SUBNET);
    for links in steering::cidrs(view, SUBNET) {
        let family = Family::of(&links.addr());
        let others = net::subtract(IpNet::new_assert(links.addr(), 0).trunc(), &[links]);
        if let Some(others) = acl::set_of(&others, family) {
            let matching = format!("inport == {port:?} && {}.src == {others}", acl::ip(family));
            filters::policy(&router, filters::DROP, &matching, facts);
        }
    }
}

/// Adds a pair of address sets with these CIDRs.
pub(in crate::compile) fn fill(sets: &str, nets: BTreeSet<IpNet>, facts: &mut Facts) {
    filters::address_sets(sets, facts);
    facts.entries.extend(nets.into_iter().map(|net| entry(sets, net)));
}

/// A CIDR in one of a pair of address sets.
pub(in crate::compile) fn entry(sets: &str, net: IpNet) -> EntryFact {
    EntryFact {
        row: rows::address_set(sets, Family::of(&net.addr())),
        key: rows::net_text(net.trunc()).into(),
        value: None,
    }
}
