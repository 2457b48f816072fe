//! The sources that NAT and egress gateways serve.

use std::sync::Arc;

use crds::VpcEgressGatewaySpec;
use crds::net::Family;
use ipnet::IpNet;
use sha2::{Digest, Sha256};

use crate::compile::build::report::{self, Outcome, invalid};
use crate::compile::build::{acl, rows};
use crate::compile::external::steering::{self, cidrs};
use crate::compile::view::View;
use crate::model::compiled::ObjectRef;
use crate::model::links::Link;
use crate::model::watched::{DEFAULT_EXTERNAL_SUBNET, Meta, Pod, VpcEgressGateway, VpcNatGateway};

/// The CIDRs of subnets and of address blocks, each with its own outcome.
pub(in crate::compile) fn sources(
    view: &dyn View,
    vpc: &str,
    subnets: &[String],
    blocks: &[String],
) -> Vec<Outcome<Vec<IpNet>>> {
    let subnets = subnets.iter().map(|name| match *report::subnet(view, name)?.spec.vpc == *vpc {
        true => steering::check_routed(view, name).map(|()| cidrs(view, name)),
        false => invalid(format!("Subnet {name} is not in Vpc {vpc}")),
    });
    let blocks = blocks.iter().map(|text| match rows::parse_net(text) {
        Some(net) => Ok(vec![net]),
        None => invalid(format!("{text:?} is not an IP address or CIDR")),
    });
    subnets.chain(blocks).collect()
}

/// `{a, b}` for the sources that the gateways of a custom VPC take; `None` if there are none.
pub(in crate::compile) fn steered(view: &dyn View, vpc: &str, family: Family) -> Option<String> {
    let link = || Link::Vpc(vpc.into());
    let nat = view.stores().linked(link()).filter_map(|gateway| source_set(view, gateway, family));
    let egress = view.stores().linked(link()).flat_map(|gateway| source_sets(view, gateway, family));
    let sets: Vec<_> = nat.chain(egress).map(|set| set.trim_matches(['{', '}']).to_owned()).collect();
    (!sets.is_empty()).then(|| format!("{{{}}}", sets.join(", ")))
}

pub(in crate::compile) fn external_subnet(gateway: &VpcNatGateway) -> &str {
    gateway.spec.external_subnets.first().map_or(DEFAULT_EXTERNAL_SUBNET, String::as_str)
}

pub(in crate::compile) fn external_subnets(gateway: &VpcNatGateway) -> Vec<&str> {
    let further = gateway.spec.external_subnets.iter().skip(1).map(String::as_str);
    [external_subnet(gateway)].into_iter().chain(further).collect()
}

/// Whether a pod is a replica of the gateway of this name, and that gateway uses BFD.
pub(in crate::compile) fn is_bfd_replica(view: &dyn View, pod: &ObjectRef, gateway: &Arc<str>) -> bool {
    let stores = view.stores();
    if stores.is_restricted(&pod.namespace) {
        return false;
    }
    let is_owner = |owner: &Meta| {
        let mut replicas = stores.linked::<Pod>(Link::Owner(owner.uid.clone()));
        replicas.any(|replica| replica.meta.namespace == pod.namespace && replica.meta.name == pod.name)
    };
    let egress = stores.get::<VpcEgressGateway>(&pod.namespace, gateway);
    let nat = stores.named::<VpcNatGateway>(gateway);
    egress.is_some_and(|egress| egress.spec.bfd.enabled && is_owner(&egress.meta))
        || nat.is_some_and(|nat| {
            nat.spec.bfd.enabled && is_owner(&nat.meta) && nat_namespace(view, nat) == pod.namespace
        })
}

pub(in crate::compile) fn nat_namespace(view: &dyn View, gateway: &VpcNatGateway) -> Arc<str> {
    match &*gateway.spec.namespace {
        "" => view.config().namespace.clone(),
        namespace => namespace.into(),
    }
}

pub(in crate::compile) fn source_set(
    view: &dyn View,
    gateway: &VpcNatGateway,
    family: Family,
) -> Option<String> {
    let spec = &gateway.spec;
    let sources = sources(view, &spec.vpc, &spec.internal_subnets, &spec.internal_cidrs);
    acl::set_of(&sources.into_iter().flatten().flatten().collect::<Vec<_>>(), family)
}

pub(in crate::compile) fn vpc<'a>(view: &'a dyn View, spec: &'a VpcEgressGatewaySpec) -> &'a str {
    if spec.vpc.is_empty() { &view.config().cluster_router } else { &spec.vpc }
}

pub(in crate::compile) fn id(meta: &Meta) -> String {
    format!("{}/{}", meta.namespace, meta.name)
}

pub(in crate::compile) fn port_group(meta: &Meta) -> String {
    Sha256::digest(id(meta)).iter().take(6).fold("VEG.".into(), |name, byte| format!("{name}{byte:02x}"))
}

pub(in crate::compile) fn is_tunnelled(spec: &VpcEgressGatewaySpec) -> bool {
    !spec.bgp_conf.is_empty() && !spec.evpn_conf.is_empty()
}

/// The sources that keep their addresses. In a VPN, all do.
pub(in crate::compile) fn untranslated(view: &dyn View, spec: &VpcEgressGatewaySpec) -> Vec<IpNet> {
    let mut nets =
        Vec::from_iter(policy_sources(view, spec, !is_tunnelled(spec)).into_iter().flatten().flatten());
    if is_tunnelled(spec) && !spec.selectors.is_empty() {
        nets.extend(internal_subnet(view, spec).iter().flat_map(|name| cidrs(view, name)));
    }
    nets
}

pub(in crate::compile) fn internal_subnet(view: &dyn View, spec: &VpcEgressGatewaySpec) -> Outcome<String> {
    let vpc = vpc(view, spec);
    let of_vpc = report::vpc(view, vpc)?;
    Ok(match &*spec.internal_subnet {
        "" if *vpc == *view.config().cluster_router => view.config().default_ls.to_string(),
        "" if of_vpc.spec.default_subnet.is_empty() => {
            return invalid(format!("Vpc {vpc} has no defaultSubnet; set internalSubnet"));
        }
        "" => of_vpc.spec.default_subnet.clone(),
        name => name.to_owned(),
    })
}

pub(in crate::compile) fn policy_sources(
    view: &dyn View,
    spec: &VpcEgressGatewaySpec,
    only_unmasked: bool,
) -> Vec<Outcome<Vec<IpNet>>> {
    let policies = spec.policies.iter().filter(|policy| !(only_unmasked && policy.snat));
    policies.flat_map(|policy| sources(view, vpc(view, spec), &policy.subnets, &policy.ip_blocks)).collect()
}

pub(in crate::compile) fn selected(gateway: &VpcEgressGateway, family: Family) -> Option<String> {
    (!gateway.spec.selectors.is_empty())
        .then(|| format!("{{${}_{}}}", port_group(&gateway.meta), acl::ip(family)))
}

/// The sets of its policies' sources and of its selected pods.
pub(in crate::compile) fn source_sets(
    view: &dyn View,
    gateway: &VpcEgressGateway,
    family: Family,
) -> Vec<String> {
    let nets: Vec<_> = policy_sources(view, &gateway.spec, false).into_iter().flatten().flatten().collect();
    acl::set_of(&nets, family).into_iter().chain(selected(gateway, family)).collect()
}
