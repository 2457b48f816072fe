//! Warns before a switch or the whole cluster reaches a limit of OVN.

use std::sync::Arc;

use crds::keys::NEAR_OVN_LIMIT;

use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Gate, ObjectRef};

pub(super) fn warn_of_ports(view: &dyn View, subnet: &ObjectRef, uid: &Arc<str>, facts: &mut Facts) {
    if view.stores().is_near_port_limit(&subnet.name) {
        let limit = view.stores().ovn_limits().describe_ports();
        warn(
            subnet,
            uid,
            &format!("{limit}, and this Subnet has over 90% of that; add another Subnet"),
            facts,
        );
    }
}

/// The default Vpc stands for the cluster.
pub(super) fn warn_of_datapaths(view: &dyn View, vpc: &ObjectRef, uid: &Arc<str>, facts: &mut Facts) {
    if vpc.name == view.config().cluster_router && view.stores().is_near_datapath_limit() {
        let limit = view.stores().ovn_limits().describe_datapaths();
        let message =
            format!("{limit}, and the cluster has over 90% of that; beyond it, new Subnets and Vpcs wait");
        warn(vpc, uid, &message, facts);
    }
}

/// The publish stage makes the condition false once no unit states it.
fn warn(object: &ObjectRef, uid: &Arc<str>, message: &str, facts: &mut Facts) {
    rows::condition(facts, object, uid, Gate::Now, (NEAR_OVN_LIMIT, true), (NEAR_OVN_LIMIT, message));
    rows::warning(facts, object, uid, NEAR_OVN_LIMIT, message);
}
