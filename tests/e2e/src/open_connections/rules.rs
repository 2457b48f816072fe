//! Each kind of rule, written so that it closes some of a pod's ports in each direction.

use serde_json::{Value, json};

pub(super) const NAMESPACE: &str = "open-connections";
/// No stream uses this port. It keeps lists from being empty, which would mean all ports.
const UNUSED_PORT: u16 = 7000;
const LINKED_VPC: &str = "open-connections";

/// A kind of rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    NetworkPolicy,
    AdminPolicy,
    BaselinePolicy,
    SecurityGroup,
    SubnetAcl,
    /// The shared and exported Services of a Vpc, one for each port.
    ServiceLink,
}

impl Kind {
    /// All kinds. A link leaves the Subnet of all links behind.
    pub const ALL: [Self; 6] = [
        Self::NetworkPolicy,
        Self::AdminPolicy,
        Self::BaselinePolicy,
        Self::SecurityGroup,
        Self::SubnetAcl,
        Self::ServiceLink,
    ];

    /// The name of its object, its pod and that pod's subnet. On a shared switch, one kind's ACLs could hide another's fault.
    pub fn name(self) -> String {
        format!("open{self:?}").to_lowercase()
    }

    /// The custom VPC of its subnet.
    pub(super) fn vpc(self) -> Option<&'static str> {
        (self == Self::ServiceLink).then_some(LINKED_VPC)
    }

    pub(super) fn cidrs(self) -> [String; 2] {
        [format!("10.171.{}.0/24", self as u8), format!("fd00:10:171:1{}::/112", self as u8)]
    }

    /// The ports of its streams.
    pub fn ports(self) -> [u16; 2] {
        [7001, 7002].map(|port| port + 10 * self as u16)
    }

    /// `cidr_block` is that of its subnet, in the lab's families.
    pub(super) fn object(self, cidr_block: &str, ingress: &[u16], egress: &[u16]) -> Value {
        let pods = json!({ "matchLabels": { "app": self.name() } });
        let open = |closed: &[u16]| -> Vec<u16> {
            self.ports().into_iter().filter(|port| !closed.contains(port)).collect()
        };

        let mut object = match self {
            Self::NetworkPolicy => json!({
                "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": { "namespace": NAMESPACE },
                "spec": { "podSelector": pods, "ingress": [policy_rule(&open(ingress))], "egress": [policy_rule(&open(egress))] },
            }),
            Self::AdminPolicy | Self::BaselinePolicy => json!({
                "apiVersion": "policy.networking.k8s.io/v1alpha2", "kind": "ClusterNetworkPolicy",
                "spec": {
                    "tier": if self == Self::AdminPolicy { "Admin" } else { "Baseline" },
                    "priority": 171,
                    "subject": { "pods": { "namespaceSelector": {}, "podSelector": pods } },
                    "ingress": [admin_rule("from", ingress)],
                    "egress": [admin_rule("to", egress)],
                },
            }),
            Self::SecurityGroup => json!({
                "apiVersion": "kubeovn.io/v1", "kind": "SecurityGroup",
                "spec": { "ingressRules": group_rules(&open(ingress)), "egressRules": group_rules(&open(egress)) },
            }),
            Self::SubnetAcl => json!({
                "apiVersion": "kubeovn.io/v1", "kind": "Subnet",
                "spec": {
                    "cidrBlock": cidr_block,
                    "acls": [self.acl("to-lport", "dst", ingress), self.acl("from-lport", "src", egress)],
                },
            }),
            Self::ServiceLink => {
                let services = |ingress: bool, closed: &[u16]| -> Value {
                    open(closed)
                        .into_iter()
                        .map(|port| format!("{NAMESPACE}/{}", service(ingress, port)))
                        .collect()
                };
                let link = json!({ "sharedServices": services(false, egress), "exportTo": { "namespaces": [NAMESPACE] } });
                json!({
                    "apiVersion": "kubeovn.io/v1", "kind": "Vpc",
                    "spec": { "serviceLink": link, "exportedServices": services(true, ingress) },
                })
            }
        };
        object["metadata"]["name"] = self.vpc().map_or(self.name(), Into::into).into();
        object
    }

    /// It has the lowest priority, at which it competes with Weir's own ACLs.
    fn acl(self, direction: &str, own_side: &str, closed: &[u16]) -> Value {
        let [v4, v6] = self.cidrs();
        let ports: Vec<String> = never_empty(closed).map(|port| port.to_string()).collect();
        let ports = ports.join(", ");
        let matching = format!(
            "(ip4.{own_side} == {v4} || ip6.{own_side} == {v6}) && (tcp.dst == {{{ports}}} || udp.dst == {{{ports}}})"
        );
        json!({ "direction": direction, "priority": 0, "match": matching, "action": "drop" })
    }
}

/// The name of the Service by which a stream crosses the link.
pub(super) fn service(ingress: bool, port: u16) -> String {
    format!("{}-{port}", if ingress { "exported" } else { "shared" })
}

fn never_empty(ports: &[u16]) -> impl Iterator<Item = u16> {
    ports.iter().copied().chain([UNUSED_PORT])
}

fn policy_rule(open: &[u16]) -> Value {
    let both = |port| ["TCP", "UDP"].map(|protocol| json!({ "protocol": protocol, "port": port }));
    json!({ "ports": never_empty(open).flat_map(both).collect::<Value>() })
}

fn admin_rule(peers: &str, closed: &[u16]) -> Value {
    let both =
        |port| ["tcp", "udp"].map(|protocol| json!({ protocol: { "destinationPort": { "number": port } } }));
    let namespaces = json!({ "matchLabels": { "kubernetes.io/metadata.name": NAMESPACE } });
    let protocols: Value = never_empty(closed).flat_map(both).collect();
    json!({ "action": "Deny", peers: [{ "namespaces": namespaces }], "protocols": protocols })
}

fn group_rules(open: &[u16]) -> Vec<Value> {
    let mut rules = Vec::new();
    for port in never_empty(open) {
        for (version, everyone) in [("ipv4", "0.0.0.0/0"), ("ipv6", "::/0")] {
            rules.extend(["tcp", "udp"].map(|protocol| {
                json!({
                    "policy": "allow", "priority": 10, "ipVersion": version, "remoteType": "address",
                    "remoteAddress": everyone, "protocol": protocol, "portRangeMin": port, "portRangeMax": port,
                })
            }));
        }
    }
    rules
}
