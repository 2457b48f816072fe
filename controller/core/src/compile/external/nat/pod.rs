//! The pod annotations `eip` and `snat`: NAT on the default VPC's router, in the external gateway's subnet.

use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, net};

use super::external_config;
use crate::compile::build::report::{self, Outcome, conflict, invalid};
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::lookup::{pods, routers};
use crate::compile::tenants::restricted;
use crate::compile::view::View;
use crate::model::compiled::{Facts, ObjectRef};
use crate::model::links::Link;
use crate::model::projected::{Allocation, EipType, PodView, SharedUnit};
use crate::model::watched::{Node, OvnEip, Pod};

/// What becomes of a pod's traffic to the outside.
pub(in crate::compile) enum Egress<'a> {
    Usual,
    /// It gets the addresses of this annotation.
    Translated(&'a str),
    /// The annotation cannot be served, and the pod must not leave with its node's address instead.
    Dropped,
}

/// Adds the NAT rows of a pod's default interface, and the policies that lead to them.
pub(in crate::compile) fn add<'a>(
    view: &dyn View,
    object: &ObjectRef,
    pod: &'a PodView,
    allocation: &Allocation,
    facts: &mut Facts,
) -> Egress<'a> {
    let requested = |key| Some((key, pod.requests.get(key)?.trim())).filter(|(_, text)| !text.is_empty());
    let Some((key, text)) = requested(keys::EIP).or_else(|| requested(keys::SNAT)) else {
        return Egress::Usual;
    };
    let (router, subnet) = (&view.config().cluster_router, &view.config().external_gateway_switch);
    let external = view.subnet(subnet);
    if let Some(refusal) =
        external.and_then(|it| view.stores().vpc_refusal(view.config(), &object.namespace, &it.spec.vpc))
    {
        restricted::report_refusal(
            object,
            &pod.uid,
            &refusal,
            &format!("annotation {key} has no effect"),
            facts,
        );
        return Egress::Usual;
    }
    let pairs = match check(view, pod, allocation, key, text) {
        Ok(pairs) => pairs,
        Err(problem) => {
            let is_dropped = drop_outbound(view, object, allocation, text, facts);
            let effect = if is_dropped { "; the pod's traffic to the outside is dropped" } else { "" };
            let message = format!("annotation {key}: {}{effect}", problem.message);
            rows::warning(facts, object, &pod.uid, "PodNetworkUpdateFailed", &message);
            return if is_dropped { Egress::Dropped } else { Egress::Usual };
        }
    };
    for (external, internal) in pairs {
        if key == keys::EIP {
            let port = external_config::is_distributed(view).then_some(allocation);
            super::floating_ip(router, external, internal, port, facts);
        } else {
            super::snat(router, external, internal.into(), facts);
        }
        if let Some(gateway) = super::external_gateway(view, subnet, internal) {
            steering::pod(view, object, &allocation.subnet, internal, Some(gateway), facts);
            super::resolve(router, subnet, gateway, facts);
        }
    }
    rows::need(facts, SharedUnit::Announce(router.clone(), subnet.clone()));
    Egress::Translated(text)
}

/// Drops the families that the annotation names, or all if it names none of the pod's. Returns false for a pod whose
/// traffic does not pass the default VPC's router.
fn drop_outbound(
    view: &dyn View,
    object: &ObjectRef,
    allocation: &Allocation,
    text: &str,
    facts: &mut Facts,
) -> bool {
    let in_default_vpc =
        view.subnet(&allocation.subnet).is_some_and(|it| *it.spec.vpc == *view.config().cluster_router);
    if !in_default_vpc || steering::check_routed(view, &allocation.subnet).is_err() {
        return false;
    }

    let named = net::parse_dual_ips(text).unwrap_or_default();
    let is_named = |own: &IpAddr| named.iter().any(|ip| ip.is_ipv4() == own.is_ipv4());
    let names_any = allocation.ips().any(|own| is_named(&own));
    for own in allocation.ips().filter(|own| is_named(own) || !names_any) {
        steering::pod(view, object, &allocation.subnet, own, None, facts);
    }
    true
}

