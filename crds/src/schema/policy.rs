//! Definitions of SecurityGroup, QoSPolicy and DNSNameResolver.

use super::*;
use crate::object::Kind;

/// A decimal number written as text.
const DECIMAL: &str = r"[0-9]+(\.[0-9]+)?";
/// Fully qualified names with an optional wildcard label in front.
const DNS_NAME: &str = r"(\*\.)?([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\.){2,}";

pub(super) fn security_group() -> Definition {
    let port = || int().range(0, 65535);
    let rules = || {
        let rule = object([
            ("ipVersion", text().keywords(&["ipv4", "ipv6"]).about("ipv4 or ipv6.")),
            ("protocol", text().keywords(&["all", "icmp", "tcp", "udp"]).about("all, icmp, tcp or udp.")),
            ("priority", int().range(1, 16384).about("1 is strongest.")),
            ("remoteType", text().keywords(&["address", "securityGroup"]).about("address or securityGroup.")),
            ("remoteAddress", text().about("Address or CIDR of the other end.")),
            ("remoteSecurityGroup", text().about("SecurityGroup of the other end.")),
            ("portRangeMin", port().about("First destination port.")),
            ("portRangeMax", port().about("Last destination port.")),
            ("localAddress", text().about("The member's own address or CIDR.")),
            ("sourcePortRangeMin", port().about("First source port.")),
            ("sourcePortRangeMax", port().about("Last source port.")),
            ("policy", text().keywords(&["allow", "drop|deny", "pass"]).about("allow, drop or pass.")),
        ]);
        list(rule.closed()).max_items(LONG_LIST)
    };
    let spec = object([
        ("ingressRules", rules().about("Rules for traffic to members.")),
        ("egressRules", rules().about("Rules for traffic from members.")),
        ("allowSameGroupTraffic", flag().about("Members may talk to each other.")),
        ("tier", int().range(0, 1).about("A group of tier 1 sees only what one of tier 0 passes.")),
    ]);
    let status = object([
        ("portGroup", text()),
        ("allowSameGroupTraffic", flag()),
        ("ingressMd5", text()),
        ("egressMd5", text()),
        ("ingressLastSyncSuccess", flag()),
        ("egressLastSyncSuccess", flag()),
        ("conditions", conditions()),
    ]);
    let spec = spec.with_fields_of::<added::SecurityGroupFields>();
    Definition::new(crate::SecurityGroup::INFO, spec).status(status)
}

pub(super) fn qos_policy() -> Definition {
    let decimal =
        || text().max_length(32).shaped(DECIMAL, "must be a number without a unit, such as 10 or 0.5");
    let fields = || {
        let rule = object([
            ("name", text().about("Name of the rule.")),
            ("interface", text().about("Interface in the gateway's pod: eth0 or net1.")),
            ("rateMax", decimal().about("Mbit/s.")),
            ("burstMax", decimal().about("Megabytes.")),
            ("priority", int().about("A packet counts against the matching rule with the lowest priority.")),
            ("direction", text().keywords(&["ingress", "egress"]).about("ingress or egress.")),
            ("matchType", text().keywords(&["ip"]).about("ip.")),
            ("matchValue", text().about("src <cidr> or dst <cidr>.")),
        ])
        .required(&["name"]);
        [
            ("shared", flag().about("May be bound more than once.")),
            ("bindingType", text().keywords(&["EIP", "NATGW"]).about("EIP or NATGW.")),
            ("bandwidthLimitRules", list(rule).max_items(LONG_LIST).about("Limits.")),
        ]
    };
    let status = object(fields().into_iter().chain([("conditions", conditions())]));
    Definition::new(crate::QosPolicy::INFO, object(fields()))
        .status(status)
        .columns([column("Shared", ".spec.shared"), column("BindingType", ".spec.bindingType")])
}

pub(super) fn dns_name_resolver() -> Definition {
    let name =
        text().max_length(254).shaped(DNS_NAME, "must be a lower-case domain name with a trailing dot");
    let spec = object([("name", name.about("Name with a trailing dot, may begin with *.").immutable())])
        .required(&["name"]);
    let address = object([("ip", text()), ("ttlSeconds", int32()), ("lastLookupTime", text())]).required(&[
        "ip",
        "ttlSeconds",
        "lastLookupTime",
    ]);
    let resolved = object([
        ("conditions", conditions()),
        ("dnsName", text().max_length(254)),
        ("resolvedAddresses", list(address)),
        ("resolutionFailures", int32()),
    ])
    .required(&["dnsName", "resolvedAddresses"]);
    Definition::new(crate::DnsNameResolver::INFO, spec).status(object([("resolvedNames", list(resolved))]))
}
