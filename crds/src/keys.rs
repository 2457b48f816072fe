//! Annotation and label keys, finalizers and fixed values.

/// The prefix of the keys in [`ALL`].
pub const PREFIX: &str = "ovn.kubernetes.io/";

/// Provider of the default interface.
pub const DEFAULT_PROVIDER: &str = "ovn";

/// Value of `external_ids:vendor` on rows of Kube-OVN and Weir.
pub const VENDOR: &str = "kube-ovn";
/// The signer of CertificateSigningRequests for node certificates.
pub const CHASSIS_SIGNER: &str = "kubeovn.io/chassis";

/// The `loadBalancerClass` of Services that only Weir serves.
pub const LOAD_BALANCER_CLASS: &str = "kubeovn.io/weir";

/// Finalizer on every object that the controller manages.
pub const FINALIZER: &str = "kubeovn.io/kube-ovn-controller";
/// Its old spelling, replaced where found.
pub const DEPRECATED_FINALIZER: &str = "kube-ovn-controller";

/// Reason of a Subnet's `Validated` condition: the spec names another VPC or provider, but the subnet stays
/// in the default VPC while addresses are in use.
pub const KEPT_IN_DEFAULT_VPC: &str = "KeptInDefaultVpc";
/// The same for a subnet that stays in a custom VPC.
pub const KEPT_IN_OTHER_VPC: &str = "KeptInOtherVpc";

/// Key of a pod annotation for one provider: `<provider>.kubernetes.io/<name>`.
///
/// ```
/// assert_eq!(crds::keys::pod_key("ovn", "ip_address"), crds::keys::IP_ADDRESS);
/// ```
pub fn pod_key(provider: &str, name: &str) -> String {
    format!("{provider}.kubernetes.io/{name}")
}

/// Whether a namespace with this value of [`ISOLATION_LABEL`] is restricted. A misspelt value restricts it.
///
/// ```
/// use crds::keys::is_restricted;
/// assert!(is_restricted(Some("restricted")) && is_restricted(Some("privilged")));
/// assert!(!is_restricted(Some("privileged")) && !is_restricted(None));
/// ```
pub fn is_restricted(isolation: Option<&str>) -> bool {
    isolation.is_some_and(|level| level != "privileged")
}

/// Key of a node annotation or label about a provider network:
/// `<network>.provider-network.kubernetes.io/<name>`.
pub fn provider_network_key(network: &str, name: &str) -> String {
    format!("{network}.provider-network.kubernetes.io/{name}")
}

/// Pod: networks beside the default one (Multus), JSON or `ns/name@interface,…`.
pub const NETWORKS: &str = "k8s.v1.cni.cncf.io/networks";
/// Pod: the network that replaces the default one (Multus).
pub const DEFAULT_NETWORK: &str = "v1.multus-cni.io/default-network";
/// Pod: the interfaces that Multus has set up, as JSON.
pub const NETWORK_STATUS: &str = "k8s.v1.cni.cncf.io/network-status";
/// Pod: the migration (KubeVirt) whose target it is.
pub const MIGRATION_JOB: &str = "kubevirt.io/migrationJobName";
/// Pod label: the UID of that migration, whose name may be reused.
pub const MIGRATION_JOB_UID: &str = "kubevirt.io/migrationJobUID";