/// The external and internal address of each family.
fn check(
    view: &dyn View,
    pod: &PodView,
    allocation: &Allocation,
    key: &str,
    text: &str,
) -> Outcome<Vec<(IpAddr, IpAddr)>> {
    let config = view.config();
    let subnet = &config.external_gateway_switch;
    if !config.enable_eip_snat {
        return invalid("kube-ovn-controller runs with --enable-eip-snat=false");
    }
    if *report::subnet(view, &allocation.subnet)?.spec.vpc != *config.cluster_router {
        return invalid("it applies only in the default VPC; use an OvnFip or OvnSnatRule");
    }
    if !routers::has_port(view, &config.cluster_router, &allocation.subnet) {
        steering::check_routed(view, &allocation.subnet)?;
    }
    super::connected(view, &config.cluster_router, subnet)?;
    let nets = net::parse_dual_cidrs(&report::subnet(view, subnet)?.spec.cidr_block).unwrap_or_default();
    let addresses = net::parse_dual_ips(text).or_else(|error| invalid(error.to_string()))?;
    let pairs = addresses.iter().map(|ip| {
        if !nets.contains(&ip) || super::external_gateway(view, subnet, ip) == Some(ip) {
            return invalid(format!("{ip} is not a free address of Subnet {subnet}"));
        }
        check_unused(view, pod, ip, key == keys::EIP)?;
        match allocation.ips().find(|own| own.is_ipv4() == ip.is_ipv4()) {
            Some(own) => Ok((ip, own)),
            None => invalid(format!("the pod has no address of the family of {ip}")),
        }
    });
    pairs.collect()
}

/// Pods can share a source address with each other and the default VPC's router, but not a floating IP.
fn check_unused(view: &dyn View, pod: &PodView, ip: IpAddr, exclusive: bool) -> Outcome {
    let mut holder = view.holder(&view.config().external_gateway_switch, ip);
    for name in view.stores().list::<OvnEip>().map(|eip| &eip.meta.name) {
        let Some(eip) = view
            .ovn_eip(name)
            .filter(|eip| eip.lease.as_ref().is_some_and(|held| held.ips().any(|own| own == ip)))
        else {
            continue;
        };
        let own_router = eip.vpc.as_ref() == Some(&view.config().cluster_router);
        let reserved = eip.kind == Some(EipType::Nat) && eip.users.is_empty();
        if own_router && !exclusive {
            return Ok(());
        }
        if !reserved {
            return conflict(format!("{ip} is in use by OvnEip {name}"));
        }
        holder.take_if(|port| *port == eip.port);
    }
    if let Some(port) = holder {
        return conflict(format!("{ip} is in use by {port}"));
    }
    let has = |node: &&Arc<Node>| {
        node.internal_ips.iter().chain(&node.external_ips).any(|text| text.parse() == Ok(ip))
    };
    if let Some(node) = view.stores().list::<Node>().find(has) {
        return conflict(format!("{ip} is an address of node {}", node.meta.name));
    }
    // A pod that cannot have the address does not keep it from others.
    let entitled = |other: &&Arc<Pod>| {
        let (namespace, name) = (&other.meta.namespace, &other.meta.name);
        let subnet = || view.subnet(&pods::allocations(view, namespace, name).first()?.subnet);
        view.pod(namespace, name).is_some_and(|view| view.wants_network)
            && !view.stores().is_restricted(namespace)
            && subnet().is_some_and(|subnet| *subnet.spec.vpc == *view.config().cluster_router)
    };
    match view.stores().linked::<Pod>(Link::Address(ip)).find(entitled) {
        Some(first) if first.meta.uid != pod.uid => {
            conflict(format!("{ip} is the EIP of {}", report::reference(&**first)))
        }
        _ => Ok(()),
    }
}
