//! The pod annotations `eip` and `snat`: NAT on the default VPC's router, in the external gateway's subnet.

use std::net::IpAddr;

use crds::{keys, net};

use super::external_config;
use crate::compile::report::{self, Outcome, conflict, invalid};
use crate::compile::{View, rows};
use crate::model::facts::{Facts, ObjectRef};
use crate::model::links::Link;
use crate::model::objects::{OvnEip, Pod};
use crate::model::view::{Allocation, EipType, PodView, SharedUnit};

/// Adds the NAT rows of a pod's default interface, and the policies that lead to them. A pod whose annotation
/// cannot be served gets an event and keeps its usual egress.
pub(in crate::compile) fn add(
    view: &dyn View,
    object: &ObjectRef,
    pod: &PodView,
    allocation: &Allocation,
    facts: &mut Facts,
) {
    let requested = |key| Some((key, pod.requests.get(key)?.trim())).filter(|(_, text)| !text.is_empty());
    let Some((key, text)) = requested(keys::EIP).or_else(|| requested(keys::SNAT)) else { return };
    let (router, subnet) = (&view.config().cluster_router, &view.config().external_gateway_switch);
    let pairs = match check(view, pod, allocation, key, text) {
        Ok(pairs) => pairs,
        Err(problem) => {
            let message = format!("annotation {key}: {}", problem.message);
            return rows::warning(facts, object, &pod.uid, "PodNetworkUpdateFailed", &message);
        }
    };
    for (external, internal) in pairs {
        if key == keys::EIP {
            let port = external_config::is_distributed(view).then_some(allocation);
            super::floating_ip(router, external, internal, port, facts);
        } else {
            super::snat(router, external, internal.into(), facts);
        }
        let matching = format!("{}.src == {internal}", rows::ip_field(&internal));
        let (gateway, ids) = (
            super::external_gateway(view, subnet, internal),
            [("subnet", &*allocation.subnet), rows::POD_OWNER],
        );
        if gateway.is_some() {
            rows::policy(facts, router, rows::NORTH_GATEWAY, &matching, gateway, &ids);
        }
    }
    rows::need(facts, SharedUnit::Announce(router.clone(), subnet.clone()));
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
    }
    let alive = |other: &&std::sync::Arc<Pod>| {
        view.pod(&other.meta.namespace, &other.meta.name).is_some_and(|view| view.wants_network)
    };
    match view.stores().linked::<Pod>(Link::Address(ip)).find(alive) {
        Some(first) if first.meta.uid != pod.uid => {
            conflict(format!("{ip} is the EIP of {}", report::reference(&**first)))
        }
        _ => Ok(()),
    }
}
