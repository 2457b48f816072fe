//! The reasons of events.

/// Kube-OVN's event reasons, which tools match on.
pub const KUBE_OVN_REASONS: &[&str] = &[
    // pods
    "ValidatePodNetworkFailed",
    "AcquireAddressFailed",
    "GetVlanInfoFailed",
    "CreateOVNPortFailed",
    "SetOVNPortL2ForwardFailed",
    "PodNetworkAllocationFailed",
    "PodNetworkAllocated",
    "PodNetworkUpdated",
    "PodNetworkUpdateFailed",
    "PodNetworkReleased",
    "PodNetworkReleaseFailed",
    "PodSecurityUpdated",
    "PodSecurityUpdateFailed",
    // subnets
    "ValidateLogicalSwitchFailed",
    "ValidateLogicalSwitchSuccess",
    "ValidateSubnetVlanFailed",
    "SetPrivateLogicalSwitchSuccess",
    "SetPrivateLogicalSwitchFailed",
    "ResetLogicalSwitchAclSuccess",
    "ResetLogicalSwitchAclFailed",
    "SetLogicalSwitchAclsFailed",
    "AddLbToLogicalSwitchFailed",
    "SetNonOvnSubnetSuccess",
    "ReconcileCentralizedGatewaySuccess",
    "NoActiveGatewayFound",
    "NoReadyGateway",
    "ChangeToDistributedGw",
    "SubnetGatewayTypeChanged",
    "SubnetGatewayNodeChanged",
    // pools and nodes
    "UpdateIPAMSucceeded",
    "UpdateIPAMFailed",
    "ReconcileAddressSetFailed",
    "NodeAddressConflictWithSubnet",
];

/// Reasons that Weir adds.
pub const OWN_REASONS: &[&str] = &[
    // The object uses a feature that Weir does not implement.
    "NotYetSupported",
    // The cluster cannot join the others.
    "InterconnectionFailed",
    // A northbound transaction failed.
    "CommitFailed",
    // A rollout waits for addresses that its own old pods hold.
    "RolloutDeadlock",
    // Allocated addresses block the change or deletion of a subnet.
    "AddressesInUse",
    // The spec of a Vip or OvnEip asks for other addresses than it has.
    "AddressImmutable",
    // Kube-OVN reports this only as a condition.
    "ValidateVpcFailed",
    // A policy denies nothing, because it is only audited.
    "AuditMode",
    // Subnets block the deletion of a VPC.
    "SubnetsExist",
    // Problems of external networks, OvnEips and Vlans.
    "ExternalNetworkNotReady",
    "InUse",
    "NameInUse",
    "Conflict",
    // A node's former chassis was deleted; two nodes announce one chassis.
    "DuplicateChassis",
    "ChassisConflict",
    // Two nodes' names map to the same port groups.
    "NodeNameConflict",
    // OVN cannot serve a Service exactly as its spec asks.
    "ServiceDegraded",
    // A Service is not shared or exported, or a service link cannot be set up.
    "ServiceLinkDegraded",
    // A policy does not hold on every path to a Service.
    "PolicyDegraded",
    // A part of a NetworkPolicy cannot be parsed; NetworkPolicy is switched off.
    "InvalidNetworkPolicy",
    "NetworkPolicyDisabled",
    // A spec has a field that no schema names, or a value that can match nothing.
    "UnknownAnnotation",
    "UnknownField",
    "IneffectiveValue",
    // A subnet names a gateway node that does not exist.
    "InvalidGatewayNode",
    // A route of a VPC has a next hop, or a match, that OVN cannot use.
    "RouteNotEffective",
    // A spec cannot be used, or refers to an object that does not exist.
    "InvalidSpec",
    "NotFound",
    // A LoadBalancer Service has no address, or nothing serves the address.
    "LoadBalancerNotAllocated",
    "LoadBalancerNotAnnounced",
    // A Service with a sharing key cannot have another's address.
    "LoadBalancerNotShared",
    // No node can have the address of an EgressIP.
    "NoEligibleNode",
    // A TenantNetworkClass does not allow a network.
    "NotAllowed",
    "QuotaExceeded",
    // A routed class has no block left.
    "RangeExhausted",
    // A pod's node lacks the provider network of its subnet.
    "ProviderNetworkUnavailable",
    // A restored pod cannot have its former addresses.
    ADDRESS_REPLACED,
    MAC_REPLACED,
    // Tenant isolation.
    super::isolation::NOT_ADMITTED,
    super::isolation::RESTRICTED,
    super::isolation::OVER_BUDGET,
    crds::keys::NEAR_OVN_LIMIT,
    super::isolation::DELAYED,
];

pub(crate) const ADDRESS_REPLACED: &str = "AddressReplaced";
pub(crate) const MAC_REPLACED: &str = "MacAddressReplaced";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_camel_case_and_listed_once() {
        let all: Vec<&str> = KUBE_OVN_REASONS.iter().chain(OWN_REASONS).copied().collect();
        let distinct: std::collections::BTreeSet<&str> = all.iter().copied().collect();
        assert_eq!(distinct.len(), all.len());
        assert!(
            all.iter().all(|r| r.starts_with(char::is_uppercase) && r.chars().all(char::is_alphanumeric))
        );
    }

    #[test]
    fn reasons_match_kube_ovn() {
        let expected = "ValidatePodNetworkFailed AcquireAddressFailed GetVlanInfoFailed CreateOVNPortFailed \
            SetOVNPortL2ForwardFailed PodNetworkAllocationFailed PodNetworkAllocated PodNetworkUpdated \
            PodNetworkUpdateFailed PodNetworkReleased PodNetworkReleaseFailed PodSecurityUpdated PodSecurityUpdateFailed \
            ValidateLogicalSwitchFailed ValidateLogicalSwitchSuccess ValidateSubnetVlanFailed \
            SetPrivateLogicalSwitchSuccess SetPrivateLogicalSwitchFailed ResetLogicalSwitchAclSuccess \
            ResetLogicalSwitchAclFailed SetLogicalSwitchAclsFailed AddLbToLogicalSwitchFailed SetNonOvnSubnetSuccess \
            ReconcileCentralizedGatewaySuccess NoActiveGatewayFound NoReadyGateway ChangeToDistributedGw \
            SubnetGatewayTypeChanged SubnetGatewayNodeChanged UpdateIPAMSucceeded UpdateIPAMFailed \
            ReconcileAddressSetFailed NodeAddressConflictWithSubnet";
        assert_eq!(KUBE_OVN_REASONS, expected.split_whitespace().collect::<Vec<_>>());
    }
}