macro_rules! keys {
    ($($(#[$meta:meta])* $name:ident = $key:literal;)*) => {
        $($(#[$meta])* pub const $name: &str = concat!("ovn.kubernetes.io/", $key);)*
        /// All `ovn.kubernetes.io/` keys of this module.
        pub const ALL: &[&str] = &[$($name),*];
    };
}

keys! {
    /// Pod, node: `true` once address and port exist.
    ALLOCATED = "allocated";
    /// Pod: `true` once groups and policies are in place; ADD waits for it.
    ROUTED = "routed";
    /// Pod, node: `v4`, `v6` or `v4,v6`; preset on a pod is a static request.
    IP_ADDRESS = "ip_address";
    /// Pod of a VM, per provider: which of several interfaces on one network has the provider without a suffix.
    INTERFACE = "interface";
    /// Pod: asks for `ipv4` or `ipv6` only.
    IP_FAMILY = "ip_family";
    /// Namespace label: any value but `privileged` makes it restricted.
    ISOLATION_LABEL = "isolation";
    /// SecurityGroup, pool for LoadBalancer Services: the namespaces that may use it.
    GRANTED_NAMESPACES = "namespaces";
    /// The default Vpc: `enforce` or `warn`, unless `--vpc-namespaces` is set.
    VPC_NAMESPACES = "vpc_namespaces";
    /// Pod, namespace: the most tracked connections of a port.
    CONNTRACK_LIMIT = "conntrack_limit";
    /// Pod of a VpcDns: the Corefile line that limits it to its VPC's namespaces.
    DNS_NAMESPACES = "dns_namespaces";
    /// DNS pod of a service link: its Corefile.
    COREFILE = "corefile";
    /// Subnet or IPPool: label, the routed class that it was generated for.
    ROUTED_CLASS_LABEL = "routed-class";
    /// That Subnet: a [`crate::routed::Record`] as JSON.
    ROUTED_SETTINGS = "routed_settings";
    /// Vip: label, holds the addresses of a service link.
    SERVICE_LINK_LABEL = "service-link";
    /// That Vip: the node that carries the link.
    SERVICE_LINK_NODE = "service_link_node";
    /// That Vip: a JSON list of [`crate::service_link::ExportedPort`].
    SERVICE_LINK_PORTS = "service_link_ports";
    /// That Vip: a JSON list of pairs, each an address of the link's DNS and that of a pod which serves it.
    SERVICE_LINK_DNS = "service_link_dns";
    /// That Vip: JSON with the link's last valid DNS addresses, and the present and former endpoints of its exports.
    SERVICE_LINK_HISTORY = "service_link_history";
    /// Generated Vip: the EgressIP that it belongs to.
    EGRESS_IP = "egress_ip";
    /// The Vip of an EgressIP's address: the MAC of its next hop, once the address is in effect.
    EGRESS_HOP = "egress_hop";
    /// The Vip of that next hop: the node that has it.
    EGRESS_NODE = "egress_node";
    /// Generated Service: label, the exported Service whose pods it lists.
    EXPORT_OF_LABEL = "export-of";
    /// Pod, namespace: IPPool or list of addresses.
    IP_POOL = "ip_pool";
    /// Pod, node: MAC address; preset on a pod is a static request.
    MAC_ADDRESS = "mac_address";
    /// Pod, node, namespace: CIDR(s) of the subnet.
    CIDR = "cidr";
    /// Pod, node: gateway(s) of the subnet.
    GATEWAY = "gateway";
    /// Namespace: excluded addresses of its subnets.
    EXCLUDE_IPS = "exclude_ips";
    /// Pod, node, namespace: subnet(s).
    LOGICAL_SWITCH = "logical_switch";
    /// Pod: VPC.
    LOGICAL_ROUTER = "logical_router";
    /// Pod: VLAN id, underlay only.
    VLAN_ID = "vlan_id";
    /// Pod: provider network, underlay only.
    PROVIDER_NETWORK = "provider_network";
    /// Pod: `veth-pair`, `offload-port`, `dpdk-port`.
    POD_NIC_TYPE = "pod_nic_type";
    /// Pod: `true` binds the port to its addresses.
    PORT_SECURITY = "port_security";
    /// Pod: more addresses allowed by port security.
    PORT_VIPS = "port_vips";
    /// Pod: SecurityGroups.
    SECURITY_GROUPS = "security_groups";
    /// Pod: `true` forwards unknown MAC addresses.
    LAYER2_FORWARD = "layer2_forward";
    /// Pod: overrides the subnet's DHCP options.
    DHCP_V4_OPTIONS = "dhcp-v4-options";
    /// Pod: overrides the subnet's DHCP options.
    DHCP_V6_OPTIONS = "dhcp-v6-options";
    /// Pod: activation of a port on two chassis.
    ACTIVATION_STRATEGY = "activation_strategy";
    /// Pod: JSON list of routes.
    ROUTES = "routes";
    /// Pod: `true` puts the default route on this interface.
    DEFAULT_ROUTE = "default_route";
    /// Pod, node: Mbit/s.
    INGRESS_RATE = "ingress_rate";
    /// Pod, node: Mbit/s.
    EGRESS_RATE = "egress_rate";
    /// Pod, node: Mbit.
    INGRESS_BURST = "ingress_burst";
    /// Pod, node: Mbit.
    EGRESS_BURST = "egress_burst";
    /// Pod: mirror its traffic.
    MIRROR = "mirror";
    /// Pod: virtual machine that owns the port.
    VIRTUAL_MACHINE = "virtualmachine";
    /// Pod, IP: `immutable` or `never` keeps the address after the pod.
    IP_RETAIN = "ip_retain";
    /// IP: `<Kind>/<name>` of the workload that the address is kept for.
    IP_RETAIN_FOR = "ip_retain_for";
    /// Pod: Vip whose addresses it takes.
    VIP = "vip";
    /// Pod: Vips it may answer for.
    AAPS = "aaps";
    /// Pod: floating address.
    EIP = "eip";
    /// Pod: source NAT address.
    SNAT = "snat";
    /// Pod: next hop of its own.
    NORTH_GATEWAY = "north_gateway";
    /// Pod, subnet, service: announced by the speaker.
    BGP = "bgp";
    /// Node: name of its chassis, written by the daemon.
    CHASSIS = "chassis";
    /// Node: its comma-separated tunnel addresses, written by the daemon.
    TUNNEL_IPS = "tunnel_ips";
    /// Node: the MTU of its new pods in overlay subnets without an MTU of their own, written by the daemon.
    POD_MTU = "pod_mtu";
    /// Node: the [addresses that no subnet may capture](crate::protected), written by the daemon.
    PROTECTED_IPS = "protected_ips";
    /// Node: the state of its encrypted tunnels as JSON, written by the daemon.
    IPSEC = "ipsec";
    /// Secret `ovn-ipsec-ca`: asks for a new CA.
    ROTATE = "rotate";
    /// Node: port on the join switch.
    PORT_NAME = "port_name";
    /// Node: interface that carries tunnels.
    TUNNEL_INTERFACE = "tunnel_interface";
    /// Node: JSON map of node networks to addresses.
    NODE_NETWORKS = "node_networks";
    /// Service, its Vip: its VPC. BgpConf, EvpnConf: the VPCs whose gateways may use it.
    VPC = "vpc";
    /// IP, Vip: label, the subnet.
    SUBNET_LABEL = "subnet";
    /// IP: label, the node.
    NODE_NAME_LABEL = "node-name";
    /// IP, Vip: label, kept without a user.
    IP_RESERVED_LABEL = "ip_reserved";
    /// Vpc: label, mirrored from a router that Weir does not manage.
    VPC_EXTERNAL_LABEL = "vpc_external";
    /// Node: label, external gateway chassis.
    EXTERNAL_GW_LABEL = "external-gw";
    /// Node: label, interconnection gateway.
    IC_GW_LABEL = "ic-gw";
    /// Service: the Subnet that its load balancer addresses are from.
    SERVICE_SUBNET = "service_external_ip_from_subnet";
    /// Service: VIPs of the SwitchLBRule that owns it.
    SWITCH_LB_VIP = "switch_lb_vip";
    /// Service: VIPs of the RouterLBRule that owns it.
    ROUTER_LB_VIP = "router_lb_vip";
    /// NetworkPolicy: `true` logs the packets that it drops.
    ENABLE_LOG = "enable_log";
    /// NetworkPolicy: the verdicts to log, of `allow` and `drop`.
    LOG_ACL_ACTIONS = "log_acl_actions";
    /// NetworkPolicy: log lines per second.
    ACL_LOG_METER_RATE = "acl_log_meter_rate";
    /// NetworkPolicy: `standard` or `lax`.
    POLICY_ENFORCEMENT = "network_policy_enforcement";
    /// NetworkPolicy: the networks that it applies to, `ovn` or `<namespace>/<name>`.
    POLICY_FOR = "network_policy_for";
    /// OvnEip: label, its type.
    OVN_EIP_TYPE_LABEL = "ovn_eip_type";
    /// IP: label, `nat` or `gateway` if an annotation or a selector sends the pod's traffic past its node.
    REROUTED_LABEL = "rerouted";
    /// OvnEip: label, its IPv4 address.
    EIP_V4_IP_LABEL = "eip_v4_ip";
    /// OvnEip: label, its IPv6 address in the form of [`label_of_address`].
    EIP_V6_IP_LABEL = "eip_v6_ip";
    /// SwitchLBRule, RouterLBRule: `false` turns health checks off.
    SERVICE_HEALTH_CHECK = "service_health_check";
    /// Generated object: the hash of what the controller applied.
    APPLIED_HASH = "applied-hash";
    /// Generated pod: label, the UID of the object that it runs for.
    OWNER_UID_LABEL = "owner-uid";
    /// Gateway pod: the hash of its ConfigMap. A change makes the kubelet refresh the volume at once.
    GATEWAY_CONFIG = "gateway-config";
    /// Pod: the VpcNatGateway that it runs.
    VPC_NAT_GW = "vpc_nat_gw";
    /// Pod, workload: label, runs a VpcNatGateway.
    VPC_NAT_GW_LABEL = "vpc-nat-gw";
    /// IptablesEIP: label, its VpcNatGateway.
    VPC_NAT_GW_NAME_LABEL = "vpc-nat-gw-name";
    /// Pod, workload: label, the VpcEgressGateway that it runs.
    VPC_EGRESS_GATEWAY_LABEL = "vpc-egress-gateway";
    /// Workload, SwitchLBRule: label, belongs to a VpcDns.
    VPC_DNS_LABEL = "vpc-dns";
    /// Vpc, node: `true` while the ConfigMap `ovn-external-gw-config` sets its `enableExternal` or gateway label.
    EXTERNAL_GW_CONFIG = "external-gw-config";
    /// Node: label, has an external gateway of its own.
    NODE_EXT_GW_LABEL = "node-ext-gw";
    /// Node: label, `kernel` or `userspace`.
    OVS_DP_TYPE_LABEL = "ovs_dp_type";
    /// Subnet, IPPool: `true` stops new allocations.
    CLOSED = "closed";
    /// Subnet, IPPool: a label selector for the nodes that may use or announce its addresses. BgpConf: for those
    /// whose speakers use it.
    NODE_SELECTOR = "node_selector";
    /// Subnet, IPPool: makes it a pool for LoadBalancer Services, served by `layer2`, `bgp` or `router`.
    LOAD_BALANCER = "load_balancer";
    /// Such a pool: `false` keeps it for the Services that ask for it or for Weir's class.
    LOAD_BALANCER_AUTO = "load_balancer_auto";
    /// Such a pool: the interface that answers ARP, on nodes without an address in the subnet.
    LOAD_BALANCER_INTERFACE = "load_balancer_interface";
    /// Service: the IPPool or Subnet to allocate from.
    LOAD_BALANCER_POOL = "load_balancer_pool";
    /// Service: the addresses that it asks for, one per family.
    LOAD_BALANCER_IPS = "load_balancer_ips";
    /// Service: Services with the same value may share an address.
    LOAD_BALANCER_SHARING_KEY = "load_balancer_sharing_key";
    /// Service: the Vip that holds its addresses, written by the controller.
    LOAD_BALANCER_VIP = "load_balancer_vip";
    /// Service: the provider whose Subnets give it an address, with `--enable-lb-svc`.
    ATTACHMENT_PROVIDER = "attachmentprovider";
    /// Vip: label, holds the addresses of a Service.
    LOAD_BALANCER_LABEL = "load-balancer";
    /// Such a Vip: the nodes that may answer ARP for it, in order of preference.
    LAYER2_NODES = "layer2_nodes";
    /// Such a Vip: the nodes whose speakers announce it.
    BGP_NODES = "bgp_nodes";
    /// Node: the subnets in which it can answer ARP for Services, and with `!` those in which it cannot.
    LOAD_BALANCER_SUBNETS = "load_balancer_subnets";
    /// A Service's Vip: the nodes that check whether another host has its addresses, until the Service has them.
    LAYER2_PROBERS = "layer2_probers";
    /// Node: the results of those checks, as `ADDRESS` if it is free and `ADDRESS=MAC` if a host has it.
    LOAD_BALANCER_PROBES = "load_balancer_probes";
    /// Node: the nodes in whose place it answers ARP for Services.
    LOAD_BALANCER_REPLACES = "load_balancer_replaces";
    /// Generated cluster-scoped object: `KIND/NAMESPACE/NAME/UID` of its namespaced owner.
    GENERATED_FOR = "generated-for";
    /// Policy, or a Namespace for its NetworkPolicies: `true` reports what it would deny, and denies nothing.
    AUDIT = "audit";
    /// IP: label, a policy with domain names selects the pod.
    DOMAIN_NAMES_LABEL = "domain-names";
    /// IP: those policies, as `KIND/NAME,…`. DNSNameResolver: the one that it belongs to.
    DOMAIN_POLICIES = "domain_policies";
    /// DNSNameResolver: the source MAC address in the flows that show which of its addresses a node has.
    FLOW_MARKER = "flow_marker";
    /// BgpConf, VpcNatGateway: the CIDRs within which routes are learned.
    BGP_IMPORT = "bgp_import";
    /// BgpConf, VpcNatGateway: the CIDRs within which routes are announced.
    BGP_EXPORT = "bgp_export";
    /// Gateway pod: the name of its gateway, if that uses BFD.
    BFD_GATEWAY = "bfd_gateway";
    /// Gateway pod: the UID of its gateway, if that speaks BGP.
    BGP_GATEWAY = "bgp_gateway";
    /// Node: the sessions of its speaker and its gateway pods as JSON, written by the daemon.
    BGP_SESSIONS = "bgp_sessions";
    /// Node: `true` while the ConfigMap `ovn-ic-config` sets its gateway label.
    IC_CONFIG = "ic-config";
    /// ConfigMap `ovn-ic-config`: the state of the interconnection as JSON, written by `ovn-central`.
    IC_STATE = "ic-state";
    /// ConfigMap `ovn-databases`: the internal version of ovn-northd.
    NORTHD_VERSION = "northd-version";
}

/// An address as the value of a label, which may neither hold a colon nor begin or end with
/// a dash.
///
/// ```
/// assert_eq!(crds::keys::label_of_address("fd00::"), "fd00--0");
/// ```
pub fn label_of_address(address: &str) -> String {
    let mut label = address.replace(':', "-");
    if label.starts_with('-') {
        label.insert(0, '0');
    }
    if label.ends_with('-') {
        label.push('0');
    }
    label
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_fit_into_labels() {
        for (address, label) in
            [("10.0.0.1", "10.0.0.1"), ("", ""), ("::", "0--0"), ("::1", "0--1"), ("fd00:1::a", "fd00-1--a")]
        {
            assert_eq!(label_of_address(address), label);
        }
    }

    #[test]
    fn keys_are_distinct() {
        let distinct: std::collections::BTreeSet<_> = ALL.iter().collect();
        assert_eq!(distinct.len(), ALL.len());
    }

    #[test]
    fn provider_scopes_a_key() {
        assert_eq!(pod_key(DEFAULT_PROVIDER, "routed"), ROUTED);
        assert_eq!(pod_key("nad.ns.ovn", "routed"), "nad.ns.ovn.kubernetes.io/routed");
        assert_eq!(provider_network_key("pn", "ready"), "pn.provider-network.kubernetes.io/ready");
    }
}
