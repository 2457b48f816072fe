//! Warnings about the paths to a Service on which a policy cannot see the real client or backend.

use std::sync::Arc;

use crds::keys;

use crate::compile::balancer;
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::links::WITHOUT_LOAD_BALANCERS;
use crate::model::projected::SubnetView;

pub(super) const REASON: &str = "PolicyDegraded";

/// Warns if a policy may concern pods whose node, not OVN, translates ClusterIPs for them. With a `namespace`, it
/// concerns only the pods in that one.
pub(in crate::compile) fn without_load_balancers(
    view: &dyn View,
    (policy, uid): (&ObjectRef, &Arc<str>),
    namespace: Option<&Arc<str>>,
    facts: &mut Facts,
) {
    let (config, stores) = (view.config(), view.stores());
    let usable = |name: &Arc<str>, subnet: &SubnetView| {
        namespace.is_none_or(|namespace| {
            view.namespace_subnets(namespace).contains(name)
                || stores.is_granted(namespace, &subnet.spec)
                || (subnet.spec.namespaces.is_empty() && !stores.is_restricted(namespace))
        })
    };
    let concerned = |name: &&Arc<str>| {
        **name != config.node_switch
            && view.subnet(name).is_some_and(|subnet| {
                subnet.spec.provider == keys::DEFAULT_PROVIDER
                    && *subnet.spec.vpc == *config.cluster_router
                    && !balancer::enabled(config, name, &subnet.spec)
                    && usable(name, &subnet)
            })
    };
    let mut subnets =
        stores.linked_objects(Kind::Subnet, WITHOUT_LOAD_BALANCERS).map(|subnet| &subnet.meta().name);
    let cause = match subnets.find(concerned) {
        _ if !config.enable_lb => "with --enable-lb=false".into(),
        Some(name) => format!("for pods of Subnet {name}, which has enableLb: false"),
        None => return,
    };
    let message = format!(
        "{cause}, the node translates ClusterIPs: egress rules see the ClusterIP instead of the backend, and ingress \
         rules see the node instead of the client. Enable load balancers, or name those addresses"
    );
    rows::warning(facts, policy, uid, REASON, &message);
}
