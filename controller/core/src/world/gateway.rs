//! Gateways of subnets that are moved onto the address of a port, which was there first. Until that
//! address is free the router keeps the one that it has, and whoever asks is told that one.

use std::sync::Arc;

use crds::{names, net};

use super::World;
use crate::model::view::SubnetView;

impl World {
    /// Who has which address, what the subnet says, or what the router has, may have changed.
    pub(super) fn project_gateway(&mut self, subnet: &Arc<str>) {
        let Some(view) = self.subnet_views.get(subnet).cloned() else { return };
        // What the router has from now on is what we say it has.
        let said = view.serving.clone();
        self.judge_gateway(subnet, view, said);
    }

    /// The same after a start, and for a new leader: what a follower thought may have been half of it.
    pub(super) fn restore_gateways(&mut self) {
        for (subnet, view) in (*self.subnet_views).clone() {
            self.judge_gateway(&subnet, view, None);
        }
    }

    fn routers_ip(&self, subnet: &str, view: &SubnetView) -> Option<Arc<str>> {
        let ips = self.router_ips.get(&*names::router_port(&view.spec.vpc, subnet))?;
        Some(ips.to_string().into()).filter(|text: &Arc<str>| !text.is_empty())
    }

    fn judge_gateway(&mut self, subnet: &Arc<str>, view: Arc<SubnetView>, said: Option<Arc<str>>) {
        let waits = view.supported
            && view.has_logical_gateway()
            && view.is_ovn()
            && self.ipam.gateway_contested(subnet);
        let serving = if waits { said.or_else(|| self.routers_ip(subnet, &view)) } else { None };
        let ips = net::parse_dual_ips(serving.as_deref().unwrap_or_default()).unwrap_or_default();
        self.ipam.serve_gateways(subnet, &ips);
        if view.serving != serving {
            self.subnet_views.set(subnet, Some(Arc::new(SubnetView { serving, ..(*view).clone() })));
            // What was the gateway's may be had.
            self.leases.retry_in(subnet);
        }
    }
}
