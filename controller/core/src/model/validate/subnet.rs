//! Checks of a normalised Subnet spec.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::{SubnetSpec, net};
use ipnet::IpNet;
use ovn_syntax::{DhcpOptions, Family, Match, RaConfigs};

use super::Problem;
use crate::model::projected::is_ovn_provider;

/// The reason of conditions and events about a wrong spec.
pub(crate) const INVALID: &str = "ValidateLogicalSwitchFailed";
/// The same for a wrong entry of `acls`.
pub(crate) const INVALID_ACL: &str = "SetLogicalSwitchAclsFailed";
/// A subnet's name is a label key and value of its IP objects.
pub(crate) const MAX_LABEL: usize = 63;

pub(crate) fn reason(problem: &Problem) -> &'static str {
    if problem.is_in("acls") { INVALID_ACL } else { INVALID }
}

pub(crate) fn problems(name: &str, spec: &SubnetSpec) -> Vec<Problem> {
    let mut problems = Vec::from_iter(super::too_long(&[
        ("excludeIps", spec.exclude_ips.len()),
        ("acls", spec.acls.len()),
        ("allowSubnets", spec.allow_subnets.len()),
        ("vips", spec.vips.len()),
        ("namespaces", spec.namespaces.len()),
        ("natOutgoingPolicyRules", spec.nat_outgoing_policy_rules.len()),
    ]));
    let texts = simple(name, spec).chain(lists(spec)).chain(options(spec));
    problems.extend(texts.chain(egress_gateway(spec)).chain(interconnection(spec)).map(Problem::from));
    problems.extend(acls(spec).filter_map(Result::err));
    problems
}

fn simple(name: &str, spec: &SubnetSpec) -> impl Iterator<Item = String> {
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    let gateway = net::parse_dual_ips(&spec.gateway).unwrap_or_default().v4;
    let routed = is_ovn_provider(&spec.provider) && (spec.vlan.is_empty() || spec.logical_gateway);
    [
        (name.len() > MAX_LABEL)
            .then(|| format!("the name is longer than {MAX_LABEL} characters; rename the subnet")),
        (spec.vpc == name)
            .then(|| format!("the subnet has the same name as its Vpc {name}; rename the subnet")),
        (!matches!(&*spec.gateway_type, "" | "distributed" | "centralized"))
            .then(|| format!("gatewayType {:?} is unknown; use distributed or centralized", spec.gateway_type)),
        (spec.mtu != 0 && spec.mtu < 1280 && nets.v6.is_some())
            .then(|| format!("mtu {} is below 1280, the minimum for IPv6; raise or remove it", spec.mtu)),
        nets.v4.filter(|net| routed && net.prefix_len() > 30).map(|net| {
            format!("cidrBlock {net} is too small: OVN drops packets from the broadcast address; use a /30 or larger")
        }),
        nets.v4
            .filter(|net| net.prefix_len() <= 30 && gateway == Some(net.broadcast()))
            .map(|net| format!("gateway {} is the broadcast address of {net}; choose another", net.broadcast())),
    ]
    .into_iter()
    .flatten()
.chain(nets.iter().find_map(crds::protected::unusable).map(|why| format!("cidrBlock {why}; choose another CIDR")))
}

