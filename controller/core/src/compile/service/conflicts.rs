//! Keeps LoadBalancer Services off the addresses of nodes and other hosts.
//!
//! Nodes probe a new address before it enters the Service's status. From then on they would capture its traffic, and
//! an answer could be their own. So only a node's own address is ever taken away from a Service.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::{DualIps, Family};
use crds::protected::Role;

use super::Service;
use super::pools::Pool;
use crate::model::host_addresses;
use crate::model::links::{self, Link};
use crate::model::strings::digest;
use crate::model::watched::Node;

/// One result is enough. The second node is for when the first one's daemon is down.
const PROBERS: usize = 2;

impl Service<'_> {
    pub(super) fn has_published(&self, ip: IpAddr) -> bool {
        self.spec.load_balancer.iter().flat_map(|asked| &asked.ingress).any(|ingress| ingress.ip == Some(ip))
    }

    /// Says who else has an address.
    pub(super) fn conflict(&self, ip: IpAddr) -> Option<String> {
        let mut nodes = self.view.stores().linked::<Node>(Link::Address(ip));
        let node = nodes
            .find(|node| !self.has_published(ip) || host_addresses::internal(node).any(|own| own == ip))?;
        Some(match host_addresses::found_taken(node).find(|(taken, _)| *taken == ip) {
            Some((_, mac)) => format!("{ip} is in use by the host with MAC {mac}"),
            None if host_addresses::protected(node)
                .any(|it| it.ip == ip && !matches!(it.role, Role::Own | Role::Tunnel)) =>
            {
                format!("{ip} is the address of the API server, an OVN database or a gateway")
            }
            None => format!("{ip} is in use by a node"),
        })
    }

    /// The nodes that must probe the addresses first, which are none while they look for their interfaces. `None` if the
    /// Service need not wait.
    pub(super) fn probers(&self, pool: &Pool<'_>, ips: DualIps) -> Option<Vec<Arc<str>>> {
        let stores = self.view.stores();
        let is_free =
            |ip| self.has_published(ip) || stores.linked::<Node>(Link::FreeAddress(ip)).next().is_some();
        let is_settled =
            |family| !pool.has(family) || ips.iter().any(|ip| Family::of(&ip) == family && is_free(ip));
        if !pool.modes.layer2 || self.families().all(is_settled) {
            return None;
        }
        let names =
            |link| BTreeSet::from_iter(stores.linked::<Node>(link).map(|node| node.meta.name.clone()));
        let mut candidates =
            &names(Link::Prober) - &names(links::layer2_nodes(&format!("!{}", pool.subnet_name)));
        candidates.retain(|name| self.view.node(name).is_some_and(|node| node.ready));
        if candidates.is_empty() {
            return None;
        }
        let mut probers = Vec::from_iter(&candidates & &names(links::layer2_nodes(&pool.subnet_name)));
        probers.sort_by_cached_key(|node| digest(&(&self.spec.uid, node)));
        probers.truncate(PROBERS);
        Some(probers)
    }
}
