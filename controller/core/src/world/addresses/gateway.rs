//! A subnet gateway that moves onto an address in use. The router keeps its current address, which pods get
//! as their gateway, until the new one is free.

use std::sync::Arc;

use crds::net;

use crate::model::projected::SubnetView;
use crate::world::World;

impl World {
    /// Recomputes the interim gateway after a change of allocations, spec or router port.
    pub(in crate::world) fn project_gateway(&mut self, subnet: &Arc<str>) {
        let Some(view) = self.subnet_views.get(subnet).cloned() else { return };
        // Once chosen, the interim gateway overrides what the database has.
        let said = view.serving.clone();
        self.choose_gateway(subnet, view, said);
    }

    /// Recomputes all from the database, after a start or an election: a follower's state may be partial.
    pub(super) fn restore_gateways(&mut self) {
        for (subnet, view) in (*self.subnet_views).clone() {
            self.choose_gateway(&subnet, view, None);
        }
    }

    fn routers_ip(&self, subnet: &str, view: &SubnetView) -> Option<Arc<str>> {
        let ips = self.rows.router_port(&view.spec.vpc, subnet)?.ips;
        Some(ips.to_string().into()).filter(|text: &Arc<str>| !text.is_empty())
    }

    fn choose_gateway(&mut self, subnet: &Arc<str>, view: Arc<SubnetView>, said: Option<Arc<str>>) {
        let waits = view.supported
            && view.has_logical_gateway()
            && view.is_ovn()
            && self.ipam.gateway_contested(subnet);
        let serving = if waits { said.or_else(|| self.routers_ip(subnet, &view)) } else { None };
        let ips = net::parse_dual_ips(serving.as_deref().unwrap_or_default()).unwrap_or_default();
        self.ipam.serve_gateways(subnet, &ips);
        if view.serving != serving {
            self.subnet_views.set(subnet, Some(Arc::new(SubnetView { serving, ..(*view).clone() })));
            // The former gateway address may be free now.
            self.allocations.retry_in(subnet);
        }
    }
}
