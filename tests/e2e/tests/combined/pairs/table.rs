//! The combinations of features, and the results that `docs/reference/routing.md` promises for them.

use Feature::*;

/// What a row switches on for its pod. Every row also has a Service, NodePorts, hostPorts and a peered VPC.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Feature {
    Private,
    Acl,
    Policy,
    Group,
    OvnNat,
    NatGateway,
    EgressGateway,
    Centralized,
    Underlay,
    U2o,
}

/// The port that each filter drops.
pub(super) const ACL_PORT: u16 = 8001;
pub(super) const POLICY_PORT: u16 = 8002;
const GROUP_PORT: u16 = 8003;

#[derive(Clone, Copy, Debug)]
pub(super) struct Row(&'static [Feature]);

pub(super) const OVERLAY: &[Row] = &[
    Row(&[]),
    Row(&[Private, OvnNat]),
    Row(&[Private, NatGateway]),
    Row(&[Private, EgressGateway]),
    Row(&[Private, Centralized]),
    Row(&[Acl, OvnNat]),
    Row(&[Acl, Centralized]),
    Row(&[Policy, NatGateway]),
    Row(&[Group, EgressGateway]),
    Row(&[Group, Centralized]),
    Row(&[Policy, Centralized]),
    Row(&[Private, Acl, EgressGateway, Centralized]),
    Row(&[Private, Policy, OvnNat, Centralized]),
    Row(&[Private, Group, NatGateway, Centralized]),
    Row(&[Acl, Policy, NatGateway, EgressGateway]),
    Row(&[Acl, Group, OvnNat, NatGateway]),
    Row(&[Policy, Group, OvnNat, EgressGateway]),
];

/// With `Underlay`, the other end is a pod of a second underlay subnet.
pub(super) const U2O: &[Row] = &[
    Row(&[U2o, Underlay]),
    Row(&[U2o, Private, Centralized]),
    Row(&[U2o, Acl, NatGateway]),
    Row(&[U2o, Policy, EgressGateway]),
    Row(&[U2o, Group, OvnNat]),
    Row(&[U2o, Private, Acl, Policy]),
];

pub(super) const UNDERLAY: &[Row] = &[
    Row(&[Underlay, Private, Centralized]),
    Row(&[Underlay, Acl, NatGateway]),
    Row(&[Underlay, Policy, EgressGateway]),
    Row(&[Underlay, Acl, Group, OvnNat]),
];

pub(super) fn assert_every_pair_has_a_row() {
    let all = [Private, Acl, Policy, Group, OvnNat, NatGateway, EgressGateway, Centralized, Underlay, U2o];
    let rows = [OVERLAY, U2O, UNDERLAY].concat();
    for (a, b) in all.into_iter().flat_map(|a| all.map(|b| (a, b))) {
        assert!(rows.iter().any(|row| row.has(a) && row.has(b)), "no row has {a:?} and {b:?}");
    }
}

/// A client, as the pod's filters see it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Client {
    /// In the subnet or in its `allowSubnets`, or a node.
    Allowed,
    /// In another subnet, even if a node masquerades it.
    OtherSubnet,
    /// No route connects it with the pod.
    Unrouted,
}

impl Row {
    pub(super) fn has(self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    pub(super) fn on_vlan(self) -> bool {
        self.has(Underlay) || self.has(U2o)
    }

    /// Whether the pod's traffic passes the VPC's router.
    pub(super) fn is_routed(self) -> bool {
        !self.has(Underlay) || self.has(U2o)
    }

    /// The first filter that applies decides.
    pub(super) fn admits(self, client: Client, port: u16) -> bool {
        match client {
            Client::Unrouted => false,
            _ if self.has(Group) => port != GROUP_PORT,
            _ if self.has(Policy) => port != POLICY_PORT,
            _ if self.has(Acl) && port == ACL_PORT => false,
            _ => !self.has(Private) || client != Client::OtherSubnet,
        }
    }

    /// The feature through which the pod reaches the outside.
    pub(super) fn exit(self) -> Option<Feature> {
        let applies = |exit: &Feature| self.is_routed() && (*exit != Centralized || !self.on_vlan());
        [OvnNat, NatGateway, EgressGateway, Centralized]
            .into_iter()
            .filter(applies)
            .find(|exit| self.has(*exit))
    }
}
