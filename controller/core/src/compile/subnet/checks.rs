//! What is wrong with an accepted Subnet because of the state of the cluster. It keeps serving its pods.

use crds::SubnetSpec;

use crate::model::validate::{self, fields};
use crate::model::view::{SubnetView, Usage};

/// Values that are legal but can never match anything.
pub(super) fn warnings(spec: &SubnetSpec) -> Option<String> {
    let mut warnings: Vec<String> = fields::namespaces(&spec.namespaces).collect();
    let provider = &spec.provider;
    if provider != "ovn" && (!provider.contains('.') || provider.contains(char::is_uppercase)) {
        warnings.push(format!(
            "provider {provider:?} matches no network; write ovn, or NAME.NAMESPACE[.ovn] of a \
             NetworkAttachmentDefinition"
        ));
    }
    validate::summary(&warnings)
}

/// A virtual address that a port has for itself: the port was there first.
pub(super) fn contested(usage: &Usage) -> Option<String> {
    let (ip, holder) = usage.contested_vips.first()?;
    Some(format!(
        "vips: {ip} is in use by {holder}, so it is no virtual address yet; delete what uses it, or choose another \
         address"
    ))
}

/// The gateway is an address that a port has: the port was there first, and the router's port stays
/// what it is until the address is free.
pub(super) fn contested_gateway(subnet: &SubnetView, usage: &Usage) -> Option<String> {
    let (ip, holder) = usage.contested_gateways.first()?;
    let still = subnet.serving.as_ref().map(|gateway| format!(", and new pods are told {gateway}"));
    Some(format!(
        "gateway: {ip} is in use by {holder}, so it is not the gateway yet{}; delete what uses it, or choose another \
         address",
        still.unwrap_or_default()
    ))
}
