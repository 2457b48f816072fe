//! The addresses that belong to the cluster, as the default VPC sees them.

use std::collections::BTreeSet;

use crds::protected::Role;
use ipnet::IpNet;

use super::services;
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::host_addresses;
use crate::model::links::Link;
use crate::model::strings::StringMap;
use crate::model::watched::{Node, Parsed, ServiceSpec};

/// The default VPC and its peers, all Services, the nodes, and the servers that control them.
pub(in crate::compile) fn ranges(view: &dyn View) -> BTreeSet<IpNet> {
    let config = view.config();
    let stores = view.stores();

    let mut ranges = services::cidrs(view);
    ranges.extend(default_subnets(view));
    ranges.extend(steering::peered(view, &config.cluster_router));
    ranges.extend(api_addresses(view));
    ranges.extend(config.node_local_dns_ip.split(',').filter_map(rows::parse_net));
    for service in stores.linked::<Parsed<ServiceSpec>>(Link::ExternalAddresses) {
        let addresses = service.spec.external_ips.iter().chain(&service.spec.ingress_ips);
        ranges.extend(addresses.copied().map(IpNet::from));
    }
    for node in stores.linked::<Node>(Link::HostAddresses) {
        let own =
            host_addresses::protected(node).filter(|it| !matches!(it.role, Role::Gateway | Role::Resolver));
        ranges.extend(own.map(|it| IpNet::from(it.ip)));
        ranges.extend(node.external_ips.iter().filter_map(|text| rows::parse_net(text)));
    }
    ranges
}

/// The networks that nodes are attached to.
pub(in crate::compile) fn node_networks(view: &dyn View) -> BTreeSet<IpNet> {
    view.stores()
        .linked::<Node>(Link::HostAddresses)
        .flat_map(|node| host_addresses::networks(node))
        .collect()
}

/// The addresses that have a role for any node.
pub(in crate::compile) fn with_role(view: &dyn View, role: Role) -> BTreeSet<IpNet> {
    let all =
        view.stores().linked::<Node>(Link::HostAddresses).flat_map(|node| host_addresses::protected(node));
    all.filter(|address| address.role == role).map(|address| address.ip.into()).collect()
}

pub(in crate::compile) fn default_subnets(view: &dyn View) -> Vec<IpNet> {
    let names = view.vpc_subnets(&view.config().cluster_router);
    names.iter().flat_map(|name| steering::cidrs(view, name)).collect()
}

pub(in crate::compile) fn api_addresses(view: &dyn View) -> Vec<IpNet> {
    let slices = view.stores().endpoints(&"default".into(), &"kubernetes".into());
    slices.iter().flat_map(|slice| &slice.endpoints).map(|endpoint| endpoint.ip.into()).collect()
}

/// Whether a node has the usual labels of those that run controllers. A controller that fails together with a service
/// link or an EgressIP cannot move it.
pub(in crate::compile) fn runs_controllers(labels: &StringMap) -> bool {
    ["kube-ovn/role", "node-role.kubernetes.io/control-plane"].iter().any(|label| labels.contains_key(label))
}

/// Whether Kubernetes lets a node carry a service link, an EgressIP or a LoadBalancer address.
pub(in crate::compile) fn can_carry_traffic(view: &dyn View, node: &Node) -> bool {
    !node.network_unavailable && view.node(&node.meta.name).is_some_and(|node| node.ready)
}
