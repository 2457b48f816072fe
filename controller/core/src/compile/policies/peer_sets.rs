//! Which address sets stand for a selector of several namespaces.
//!
//! An address identifies a pod only within a routing domain, so such a selector has common sets, and further ones for
//! each domain that shares addresses with another. A TenantNetwork is always a domain of its own, whose sets also hold
//! the pods of its peers. What an unconnected tenant does therefore changes none of its rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::compile::view::View;
use crate::model::compiled::Kind;
use crate::model::selector::PodSelector;
use crate::model::strings::digest;

/// In place of a domain: the common sets.
pub(in crate::compile) const COMMON: &str = "";
/// In place of a domain: the pods of all TenantNetworks. Weir's namespace has a DNS server in each of them.
const ALL_TENANTS: &str = "all tenants";

/// The domains whose sets a namespace's policies use.
pub(in crate::compile) fn seen_from_namespace(view: &dyn View, namespace: &Arc<str>) -> Vec<Arc<str>> {
    let stores = view.stores();
    if !stores.any_domain() {
        return vec![COMMON.into()];
    }
    let mut domains: BTreeSet<Arc<str>> = stores.domains(Some(namespace)).cloned().collect();
    if !stores.is_enclosed(namespace) {
        let mut subnets = view.namespace_subnets(namespace).to_vec();
        if *namespace == view.config().namespace {
            domains.insert(ALL_TENANTS.into());
        } else {
            subnets.extend(stores.subnets_in_use(namespace).cloned());
        }
        domains.extend(subnets.iter().filter_map(|subnet| Some(stores.domain(subnet)?.name.clone())));
        domains.insert(COMMON.into());
    }
    domains.into_iter().collect()
}

/// The domains whose sets a cluster-wide policy uses for the pods of one domain, or for those of none.
pub(in crate::compile) fn seen_from_domain(view: &dyn View, domain: Option<&Arc<str>>) -> Vec<Arc<str>> {
    match domain {
        Some(domain) if view.stores().tenant_of(Kind::Vpc, domain).is_some() => vec![domain.clone()],
        _ => [COMMON.into()].into_iter().chain(domain.cloned()).collect(),
    }
}

/// The domains whose sets hold the addresses that pods have in a subnet.
pub(in crate::compile) fn observers<'a>(view: &'a dyn View, subnet: &Arc<str>) -> Vec<&'a str> {
    let Some(domain) = view.stores().domain(subnet) else { return vec![COMMON] };
    if !domain.networks.is_empty() {
        return domain.networks.iter().map(|network| &**network).chain([ALL_TENANTS]).collect();
    }
    if domain.overlaps { vec![&domain.name] } else { vec![COMMON] }
}

/// The name of a selector's sets in one domain, given that of its common sets.
pub(in crate::compile) fn in_domain(sets: &str, domain: &str) -> String {
    if domain == COMMON { sets.into() } else { format!("{sets}.{}", digest(&domain)) }
}

/// The address sets of a selector in these domains, each with its number of the named port.
pub(in crate::compile) fn of(
    view: &dyn View,
    selector: &PodSelector,
    domains: &[Arc<str>],
) -> Vec<(Option<u16>, String)> {
    let common = view.stores().address_sets(selector);
    if !selector.crosses_namespaces() {
        return common;
    }
    let sets =
        domains.iter().flat_map(|domain| common.iter().map(|(port, sets)| (*port, in_domain(sets, domain))));
    sets.collect()
}
