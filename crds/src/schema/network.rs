//! Definitions of Subnet, IP, IPPool, Vpc, ProviderNetwork, Vlan and Vip.

use serde_json::json;

use super::*;
use crate::object::Kind;

/// Interface names: up to 15 characters, no slash, no blank.
const INTERFACE: &str = r"[^/\s]+";

pub(super) fn subnet() -> Definition {
    let spec = object([
        ("default", flag().about("Subnet of namespaces that have no other.")),
        (
            "vpc",
            text().about("Owning VPC, ovn-cluster by default. A change waits until no address is in use."),
        ),
        ("protocol", text().about("IPv4, IPv6, Dual or Mac, derived from cidrBlock.")),
        ("namespaces", texts().about("Namespaces bound by name.")),
        ("namespaceSelectors", list(label_selector()).about("Namespaces bound by label.")),
        ("cidrBlock", text().about("One CIDR per family, comma separated.")),
        ("gateway", address().about("One address per family, comma separated; the first usable by default.")),
        ("excludeIps", texts().about("Addresses, CIDRs or ranges a..b that are never chosen dynamically.")),
        ("provider", text().about("Provider, ovn by default.")),
        (
            "gatewayType",
            text().keywords(&["distributed", "centralized"]).about("distributed or centralized."),
        ),
        ("gatewayNode", text().about("Gateway nodes of a centralized subnet: n1,n2 or n1:ip,n2:ip.")),
        ("gatewayNodeSelectors", list(label_selector()).about("Used when gatewayNode is empty.")),
        ("natOutgoing", flag().about("Nodes translate the source of traffic that leaves the cluster.")),
        ("externalEgressGateway", address().about("Next hop(s) of leaving traffic, instead of natOutgoing.")),
        (
            "policyRoutingPriority",
            int().range(1, 32765).about("Priority of the nodes' ip rule for externalEgressGateway."),
        ),
        // 252 to 255 are the kernel's own tables.
        (
            "policyRoutingTableID",
            int()
                .range(1, 2_147_483_647)
                .none_of(json!([252, 253, 254, 255]))
                .about("Routing table for externalEgressGateway."),
        ),
        ("mtu", int().range(68, 65535).about("MTU of pods, derived by default.")),
        ("private", flag().about("Exchange no traffic with other subnets or the outside.")),
        ("allowSubnets", texts().about("CIDRs that a private subnet may exchange traffic with.")),
        ("vlan", text().about("Vlan; makes it an underlay subnet.")),
        ("vips", list(address()).about("Virtual addresses.")),
        ("logicalGateway", flag().about("Underlay subnet whose gateway is a logical router port.")),
        ("disableGatewayCheck", flag().about("Pods start without waiting for a reply from the gateway.")),
        ("disableInterConnection", flag().about("Do not announce it to interconnected clusters.")),
        ("enableDHCP", flag().about("OVN answers DHCP.")),
        ("dhcpV4Options", text().about("DHCPv4 options: name=value, comma separated.")),
        ("dhcpV6Options", text().about("DHCPv6 options: name=value, comma separated.")),
        ("enableIPv6RA", flag().about("OVN sends router advertisements.")),
        ("ipv6RAConfigs", text().about("Settings of router advertisements: name=value, comma separated.")),
        (
            "acls",
            list(object([
                (
                    "direction",
                    text()
                        .only_keywords(&["from-lport", "to-lport"])
                        .about("from-lport filters what a port sends, to-lport what it receives."),
                ),
                ("priority", int().range(0, 32767).about("The highest matching priority decides.")),
                ("match", text().verbatim().about("OVN match expression.")),
                (
                    "action",
                    text()
                        .only_keywords(&[
                            "allow",
                            "allow-related",
                            "allow-stateless",
                            "drop",
                            "reject",
                            "pass",
                        ])
                        .about("allow, allow-related, allow-stateless, drop, reject or pass."),
                ),
            ]))
            .max_items(LONG_LIST)
            .about("OVN ACLs on the subnet's logical switch."),
        ),
        ("allowEWTraffic", flag().about("With acls: allow traffic within the subnet.")),
        (
            "natOutgoingPolicyRules",
            list(nat_rule([])).max_items(LONG_LIST).about("Exceptions to natOutgoing. The first match wins."),
        ),
        ("u2oInterconnection", flag().about("Route between this underlay subnet and the overlay.")),
        (
            "u2oInterconnectionIP",
            text().about("The router's address in this underlay subnet; allocated by default."),
        ),
        (
            "u2oFeatures",
            object([("overlayOnlyRouting", flag().about("OVN routes only to overlay subnets."))])
                .about("Options of u2oInterconnection."),
        ),
        ("enableLb", flag().about("Attach the VPC's load balancers.")),
        ("enableEcmp", flag().about("Spread outbound traffic over all gateway nodes.")),
        ("enableMulticastSnoop", flag().about("IGMP and MLD snooping. The querier takes one address.")),
        (
            "enableExternalLBAddress",
            flag().about("OVN serves LoadBalancer addresses in this underlay subnet."),
        ),
        ("routeTable", text().about("Route table of the subnet's router port.")),
        ("nodeNetwork", text().about("Node network that carries this subnet's tunnels.")),
    ]);
    let status = object([
        ("conditions", conditions()),
        ("acceptedSpec", accepted_spec()),
        ("v4availableIPs", number()),
        ("v4availableIPrange", text()),
        ("v4usingIPs", number()),
        ("v4usingIPrange", text()),
        ("v6availableIPs", number()),
        ("v6availableIPrange", text()),
        ("v6usingIPs", number()),
        ("v6usingIPrange", text()),
        ("activateGateway", text()),
        ("dhcpV4OptionsUUID", text()),
        ("dhcpV6OptionsUUID", text()),
        ("u2oInterconnectionIP", text()),
        ("u2oInterconnectionMAC", text()),
        ("u2oInterconnectionVPC", text()),
        ("mcastQuerierIP", text()),
        ("mcastQuerierMAC", text()),
        ("natOutgoingPolicyRules", list(nat_rule([("ruleID", text())])).max_items(LONG_LIST)),
    ]);
    let spec = spec.with_fields_of::<added::PoolFields>();
    let mut definition = Definition::new(crate::Subnet::INFO, spec).status(status).columns([
        column("Provider", ".spec.provider"),
        column("Vpc", ".spec.vpc"),
        column("Vlan", ".spec.vlan"),
        column("Protocol", ".spec.protocol"),
        column("CIDR", ".spec.cidrBlock"),
        column("Private", ".spec.private").typed("boolean"),
        column("NAT", ".spec.natOutgoing").typed("boolean"),
        column("Default", ".spec.default").typed("boolean"),
        column("GatewayType", ".spec.gatewayType"),
        column("V4Used", ".status.v4usingIPs").typed("number"),
        column("V4Available", ".status.v4availableIPs").typed("number"),
        column("V6Used", ".status.v6usingIPs").typed("number"),
        column("V6Available", ".status.v6availableIPs").typed("number"),
        column("ExcludeIPs", ".spec.excludeIps"),
        column("U2OInterconnectionIP", ".status.u2oInterconnectionIP"),
    ]);
    // OVN identifiers made from the name can't begin with a digit.
    definition.metadata =
        Some(object([("name", text().rule("self.matches('^[^0-9]')", "must not start with a digit"))]));
    definition
}

