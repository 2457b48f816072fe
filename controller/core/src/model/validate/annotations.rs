//! Annotations under Weir's prefix that have no effect, because they are misspelt or on the wrong kind.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crds::keys::{self, PREFIX};

use super::{excerpt, fields, summary};
use crate::model::compiled::Kind;
use crate::model::resource::Resource;
use crate::model::watched::Meta;

/// The annotations that users set, with the kinds that have them. A key that Weir writes is admitted on any kind.
const SETTINGS: &[(&str, &[Kind])] = {
    use Kind::*;
    &[
        ("aaps activation_strategy default_route dhcp-v4-options dhcp-v6-options vip", &[Pod]),
        ("layer2_forward mirror north_gateway port_security port_vips routes security_groups snat", &[Pod]),
        ("jitter latency limit loss", &[Pod]),
        ("eip ip_retain", &[Pod, Ip]),
        ("ip_address mac_address ingress_rate egress_rate ingress_burst egress_burst", &[Pod, Node]),
        ("ip_family", &[Pod, Vip]),
        ("ip_pool", &[Pod, Namespace, Vip]),
        ("conntrack_limit", &[Pod, Namespace]),
        ("logical_switch logical_router", &[Pod, Node, Namespace, Service, SwitchLbRule, RouterLbRule]),
        ("node_networks tunnel_interface", &[Node]),
        (
            "audit",
            &[Namespace, NetworkPolicy, AdminNetworkPolicy, BaselineAdminNetworkPolicy, ClusterNetworkPolicy],
        ),
        (
            "acl_log_meter_rate enable_log log_acl_actions",
            &[NetworkPolicy, AdminNetworkPolicy, BaselineAdminNetworkPolicy, ClusterNetworkPolicy],
        ),
        ("network_policy_enforcement network_policy_for", &[NetworkPolicy]),
        (
            "attachmentprovider load_balancer_ips load_balancer_pool service_external_ip_from_subnet",
            &[Service],
        ),
        ("load_balancer_sharing_key", &[Service]),
        ("service_health_check", &[SwitchLbRule, RouterLbRule, Service]),
        ("bgp", &[Subnet, Pod, Service, IptablesEip, OvnEip]),
        ("bgp_export bgp_import", &[Kind::BgpConf, VpcNatGateway]),
        ("vpc", &[Kind::BgpConf, Kind::EvpnConf, Service, SwitchLbRule, RouterLbRule, Vip]),
        ("node_selector", &[Subnet, IpPool, Kind::BgpConf]),
        ("closed load_balancer_auto", &[Subnet, IpPool]),
        ("load_balancer load_balancer_interface", &[Subnet, IpPool, Vip]),
        ("namespaces", &[Subnet, IpPool, SecurityGroup]),
        ("vpc_namespaces", &[Vpc]),
        // These are labels.
        ("external-gw ic-gw isolation load-balancer ovs_dp_type subnet", &[]),
    ]
};

/// Keys beyond [`keys::ALL`] that the chart, the CLI, the controller or Kube-OVN writes.
const WRITTEN: &str = "cni-configuration migration-backup-dir nb-holders nb-member nb-source nodes-first \
    sb-holders sb-member sb-source tls-updated uninstalling \
    load_balancer_assigned vpc_cidrs vpc_eip vpc_nat vpc_nat_gw_init";

/// All known names without the prefix, and the kinds of those that are settings.
static KNOWN: LazyLock<BTreeMap<&str, Option<&[Kind]>>> = LazyLock::new(|| {
    let all = keys::ALL.iter().filter_map(|key| key.strip_prefix(PREFIX)).chain(WRITTEN.split(' '));
    let mut known: BTreeMap<_, _> = all.map(|name| (name, None)).collect();
    for (names, kinds) in SETTINGS {
        known.extend(names.split(' ').map(|name| (name, Some(*kinds))));
    }
    known
});

/// A warning about the annotations of an object.
pub(crate) fn ineffective(kind: Kind, meta: &Meta) -> Option<String> {
    let names = meta.annotations.iter().filter_map(|(key, _)| key.strip_prefix(PREFIX));
    // An object can have thousands of annotations, and the search for a likely spelling is slow.
    summary(&Vec::from_iter(names.filter_map(|name| warning(kind, name)).take(8)))
}

fn warning(kind: Kind, name: &str) -> Option<String> {
    // A suffix after a dot names one of a pod's interfaces.
    let stem = if kind == Kind::Pod { name.split('.').next()? } else { name };
    let problem = match KNOWN.get(stem) {
        Some(None) => return None,
        Some(Some(kinds)) if kinds.contains(&kind) => return None,
        Some(Some([])) => "it is a label".to_owned(),
        Some(Some(kinds)) => {
            let kinds: Vec<_> = kinds.iter().map(|kind| Resource::of(*kind).name).collect();
            format!("it applies only to {}", kinds.join(", "))
        }
        None => "it is unknown".to_owned(),
    };
    let settings =
        SETTINGS.iter().filter(|(_, kinds)| kinds.contains(&kind)).flat_map(|(names, _)| names.split(' '));
    let likely = ovn_syntax::closest(name, settings).map(|name| format!("{PREFIX}{name}"));
    let likely = likely.or_else(|| Some(format!("spec.{}", fields::closest(kind, name)?)));
    let hint = likely.map(|likely| format!(" (did you mean {likely}?)")).unwrap_or_default();
    Some(format!("annotation {PREFIX}{} has no effect: {problem}{hint}", excerpt(name, 64)))
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case(Kind::BgpConf, "bgp-import", "/bgp_import?")]
    #[case(Kind::IpPool, "load-balancer", "/load_balancer?")]
    #[case(Kind::IpPool, "load-balancer-auto", "/load_balancer_auto?")]
    #[case(Kind::Service, "load-balancer-ips", "/load_balancer_ips?")]
    #[case(Kind::Service, "load_balancer_ip", "/load_balancer_ips?")]
    #[case(Kind::HostFirewall, "audit", "spec.audit?")]
    #[case(Kind::Namespace, "isolation", "is a label")]
    #[case(Kind::Service, "security_groups", "only to Pod")]
    fn a_warning_names_the_likely_intent(#[case] kind: Kind, #[case] name: &str, #[case] words: &str) {
        let message = warning(kind, name).unwrap();
        assert!(message.contains(words), "{message}");
    }

    #[test]
    fn stored_clusters_get_no_warning() {
        let states = std::fs::read_dir("../tests/stored").unwrap();
        for state in states.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()) {
            let text = std::fs::read(state.join("objects.json")).unwrap();
            for object in serde_json::from_slice::<Vec<serde_json::Value>>(&text).unwrap() {
                let kind = Resource::find(object["kind"].as_str().unwrap()).unwrap().kind;
                let annotations = object["metadata"]["annotations"].as_object().into_iter().flatten();
                for name in annotations.filter_map(|(key, _)| key.strip_prefix(PREFIX)) {
                    assert_eq!(warning(kind, name), None, "{kind:?} in {state:?}");
                }
            }
        }
    }
}
