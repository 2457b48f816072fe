//! The port groups and address sets that a pod's labels put it into.

use std::net::IpAddr;
use std::sync::Arc;

use crds::net::DualIps;

use super::admin_policy::{self, Part};
use super::build::acl::Direction;
use super::build::rows;
use super::external::{egress_ip, gateway, steering};
use super::{peer_sets, policy, revocation};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::isolation::OVER_BUDGET;
use crate::model::projected::Allocation;
use crate::model::selector::PodSelector;
use crate::stores::SHARED_NUMBERS;

/// One interface of a pod.
pub(super) struct Port<'a> {
    pub(super) provider: &'a str,
    pub(super) allocation: &'a Allocation,
    /// The virtual IPs that it may hold. To policies, they are addresses of the pod.
    pub(super) vips: &'a [IpAddr],
    /// So are those that it still has from another plugin.
    pub(super) previous: DualIps,
    /// As in [`Part`].
    pub(super) grouped: bool,
}

/// Adds the memberships of one interface. Returns whether its replies leave through an egress gateway or an EgressIP.
pub(super) fn join(
    view: &dyn View,
    (pod, uid): (&ObjectRef, &Arc<str>),
    &Port { provider, allocation, vips, previous, grouped }: &Port<'_>,
    facts: &mut Facts,
) -> bool {
    let (stores, config, mut gateways) = (view.stores(), view.config(), Vec::new());
    let memberships = stores.memberships(&pod.namespace, &pod.name);
    let mut egress_ips = Vec::new();
    let mut unshared = None;
    let mut enter = |selector: &PodSelector, port: Option<u16>, domains: &[&str], facts: &mut Facts| {
        if let Some(problem) = port.and_then(|port| unshared_port(view, pod, selector, port)) {
            unshared.get_or_insert(problem);
            return;
        }
        let common = selector.set_name(port);
        for sets in domains.iter().map(|domain| peer_sets::in_domain(&common, domain)) {
            let addresses = allocation.ips().chain(vips.iter().copied()).chain(previous.iter());
            facts.entries.extend(addresses.map(|ip| rows::address(&sets, ip)));
        }
    };
    let in_custom_vpc =
        view.subnet(&allocation.subnet).is_some_and(|it| *it.spec.vpc != *config.cluster_router);
    if config.enable_np && in_custom_vpc {
        for network in stores.domain(&allocation.subnet).into_iter().flat_map(|domain| &domain.networks) {
            for (selector, port) in stores.network_selectors(network, pod) {
                if selector.covers(provider) {
                    enter(selector, port, &[network], facts);
                }
            }
        }
    }
    for (target, port) in memberships.iter().filter(|(target, _)| target.selector.covers(provider)) {
        match &target.owner {
            Some(owner) if owner.kind == Kind::VpcEgressGateway => gateways.push(owner),
            Some(owner) if owner.kind == Kind::EgressIp => egress_ips.push(owner),
            Some(owner) if owner.kind == Kind::NetworkPolicy && config.enable_np => {
                let groups = policy::port_groups(view, owner);
                facts.members.extend(groups.iter().map(|group| rows::member(&group.key, &allocation.port)));
                if !groups.is_empty() {
                    revocation::need_on_switch(&allocation.subnet, Direction::Ingress, facts);
                }
            }
            Some(owner) if owner.kind != Kind::NetworkPolicy => {
                let domain = stores.domain(&allocation.subnet).map(|domain| domain.name.clone());
                let group = admin_policy::port_group(view, owner, Part { domain, grouped });
                facts.members.push(rows::member(&group.key, &allocation.port));
            }
            None => {
                let domains = if target.selector.crosses_namespaces() {
                    peer_sets::observers(view, &allocation.subnet)
                } else {
                    vec![peer_sets::COMMON]
                };
                enter(&target.selector, *port, &domains, facts);
            }
            _ => {}
        }
    }
    if let Some(message) = unshared {
        rows::warning(facts, pod, uid, OVER_BUDGET, &message);
    }
    let steered = gateway::egress::join(view, &gateways, allocation, facts);
    if steered
        && provider == crds::keys::DEFAULT_PROVIDER
        && let Err(problem) = steering::check_routed(view, &allocation.subnet)
    {
        let message = format!("the egress gateway that selects this pod has no effect: {}", problem.message);
        rows::warning(facts, pod, uid, rows::NO_EFFECT, &message);
    }

    let addresses = allocation.ips().chain(vips.iter().copied());
    let joined = egress_ip::pods::join(view, &egress_ips, &allocation.subnet, addresses, facts);
    if let Some(message) = joined.warning.filter(|_| provider == crds::keys::DEFAULT_PROVIDER) {
        rows::warning(facts, pod, uid, rows::NO_EFFECT, &message);
    }
    steered || joined.is_steered
}

/// Why a selector of several namespaces does not see a pod's named port.
fn unshared_port(view: &dyn View, pod: &ObjectRef, selector: &PodSelector, port: u16) -> Option<String> {
    let (name, protocol) = selector.port.as_ref().filter(|_| selector.crosses_namespaces())?;
    let first =
        view.stores().numbers((Some(pod.namespace.clone()), name.clone(), *protocol)).nth(SHARED_NUMBERS)?;
    (port >= first).then(|| {
        format!(
            "the port name {name} has more than {SHARED_NUMBERS} numbers in this namespace, so rules that cover \
             several namespaces do not match port {port} by that name; rename it"
        )
    })
}