fn lists(spec: &SubnetSpec) -> Vec<String> {
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    let gateways = net::parse_dual_ips(&spec.gateway).unwrap_or_default();
    let mut problems = Vec::new();
    for text in spec.allow_subnets.iter().filter(|text| text.parse::<IpNet>().is_err()) {
        problems.push(format!("allowSubnets: {text:?} is not a CIDR such as 10.0.0.0/8"));
    }
    for text in &spec.vips {
        match text.parse::<IpAddr>().ok().filter(|ip| nets.contains(ip)) {
            None => problems
                .push(format!("vips: {text:?} is not an address inside cidrBlock {}", spec.cidr_block)),
            Some(ip) if gateways.iter().any(|gateway| gateway == ip) => {
                problems.push(format!("vips: {text} is the gateway; choose another address"));
            }
            Some(_) => {}
        }
    }
    for rule in &spec.nat_outgoing_policy_rules {
        let (sources, destinations) = (&rule.r#match.src_ips, &rule.r#match.dst_ips);
        let parts =
            sources.split(',').chain(destinations.split(',')).map(str::trim).filter(|part| !part.is_empty());
        let families: Option<BTreeSet<bool>> =
            parts.map(|part| Some(prefix(part)?.addr().is_ipv4())).collect();
        if families.is_none_or(|families| families.len() > 1) || !matches!(&*rule.action, "nat" | "forward") {
            problems.push(format!(
                "natOutgoingPolicyRules (srcIPs {sources:?}, dstIPs {destinations:?}): a rule needs addresses or \
                 CIDRs of one family, and action nat or forward"
            ));
        }
    }
    problems
}

/// A CIDR, or an address as a host prefix.
pub(crate) fn prefix(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

fn options(spec: &SubnetSpec) -> Vec<String> {
    let mut fields = Vec::new();
    if spec.enable_dhcp {
        fields.push(("dhcpV4Options", DhcpOptions::parse(Family::V4, &spec.dhcp_v4_options).1));
        fields.push(("dhcpV6Options", DhcpOptions::parse(Family::V6, &spec.dhcp_v6_options).1));
    }
    if spec.enable_ipv6_ra {
        fields.push(("ipv6RAConfigs", RaConfigs::parse(&spec.ipv6_ra_configs).1));
    }
    fields
        .iter()
        .flat_map(|(field, errors)| errors.iter().map(move |error| format!("{field}: {error}")))
        .collect()
}

/// The parsed match of each entry of `acls`, or what is wrong with the entry.
pub(crate) fn acls(spec: &SubnetSpec) -> impl Iterator<Item = Result<Match, Problem>> {
    let mut seen = BTreeSet::new();
    spec.acls.iter().enumerate().map(move |(index, acl)| {
        let checked = check_acl(acl).and_then(|matching| {
            if seen.insert((&acl.direction, acl.priority, matching.to_string())) {
                Ok(matching)
            } else {
                Err("an earlier entry has the same direction, priority and match".into())
            }
        });
        checked.map_err(|error| {
            Problem::entry(
                "acls",
                index,
                &format!("priority {}, match {:?}", acl.priority, acl.r#match.trim()),
                error,
            )
        })
    })
}

fn check_acl(acl: &crds::Acl) -> Result<Match, String> {
    if !matches!(&*acl.direction, "from-lport" | "to-lport") {
        return Err(format!("direction {:?} is unknown; use from-lport or to-lport", acl.direction));
    }
    if !matches!(&*acl.action, "allow" | "allow-related" | "allow-stateless" | "drop" | "reject" | "pass") {
        return Err(format!(
            "action {:?} is unknown; use allow, allow-related, allow-stateless, drop, reject or pass",
            acl.action
        ));
    }
    super::priority(acl.priority)?;
    let matching = Match::parse(&acl.r#match).map_err(|error| error.to_string())?;
    // These actions commit the connection. OVS refuses a flow that commits an invalid one, and with it all
    // further flow updates on every node.
    if matches!(&*acl.action, "drop" | "reject") && matching.may_require_invalid() {
        return Err(
            "OVS cannot drop or reject on ct.inv or ct_state; use !ct.inv. OVN drops invalid packets itself"
                .into(),
        );
    }
    Ok(matching)
}

fn egress_gateway(spec: &SubnetSpec) -> Option<String> {
    if spec.external_egress_gateway.is_empty() {
        return None;
    }
    if spec.nat_outgoing {
        return Some(
            "externalEgressGateway and natOutgoing are mutually exclusive; remove one of them".into(),
        );
    }
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    match net::parse_dual_ips(&spec.external_egress_gateway) {
        Err(error) => Some(format!("externalEgressGateway: {error}; use one address per family")),
        Ok(ips) if (ips.v4.is_some(), ips.v6.is_some()) != (nets.v4.is_some(), nets.v6.is_some()) => {
            Some(format!(
                "externalEgressGateway {ips} does not match the IP families of cidrBlock {}; use one \
                 address per family",
                spec.cidr_block
            ))
        }
        Ok(_) => None,
    }
}

fn interconnection(spec: &SubnetSpec) -> Option<String> {
    if spec.cidr_block.is_empty() && (spec.logical_gateway || spec.u2o_interconnection || spec.enable_dhcp) {
        return Some("logicalGateway, u2oInterconnection and enableDHCP require a cidrBlock".into());
    }
    if spec.logical_gateway && spec.u2o_interconnection {
        return Some(
            "logicalGateway and u2oInterconnection are mutually exclusive; remove one of them".into(),
        );
    }
    if spec.u2o_features.overlay_only_routing && (!spec.u2o_interconnection || spec.vlan.is_empty()) {
        return Some(
            "u2oFeatures.overlayOnlyRouting needs u2oInterconnection and vlan; set them or remove it".into(),
        );
    }
    if spec.u2o_interconnection_ip.is_empty() {
        return None;
    }
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    let gateways = net::parse_dual_ips(&spec.gateway).unwrap_or_default();
    let wanted = net::parse_dual_ips(&spec.u2o_interconnection_ip).unwrap_or_default();
    let fits = |ip: IpAddr| nets.contains(&ip) && gateways.iter().all(|gateway| gateway != ip);
    (wanted.is_empty() || !wanted.iter().all(fits)).then(|| {
        format!(
            "u2oInterconnectionIP {:?} must be inside cidrBlock {} and not the gateway; choose another address",
            spec.u2o_interconnection_ip, spec.cidr_block
        )
    })
}

#[cfg(test)]
mod tests {
    use rstest::rstest;
    use serde_json::json;

    use super::*;

    fn spec(more: serde_json::Value) -> SubnetSpec {
        let mut all = json!({
            "vpc": "ovn-cluster", "provider": "ovn", "cidrBlock": "10.16.0.0/16,fd00::/64",
            "gateway": "10.16.0.1,fd00::1", "excludeIps": ["10.16.0.1", "fd00::1"], "gatewayType": "distributed",
        });
        for (key, value) in more.as_object().unwrap() {
            all[key] = value.clone();
        }
        serde_json::from_value(all).unwrap()
    }

    #[rstest]
    #[case(json!({}))]
    #[case(json!({ "gatewayType": "centralized", "mtu": 1400, "vips": ["10.16.0.9"], "allowSubnets": ["10.0.0.0/8"] }))]
    #[case(json!({ "externalEgressGateway": "192.0.2.1,2001:db8::1" }))]
    #[case(json!({ "vlan": "v", "u2oInterconnection": true, "u2oInterconnectionIP": "10.16.0.9,fd00::9" }))]
    #[case(json!({ "natOutgoingPolicyRules": [{ "match": { "srcIPs": "10.16.0.0/24,10.16.9.9" }, "action": "nat" }] }))]
    fn good(#[case] more: serde_json::Value) {
        assert_eq!(problems("s", &spec(more)), []);
    }

    #[rstest]
    #[case(json!({ "vpc": "s" }), "rename")]
    #[case(json!({ "gatewayType": "both" }), "distributed or centralized")]
    #[case(json!({ "mtu": 1000 }), "1280")]
    #[case(json!({ "gateway": "10.16.255.255,fd00::1" }), "broadcast")]
    #[case(json!({ "cidrBlock": "10.16.0.0/31", "gateway": "10.16.0.0" }), "/30")]
    #[case(json!({ "vips": vec!["10.16.0.9"; 20_001] }), "more than 20000")]
    #[case(json!({ "enableDHCP": true, "dhcpV4Options": "lease_time=1h" }), "lease_time")]
    #[case(json!({ "acls": [{ "direction": "to-lport", "action": "drop", "match": "ip4.src = 10.0.0.1" }] }), "acls[0]")]
    #[case(json!({ "allowSubnets": ["10.0.0.0"] }), "allowSubnets")]
    #[case(json!({ "vips": ["10.17.0.9"] }), "vips")]
    #[case(json!({ "vips": ["fd00::1"] }), "gateway")]
    #[case(json!({ "externalEgressGateway": "192.0.2.1,2001:db8::1", "natOutgoing": true }), "mutually exclusive")]
    #[case(json!({ "externalEgressGateway": "192.0.2.1" }), "families")]
    #[case(json!({ "externalEgressGateway": "192.0.2.1,192.0.2.2" }), "one address per family")]
    #[case(json!({ "logicalGateway": true, "u2oInterconnection": true, "vlan": "v" }), "mutually exclusive")]
    #[case(json!({ "u2oFeatures": { "overlayOnlyRouting": true } }), "needs")]
    #[case(json!({ "u2oInterconnectionIP": "10.16.0.1" }), "not the gateway")]
    #[case(json!({ "natOutgoingPolicyRules": [{ "match": { "srcIPs": "10.0.0.1", "dstIPs": "fd00::1" }, "action": "nat" }] }), "one family")]
    #[case(json!({ "natOutgoingPolicyRules": [{ "match": { "srcIPs": "x" }, "action": "nat" }] }), "one family")]
    fn bad(#[case] more: serde_json::Value, #[case] named: &str) {
        let message = super::super::summary(&problems("s", &spec(more))).expect("refused");
        assert!(message.contains(named), "{message}");
    }
}
