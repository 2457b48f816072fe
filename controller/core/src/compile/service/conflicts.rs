//! Keeps LoadBalancer Services off the addresses of nodes and other hosts.
//!
//! Nodes probe a new address before it enters the Service's status. From then on they would capture its traffic, and
//! an answer could be their own. So only a node's own address is ever taken away from a Service.

use std::net::IpAddr;
use std::sync::Arc;

use crds::net::{DualIps, Family};

use super::Service;
use super::pools::Pool;
use crate::compile::external::layer2;

impl Service<'_> {
    pub(super) fn has_published(&self, ip: IpAddr) -> bool {
        self.spec.load_balancer.iter().flat_map(|asked| &asked.ingress).any(|ingress| ingress.ip == Some(ip))
    }

    /// Says who else has an address.
    pub(super) fn conflict(&self, ip: IpAddr) -> Option<String> {
        layer2::conflict(self.view, ip, self.has_published(ip))
    }

    /// The nodes that must probe the addresses first, which are none while they look for their interfaces. `None` if the
    /// Service need not wait.
    pub(super) fn probers(&self, pool: &Pool<'_>, ips: DualIps) -> Option<Vec<Arc<str>>> {
        let is_free = |ip| self.has_published(ip) || layer2::is_found_free(self.view, ip);
        let is_settled =
            |family| !pool.has(family) || ips.iter().any(|ip| Family::of(&ip) == family && is_free(ip));
        if !pool.modes.layer2 || self.families().all(is_settled) {
            return None;
        }
        layer2::probers(self.view, &pool.subnet_name, &self.spec.uid)
    }
}