fn accepted_spec() -> Schema {
    foreign_object()
        .about("The last spec that passed validation. It stays in effect while an edit is rejected.")
}

fn nat_rule(more: impl IntoIterator<Item = (&'static str, Schema)>) -> Schema {
    let fields = [
        (
            "action",
            text().only_keywords(&["nat", "forward"]).about("nat translates the source, forward keeps it."),
        ),
        (
            "match",
            object([
                ("srcIPs", text().about("Source addresses and CIDRs, comma separated.")),
                ("dstIPs", text().about("Destination addresses and CIDRs, comma separated.")),
            ])
            .about("Packets that the rule applies to."),
        ),
    ];
    object(fields.into_iter().chain(more))
}

pub(super) fn ip() -> Definition {
    let spec = object([
        ("podName", text().about("Pod or virtual machine; node for a node's port.")),
        ("namespace", text().about("Namespace of the pod.")),
        ("subnet", text().about("Subnet of the addresses.")),
        ("attachSubnets", texts().about("Further subnets, as Kube-OVN records them.")),
        ("nodeName", text().about("Node of the pod.")),
        ("ipAddress", text().about("Both addresses, comma separated.")),
        ("v4IpAddress", text().about("IPv4 address.")),
        ("v6IpAddress", text().about("IPv6 address.")),
        ("attachIps", texts().about("Addresses in attachSubnets.")),
        ("macAddress", text().about("MAC address.")),
        ("attachMacs", texts().about("MAC addresses in attachSubnets.")),
        ("containerID", text().about("Unused.")),
        ("podType", text().about("Empty, StatefulSet or VirtualMachine.")),
    ]);
    Definition::new(crate::Ip::INFO, spec).columns([
        column("V4IP", ".spec.v4IpAddress"),
        column("V6IP", ".spec.v6IpAddress"),
        column("Mac", ".spec.macAddress"),
        column("Node", ".spec.nodeName"),
        column("Subnet", ".spec.subnet"),
    ])
}

pub(super) fn ippool() -> Definition {
    let spec = object([
        ("subnet", text().about("Subnet the addresses are of.").immutable()),
        ("namespaces", texts().set().about("Pods of these namespaces must use the pool.")),
        ("ips", texts().set().about("Addresses, ranges a..b or CIDRs. May be empty with preAllocate.")),
        ("size", int().range(0, 4_294_967_295).about("Most addresses in use at once; 0 is no limit.")),
        (
            "preAllocate",
            flag().about("Choose free addresses of the subnet until there are size, and write them to ips."),
        ),
        (
            "enableAddressSet",
            flag().default(false).about("Keep an OVN address set with the pool's addresses."),
        ),
    ])
    .required(&["subnet"]);
    let status = object([
        ("conditions", conditions()),
        ("acceptedSpec", accepted_spec()),
        ("v4AvailableIPs", number()),
        ("v4AvailableIPRange", text()),
        ("v4UsingIPs", number()),
        ("v4UsingIPRange", text()),
        ("v6AvailableIPs", number()),
        ("v6AvailableIPRange", text()),
        ("v6UsingIPs", number()),
        ("v6UsingIPRange", text()),
    ]);
    let spec = spec.with_fields_of::<added::PoolFields>();
    Definition::new(crate::IpPool::INFO, spec).status(status).columns([
        column("Subnet", ".spec.subnet"),
        column("enableAddressSet", ".spec.enableAddressSet").typed("boolean"),
        column("IPs", ".spec.ips"),
        column("V4Used", ".status.v4UsingIPs").typed("number"),
        column("V4Available", ".status.v4AvailableIPs").typed("number"),
        column("V6Used", ".status.v6UsingIPs").typed("number"),
        column("V6Available", ".status.v6AvailableIPs").typed("number"),
    ])
}

pub(super) fn vpc() -> Definition {
    let bfd_port = object([
        ("enabled", flag().default(false).about("Create the port.")),
        ("ip", text().about("One address per family, comma separated.")),
        ("nodeSelector", label_selector().about("Nodes that may host the port; at most three without.")),
    ])
    .rule("self.enabled == false || (has(self.ip) && self.ip != '')", "An enabled BFD port needs an ip.");
    let spec = object([
        ("defaultSubnet", text().about("Subnet annotated first on the VPC's namespaces.")),
        ("namespaces", texts().about("Namespaces that may use the VPC.")),
        (
            "staticRoutes",
            list(object([
                (
                    "policy",
                    text().keywords(&["policyDst", "policySrc"]).about("policyDst (default) or policySrc."),
                ),
                ("cidr", text().about("Destination, or source with policySrc.")),
                ("nextHopIP", address().about("Next hop.")),
                (
                    "ecmpMode",
                    text()
                        .keywords(&["ecmp_symmetric_reply"])
                        .about("ecmp_symmetric_reply lets several routes share a destination."),
                ),
                ("bfdId", text().about("UUID of the BFD row that watches the next hop.")),
                ("routeTable", text().about("Route table; the main one by default.")),
            ]))
            .about("Routes of the VPC's router."),
        ),
        (
            "policyRoutes",
            list(object([
                (
                    "priority",
                    int().range(0, 32767).about("The highest matching priority decides. Use 2 or more."),
                ),
                ("match", text().verbatim().about("OVN match expression.")),
                (
                    "action",
                    text().keywords(&["allow", "drop|deny", "reroute"]).about("allow, drop or reroute."),
                ),
                ("nextHopIP", address().about("Next hops of reroute, comma separated.")),
            ]))
            .about("Router policies, which apply after the routes."),
        ),
        (
            "vpcPeerings",
            list(object([
                ("remoteVpc", text().about("The other VPC.")),
                ("localConnectIP", text().about("This side's address on the connection, as a CIDR.")),
            ]))
            .about("Connections to other VPCs, which must list this one too."),
        ),
        ("enableExternal", flag().about("Connect to the default external subnet.")),
        ("extraExternalSubnets", texts().about("External subnets to connect to.")),
        ("enableBfd", flag().about("Watch the external gateway nodes with BFD.")),
        ("bfdPort", bfd_port.about("Kube-OVN's router port for BFD, which cannot be newly enabled. A gateway's bfd works without it.")),
    ]);
    let status = object([
        ("conditions", conditions()),
        ("acceptedSpec", accepted_spec()),
        ("standby", flag()),
        ("default", flag()),
        ("defaultLogicalSwitch", text()),
        ("router", text()),
        ("tcpLoadBalancer", text()),
        ("tcpSessionLoadBalancer", text()),
        ("udpLoadBalancer", text()),
        ("udpSessionLoadBalancer", text()),
        ("sctpLoadBalancer", text()),
        ("sctpSessionLoadBalancer", text()),
        ("subnets", texts()),
        ("vpcPeerings", texts()),
        ("enableExternal", flag()),
        ("extraExternalSubnets", texts()),
        ("enableBfd", flag()),
        ("bfdPort", object([("name", text()), ("ip", text()), ("nodes", texts())])),
    ]);
    let spec = spec.with_fields_of::<added::VpcFields>().refuse_new(
        "self.?bfdPort.?enabled.orValue(false)",
        "bfdPort has no effect, since OVN runs no session on that port; remove it, and set bfd on the gateway",
    );
    Definition::new(crate::Vpc::INFO, spec).status(status).columns([
        column("EnableExternal", ".status.enableExternal").typed("boolean"),
        column("EnableBfd", ".status.enableBfd").typed("boolean"),
        column("Standby", ".status.standby").typed("boolean"),
        column("Subnets", ".status.subnets"),
        column("ExtraExternalSubnets", ".status.extraExternalSubnets"),
        column("Namespaces", ".spec.namespaces"),
        column("DefaultSubnet", ".status.defaultLogicalSwitch"),
        age("Age"),
    ])
}

pub(super) fn provider_network() -> Definition {
    let interface =
        || text().max_length(15).shaped(INTERFACE, "must be an interface name without spaces or slashes");
    let vlan_interface = text()
        .max_length(48)
        .shaped(r"[a-zA-Z0-9_-]+\.[0-9]{1,4}", "must be INTERFACE.VLAN, such as eth1.100");
    let spec = object([
        ("defaultInterface", interface().about("NIC on nodes that customInterfaces doesn't name.")),
        (
            "customInterfaces",
            list(object([
                ("interface", interface().about("NIC.")),
                ("nodes", texts().about("Nodes that use it.")),
            ]))
            .max_items(LONG_LIST)
            .about("NICs of particular nodes."),
        ),
        ("nodeSelector", label_selector().about("Member nodes; excludeNodes is ignored then.")),
        ("excludeNodes", texts().about("Nodes that are not on this network.")),
        ("exchangeLinkName", flag().about("Swap the names of NIC and bridge.")),
        (
            "autoCreateVlanSubinterfaces",
            flag().about("Create a VLAN interface, such as eth1.100, that is named as the NIC but missing."),
        ),
        (
            "preserveVlanInterfaces",
            flag().about("Move the addresses and routes of the NIC's VLAN interfaces to the bridge."),
        ),
        (
            "vlanInterfaces",
            list(vlan_interface).max_items(LONG_LIST).about("VLAN interfaces to keep working."),
        ),
    ])
    .required(&["defaultInterface"]);
    let mut per_node = condition_fields();
    per_node.push(("node", text()));
    let status = object([
        ("ready", flag()),
        ("readyNodes", texts()),
        ("notReadyNodes", texts()),
        ("vlans", texts()),
        ("conditions", list(object(per_node))),
    ]);
    let mut definition = Definition::new(crate::ProviderNetwork::INFO, spec).status(status).columns([
        column("DefaultInterface", ".spec.defaultInterface"),
        column("Ready", ".status.ready").typed("boolean"),
    ]);
    // The bridge is br-<name>: an interface name, and br-int is OVN's.
    definition.metadata = Some(object([("name", text().max_length(12).none_of(json!(["int"])))]));
    definition
}

pub(super) fn vlan() -> Definition {
    let spec = object([
        ("id", int().range(0, 4095).about("VLAN id, 0 is untagged.")),
        ("provider", text().about("ProviderNetwork.")),
        ("vlanId", int().about("Old name of id.")),
        ("providerInterfaceName", text().about("Old name of provider.")),
    ])
    .required(&["provider"]);
    let status = object([("subnets", texts()), ("conflict", flag()), ("conditions", conditions())]);
    Definition::new(crate::Vlan::INFO, spec).status(status).columns([
        column("ID", ".spec.id"),
        column("Provider", ".spec.provider"),
        column("conflict", ".status.conflict").typed("boolean"),
    ])
}

pub(super) fn vip() -> Definition {
    let spec = object([
        ("namespace", text().about("Namespace whose pods may carry it.")),
        ("subnet", text().about("Subnet of the address.")),
        (
            "type",
            text()
                .keywords(&["switch_lb_vip", "kube_host_vm_vip"])
                .about("Empty, switch_lb_vip or kube_host_vm_vip."),
        ),
        ("v4ip", address().about("IPv4 address; allocated by default.")),
        ("v6ip", address().about("IPv6 address; allocated by default.")),
        ("macAddress", text().about("MAC address; generated by default.")),
        ("selector", texts().about("key:value pairs that select pods.")),
        (
            "attachSubnets",
            texts().about(
                "With switch_lb_vip: further subnets whose pods can use the SwitchLBRules of this address.",
            ),
        ),
    ]);
    let status = object([
        ("type", text()),
        ("v4ip", text()),
        ("v6ip", text()),
        ("mac", text()),
        ("selector", texts()),
        ("conditions", conditions()),
    ]);
    Definition::new(crate::Vip::INFO, spec).status(status).columns([
        column("Namespace", ".spec.namespace"),
        column("V4IP", ".status.v4ip"),
        column("V6IP", ".status.v6ip"),
        column("Mac", ".status.mac"),
        column("Subnet", ".spec.subnet"),
        column("Type", ".status.type"),
    ])
}
