//! The addresses and ports that are backends of a load balancer. Only `--enable-stateless-pods` needs them.

use std::net::IpAddr;
use std::sync::Arc;

use super::{StoreKey, StoreReader, Stores};
use crate::model::watched::Object;

/// Load balancer rules are left out, because each has a Service with EndpointSlices.
fn backends(object: &Object) -> Vec<String> {
    match object {
        Object::EndpointSlice(slice) => {
            slice.spec.endpoints.iter().map(|endpoint| endpoint.ip.to_string()).collect()
        }
        Object::OvnDnatRule(rule) => {
            let ips = [&rule.spec.v4_ip, &rule.spec.v6_ip]
                .into_iter()
                .filter_map(|ip| ip.trim().parse::<IpAddr>().ok());
            ips.map(|ip| ip.to_string()).chain([rule.spec.ip_name.clone()]).collect()
        }
        _ => Vec::new(),
    }
}

impl Stores {
    pub(super) fn note_backends(&mut self, old: Option<&Object>, new: Option<&Object>) {
        // Additions first, so that what stays never disappears in between.
        for (object, add) in [(new, true), (old, false)] {
            let Some(object) = object.filter(|_| self.config.stateless_pods) else { continue };
            for backend in backends(object).into_iter().map(Arc::<str>::from) {
                if self.balanced.count(backend.clone(), object.meta().namespace.clone(), add) {
                    self.changed.push(StoreKey::Balanced(backend));
                }
            }
        }
    }
}

impl StoreReader<'_> {
    /// Whether this address or port of an unrestricted pod is a backend, ready or not. A restricted namespace's Services
    /// lead only to its own pods.
    pub(crate) fn is_balanced(self, backend: Arc<str>) -> bool {
        self.record(StoreKey::Balanced(backend.clone()));
        self.stores.balanced.get(backend).any(|namespace| !self.is_restricted(namespace))
    }
}
