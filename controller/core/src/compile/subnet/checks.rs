//! Problems of an accepted Subnet that arise from cluster state. The subnet keeps serving its pods.

use crds::SubnetSpec;

use crate::model::projected::{SubnetView, Usage};
use crate::model::validate::{self, fields};

/// Values that are legal but can never match anything.
pub(super) fn warnings(spec: &SubnetSpec) -> Option<String> {
    let mut warnings: Vec<String> = fields::namespaces(&spec.namespaces).collect();
    let provider = &spec.provider;
    if provider != "ovn" && (!provider.contains('.') || provider.contains(char::is_uppercase)) {
        warnings.push(format!(
            "provider {provider:?} matches no network; use ovn, or NAME.NAMESPACE[.ovn] of a \
             NetworkAttachmentDefinition"
        ));
    }
    warnings.extend(unused_gateway(spec).map(String::from));
    validate::summary(&warnings)
}

pub(super) fn unused_gateway(spec: &SubnetSpec) -> Option<&'static str> {
    (spec.gateway_type == "centralized" && !spec.vlan.is_empty() && !spec.logical_gateway)
        .then_some("gatewayType has no effect, since the pods use the physical gateway; set logicalGateway")
}

/// Reports a virtual IP that is already allocated to a port.
pub(super) fn vip_conflict(usage: &Usage) -> Option<String> {
    let (ip, holder) = usage.contested_vips.first()?;
    Some(format!(
        "vips: {ip} is in use by {holder}, so the virtual IP is not active yet; release the address or \
         choose another"
    ))
}

/// Reports a gateway that is already allocated to a port. The router port is unchanged until the address is
/// released.
pub(super) fn gateway_conflict(subnet: &SubnetView, usage: &Usage) -> Option<String> {
    let (ip, holder) = usage.contested_gateways.first()?;
    let still = subnet.serving.as_ref().map(|gateway| format!(", and new pods get gateway {gateway}"));
    Some(format!(
        "gateway: {ip} is in use by {holder}, so it is not the gateway yet{}; release the address or \
         choose another",
        still.unwrap_or_default()
    ))
}
