//! From the watched objects to [`Inputs`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde_json::Value;

use super::default_vpc::is_here;
use super::inputs::{
    Config, Inputs, JoinInput, NatPolicy, SubnetInput, UnderlayInput, designated, is_named, prefixes, range,
};
use super::policy::ExternalEgress;
use super::probes;
use crate::host::firewall::Family;
use crate::kube::{IpView, NodeView, PodView, ServiceCidrView, SubnetView};

/// The objects and flags that a node's gateway follows from.
#[derive(Clone, Debug)]
pub(crate) struct Objects<'a> {
    /// All Subnets.
    pub(crate) subnets: Vec<&'a SubnetView>,
    /// This node.
    pub(crate) node: &'a NodeView,
    /// All nodes; this one may be among them.
    pub(crate) nodes: Vec<&'a NodeView>,
    /// All ServiceCIDRs.
    pub(crate) service_cidrs: Vec<&'a ServiceCidrView>,
    /// `--service-cluster-ip-range`: used while no ServiceCIDR is ready.
    pub(crate) service_cluster_ip_range: &'a str,
    /// `--cluster-router`: name of the default VPC.
    pub(crate) cluster_router: &'a str,
    /// `--node-switch`: name of the join subnet.
    pub(crate) node_switch: &'a str,
    /// Index and addresses of `ovn0`, once it is up.
    pub(crate) join: Option<JoinInput>,
    /// Addresses of tunnel peers from the local OVS, where known.
    pub(crate) tunnel_peers: BTreeSet<IpAddr>,
    /// From [`super::Gateway::proxy_sets`].
    pub(crate) proxy_sets: BTreeSet<String>,
    /// Pods of this node, for policy routing.
    pub(crate) pods: Vec<&'a PodView>,
    /// Their IP objects.
    pub(crate) ips: Vec<&'a IpView>,
    /// This node's labels, where a Subnet selects its gateways by labels.
    pub(crate) node_labels: BTreeMap<String, String>,
    /// UIDs of Subnets that are [still served](super::DefaultVpcTracker) although their spec points elsewhere.
    pub(crate) staying: BTreeSet<String>,
    /// Settings.
    pub(crate) config: Config,
}

impl Objects<'_> {
    fn serves(&self, subnet: &SubnetView) -> bool {
        is_here(subnet, self.cluster_router) || self.staying.contains(&subnet.uid)
    }
}

impl Inputs {
    /// Parses and selects.
    pub(crate) fn gather(objects: Objects<'_>) -> Self {
        let mut problems = Vec::new();
        let subnets: Vec<SubnetInput> = objects
            .subnets
            .iter()
            // Subnets for which Weir only does IPAM have no OVN router.
            .filter(|subnet| objects.serves(subnet))
            .map(|subnet| subnet_input(subnet, &objects, &mut problems))
            .collect();
        let ready: BTreeSet<_> = objects
            .service_cidrs
            .iter()
            .filter(|cidr| cidr.ready)
            .flat_map(|cidr| cidr.cidrs.iter().flat_map(|text| prefixes(text)))
            .collect();
        // Fall back per family: a cluster migrating to dual stack may have a ServiceCIDR for only one.
        let covered: BTreeSet<Family> = ready.iter().map(|cidr| Family::of(&cidr.addr())).collect();
        let flag = prefixes(objects.service_cluster_ip_range);
        let flag = flag.into_iter().filter(|cidr| !covered.contains(&Family::of(&cidr.addr())));
        let services = ready.iter().copied().chain(flag).collect();
        let others: Vec<_> = objects.nodes.iter().filter(|node| node.name != objects.node.name).collect();
        let other_node_ips: BTreeSet<IpAddr> =
            others.iter().flat_map(|node| node.internal_ips.iter().copied()).collect();
        let mut other_node_addresses: BTreeSet<IpAddr> =
            others.iter().flat_map(|node| crate::kube::node_networks(Some(node)).into_values()).collect();
        other_node_addresses.extend(&objects.tunnel_peers);
        // The join subnet defines the cluster's families, including during a migration to dual stack.
        let families: BTreeSet<Family> = subnets
            .iter()
            .filter(|subnet| subnet.join)
            .flat_map(|subnet| subnet.cidrs.iter().map(|cidr| Family::of(&cidr.addr())))
            .collect();
        let underlay = underlay(objects.subnets.iter().copied().filter(|subnet| subnet.is_underlay()));
        let probed =
            objects.config.probe_proxy.then(|| probes::cidrs(&objects.subnets, objects.cluster_router));
        Self {
            underlay,
            probed: probed.unwrap_or_default(),
            ipv4: families.contains(&Family::V4),
            ipv6: families.contains(&Family::V6),
            subnets,
            services,
            node_name: objects.node.name.clone(),
            node_ips: objects.node.internal_ips.clone(),
            other_node_ips,
            other_node_addresses,
            join: objects.join,
            proxy_sets: objects.proxy_sets,
            config: objects.config,
            problems,
        }
    }
}

fn subnet_input(subnet: &SubnetView, objects: &Objects<'_>, problems: &mut Vec<String>) -> SubnetInput {
    let node = &objects.node.name;
    // There is no single active gateway with ECMP, or when none is ready.
    let active = subnet.enable_ecmp || subnet.activate_gateway.is_empty() || subnet.activate_gateway == *node;
    let mut nat_policy = Vec::new();
    for (index, rule) in subnet.nat_policy_rules.iter().enumerate() {
        match NatPolicy::parse(rule) {
            Ok(rule) => nat_policy.push(rule),
            Err(why) => problems.push(format!(
                "Subnet {}: status.natOutgoingPolicyRules[{index}] is ignored: {why}",
                subnet.name
            )),
        }
    }
    SubnetInput {
        name: subnet.name.clone(),
        uid: subnet.uid.clone(),
        cidrs: prefixes(&subnet.cidr_block),
        deleting: subnet.deleting,
        underlay: subnet.is_underlay(),
        u2o: subnet.u2o_interconnection,
        enable_lb: subnet.enable_lb.unwrap_or_default(),
        validated: subnet.validated || subnet.kept.is_some(),
        nat_outgoing: subnet.nat_outgoing,
        distributed: subnet.gateway_type == "distributed",
        remote_gateway: subnet.gateway_type == "centralized" && !is_only_gateway(subnet, node),
        private_allows: subnet
            .private
            .then(|| subnet.allow_subnets.iter().flat_map(|text| prefixes(text)).collect()),
        join: subnet.name == objects.node_switch,
        egress_ips: if active { designated(&subnet.gateway_node, node) } else { Vec::new() },
        nat_policy,
        external_egress: external_egress(subnet, objects),
    }
}

/// Whether all that leaves a centralized subnet goes through this node.
fn is_only_gateway(subnet: &SubnetView, node: &str) -> bool {
    let mut listed = subnet.gateway_node.split(',').filter(|entry| !entry.trim().is_empty());
    let alone = is_named(&subnet.gateway_node, node) && listed.all(|entry| is_named(entry, node));
    alone || (!subnet.enable_ecmp && subnet.activate_gateway == node)
}

fn external_egress(subnet: &SubnetView, objects: &Objects<'_>) -> Option<ExternalEgress> {
    let gateways: Vec<IpAddr> =
        subnet.external_egress_gateway.split(',').filter_map(|ip| ip.trim().parse().ok()).collect();
    if gateways.is_empty() || subnet.nat_outgoing {
        return None;
    }
    let distributed = subnet.gateway_type == "distributed";
    let selected = || {
        subnet.gateway_node.trim().is_empty()
            && subnet.gateway_node_selectors.iter().any(|selector| selects(selector, &objects.node_labels))
    };
    // A terminating pod still sends during its grace period.
    let is_local = |ip: &IpView| objects.pods.iter().any(|pod| !pod.finished && ip.belongs_to(pod));
    let local = objects.ips.iter().filter(|ip| distributed && ip.subnet == subnet.name && is_local(ip));
    Some(ExternalEgress {
        gateways,
        table: subnet.policy_routing_table_id,
        priority: subnet.policy_routing_priority,
        gateway_here: is_named(&subnet.gateway_node, &objects.node.name) || selected(),
        local_pods: local.flat_map(|ip| ip.addresses.iter().copied()).collect(),
    })
}

/// Kubernetes' label selector; an empty one selects everything, an unknown operator nothing.
pub(crate) fn selects(selector: &Value, labels: &BTreeMap<String, String>) -> bool {
    let text =
        |value: &Value, key: &str| value.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let equal = selector
        .get("matchLabels")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .all(|(key, value)| labels.get(key).map(String::as_str) == value.as_str());
    let expressions = selector.get("matchExpressions").and_then(Value::as_array);
    equal
        && expressions.into_iter().flatten().all(|expression| {
            let label = labels.get(&text(expression, "key"));
            let values = expression.get("values").and_then(Value::as_array);
            let listed = |label: &String| {
                values.into_iter().flatten().any(|value| value.as_str() == Some(label.as_str()))
            };
            match text(expression, "operator").as_str() {
                "In" => label.is_some_and(listed),
                "NotIn" => !label.is_some_and(listed),
                "Exists" => label.is_some(),
                "DoesNotExist" => label.is_none(),
                _ => false,
            }
        })
}

/// Collects the ranges of underlay pods, and the IPs in them that no pod gets.
/// The ranges of these underlay subnets, and the hosts in them.
pub(crate) fn underlay<'a>(subnets: impl Iterator<Item = &'a SubnetView>) -> UnderlayInput {
    let mut underlay = UnderlayInput::default();
    for subnet in subnets {
        underlay.pods.extend(prefixes(&subnet.cidr_block));
        underlay.hosts.extend(prefixes(&subnet.gateway));
        underlay.hosts.extend(subnet.exclude_ips.iter().flat_map(|text| range(text)));
    }
    underlay
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gathers_the_relevant_objects() {
        let subnet = |name: &str, vpc: &str, cidr: &str| SubnetView {
            name: name.into(),
            vpc: vpc.into(),
            cidr_block: cidr.into(),
            validated: true,
            nat_outgoing: true,
            gateway_type: "centralized".into(),
            gateway_node: "n1:172.30.0.100".into(),
            ..SubnetView::default()
        };
        let default = SubnetView {
            activate_gateway: "n1".into(),
            ..subnet("ovn-default", "ovn-cluster", "10.16.0.0/16,fd00:10:16::/112")
        };
        let join = SubnetView { activate_gateway: "n2".into(), ..subnet("join", "", "100.64.0.0/16") };
        let custom = subnet("custom", "vpc1", "10.99.0.0/16");
        let node = |name: &str, ip: &str, networks: &str| NodeView {
            name: name.into(),
            internal_ips: vec![ip.parse().unwrap()],
            annotations: [("ovn.kubernetes.io/node_networks".to_owned(), networks.to_owned())].into(),
            ..NodeView::default()
        };
        let (n1, n2) =
            (node("n1", "172.30.0.11", ""), node("n2", "172.30.0.12", r#"{"storage":"172.31.0.12"}"#));
        let not_ready = ServiceCidrView { cidrs: vec!["10.200.0.0/16".into()], ready: false };
        let ready = ServiceCidrView { cidrs: vec!["10.100.0.0/16".into()], ready: true };
        let objects = |service_cidrs| Objects {
            subnets: vec![&default, &join, &custom],
            node: &n1,
            nodes: vec![&n1, &n2],
            service_cidrs,
            service_cluster_ip_range: "10.96.0.0/12",
            cluster_router: "ovn-cluster",
            node_switch: "join",
            join: None,
            tunnel_peers: BTreeSet::from(["172.32.0.12".parse().unwrap()]),
            proxy_sets: BTreeSet::new(),
            pods: Vec::new(),
            ips: Vec::new(),
            node_labels: BTreeMap::new(),
            staying: BTreeSet::new(),
            config: Config::default(),
        };
        let inputs = Inputs::gather(objects(vec![&not_ready]));
        assert_eq!((inputs.ipv4, inputs.ipv6), (true, false), "the join subnet decides");
        assert_eq!(inputs.subnets.len(), 2);
        assert_eq!(inputs.subnets[0].egress_ips, ["172.30.0.100".parse::<IpAddr>().unwrap()]);
        assert!(inputs.subnets[1].join && inputs.subnets[1].egress_ips.is_empty());
        let shared = SubnetView { activate_gateway: String::new(), ..default.clone() };
        let inputs = Inputs::gather(Objects { subnets: vec![&shared], ..objects(vec![&not_ready]) });
        assert_eq!(
            inputs.subnets[0].egress_ips.len(),
            1,
            "shared between all, or none is ready: each has its own"
        );
        let inputs = Inputs::gather(objects(vec![&not_ready]));
        assert_eq!(inputs.services, prefixes("10.96.0.0/12"));
        assert_eq!(inputs.other_node_ips, BTreeSet::from(["172.30.0.12".parse().unwrap()]));
        assert_eq!(inputs.other_node_addresses.len(), 2);
        assert_eq!(Inputs::gather(objects(vec![&ready, &not_ready])).services, prefixes("10.100.0.0/16"));
        let both =
            Objects { service_cluster_ip_range: "10.96.0.0/12,fd00:96::/112", ..objects(vec![&ready]) };
        assert_eq!(
            Inputs::gather(both).services,
            prefixes("10.100.0.0/16,fd00:96::/112"),
            "family by family"
        );
    }

    fn gathered(subnets: &[SubnetView], pods: &[(PodView, IpView)], labels: &[(&str, &str)]) -> Inputs {
        let node = NodeView { name: "n1".into(), ..NodeView::default() };
        Inputs::gather(Objects {
            subnets: subnets.iter().collect(),
            node: &node,
            nodes: Vec::new(),
            service_cidrs: Vec::new(),
            service_cluster_ip_range: "10.96.0.0/12",
            cluster_router: "ovn-cluster",
            node_switch: "join",
            join: None,
            tunnel_peers: BTreeSet::new(),
            proxy_sets: BTreeSet::new(),
            pods: pods.iter().map(|(pod, _)| pod).collect(),
            ips: pods.iter().map(|(_, ip)| ip).collect(),
            node_labels: labels.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
            staying: BTreeSet::new(),
            config: Config::default(),
        })
    }

    #[test]
    fn subnets_of_other_plugins_are_skipped() {
        let subnet = |name: &str, provider: &str| SubnetView {
            name: name.into(),
            provider: provider.into(),
            cidr_block: "10.60.0.0/16".into(),
            ..SubnetView::default()
        };
        let inputs = gathered(
            &[subnet("ipam", "macvlan.web"), subnet("second", "net.web.ovn"), subnet("first", "ovn")],
            &[],
            &[],
        );
        let names: Vec<&str> = inputs.subnets.iter().map(|subnet| subnet.name.as_str()).collect();
        assert_eq!(names, ["second", "first"]);
    }

    #[test]
    fn a_gateway_is_remote_unless_this_node_is_the_only_one_in_use() {
        for (kind, nodes, active, ecmp, remote) in [
            ("distributed", "", "", false, false),
            ("centralized", "n1,n2", "n1", false, false),
            ("centralized", "n1:172.30.0.100, n1:fd00::1", "", true, false),
            ("centralized", "n2", "n2", false, true),
            ("centralized", "n1,n2", "n2", false, true),
            ("centralized", "n1,n2", "n1", true, true),
            ("centralized", "", "", true, true),
        ] {
            let subnet = SubnetView {
                gateway_type: kind.into(),
                gateway_node: nodes.into(),
                activate_gateway: active.into(),
                enable_ecmp: ecmp,
                ..SubnetView::default()
            };
            assert_eq!(
                gathered(&[subnet], &[], &[]).subnets[0].remote_gateway,
                remote,
                "{nodes} {active} {ecmp}"
            );
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded())]

        /// ipset and iptables only ever get hex digits and parsed addresses from a Subnet.
        #[test]
        fn text_of_a_subnet_never_reaches_the_firewall(
            id in "[0-9a-f]{12}|[0-9a-f]{0,14}(§|\n| -j §|\"§)?",
            list in "(10\\.1\\.0\\.[0-9]{1,3}(/[0-9]{1,2})?|fd00::1|,| |\n|§){0,4}",
        ) {
            let rule = crate::kube::NatPolicyRule {
                id: id.clone(),
                action: "nat".into(),
                sources: list.clone(),
                destinations: "192.0.2.0/24".into(),
            };
            let subnet = SubnetView {
                name: "join".into(),
                uid: format!("00000000000{id}"),
                cidr_block: format!("10.1.0.0/16,{list}"),
                gateway_type: "centralized".into(),
                gateway_node: format!("n2,n1:{list}"),
                private: true,
                allow_subnets: vec![list.clone()],
                nat_outgoing: true,
                nat_policy_rules: vec![rule],
                ..SubnetView::default()
            };
            let inputs = gathered(&[subnet], &[], &[]);
            let rules = &inputs.subnets[0].nat_policy;
            proptest::prop_assert_eq!(rules.len() + inputs.problems.len(), 1);
            let widened = rules.iter().any(|rule| rule.sources.is_empty()) && list.contains(['§', '1']);
            proptest::prop_assert!(!widened);
            let sets = super::super::sets::wanted(&inputs);
            let all = format!("{:?} {sets:?}", super::super::rules::wanted(&inputs, &BTreeSet::new(), Family::V4));
            proptest::prop_assert!(!all.contains('§') && !all.contains("\\n"), "{}", all);
            proptest::prop_assert!(sets.keys().all(|name| name.len() <= 31));
        }
    }

    #[test]
    fn underlay_pods_are_distinguished_from_hosts() {
        let subnet = SubnetView {
            name: "vlan10".into(),
            vpc: "custom".into(),
            vlan: "vlan10".into(),
            cidr_block: "172.30.0.0/24".into(),
            gateway: "172.30.0.1".into(),
            exclude_ips: vec!["172.30.0.8..172.30.0.15".into(), "172.30.0.254".into()],
            ..SubnetView::default()
        };
        let logical = SubnetView { name: "v".into(), logical_gateway: true, ..subnet.clone() };
        let underlay = gathered(&[subnet, logical], &[], &[]).underlay;
        let shown = |nets: &BTreeSet<ipnet::IpNet>| nets.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(shown(&underlay.pods), ["172.30.0.0/24"]);
        assert_eq!(shown(&underlay.hosts), ["172.30.0.1/32", "172.30.0.8/29", "172.30.0.254/32"]);
    }

    #[test]
    fn gateways_and_pods_of_an_external_egress() {
        let subnet = SubnetView {
            name: "out".into(),
            cidr_block: "10.17.0.0/16".into(),
            gateway_type: "distributed".into(),
            external_egress_gateway: "172.30.0.9, fd00:172::9".into(),
            policy_routing_table_id: 1000,
            policy_routing_priority: 900,
            ..SubnetView::default()
        };
        // The annotations claim an address that the IP object does not have.
        let pod = |name: &str, subnet: &str, ips: &str| {
            let claims = [("logical_switch", "out"), ("ip_address", "10.17.0.99")];
            let annotations =
                claims.map(|(key, value)| (crds::keys::pod_key("ovn", key), value.to_owned())).into();
            let addresses = ips.split(',').map(|ip| ip.parse().unwrap()).collect();
            let ip = IpView { owner: name.into(), subnet: subnet.into(), addresses, ..IpView::default() };
            (PodView { name: name.into(), annotations, ..PodView::default() }, ip)
        };
        let mut pods = [
            pod("a", "out", "10.17.0.5,fd00::5"),
            pod("leaving", "out", "10.17.0.6"),
            pod("finished", "out", "10.17.0.9"),
            pod("elsewhere", "tenant", "10.17.0.7"),
        ];
        (pods[1].0.deleting, pods[2].0.finished) = (true, true);
        let egress = |subnet: &SubnetView, labels: &[(&str, &str)]| {
            gathered(std::slice::from_ref(subnet), &pods, labels).subnets[0].external_egress.clone()
        };
        let found = egress(&subnet, &[]).unwrap();
        assert_eq!((found.table, found.priority, found.gateways.len()), (1000, 900, 2));
        let ips: Vec<String> = found.local_pods.iter().map(ToString::to_string).collect();
        assert_eq!(ips, ["10.17.0.5", "10.17.0.6", "fd00::5"]);
        assert_eq!(egress(&SubnetView { nat_outgoing: true, ..subnet.clone() }, &[]), None);

        let central = SubnetView { gateway_type: "centralized".into(), ..subnet };
        let here =
            |subnet: &SubnetView, labels: &[(&str, &str)]| egress(subnet, labels).unwrap().gateway_here;
        assert!(!here(&central, &[]) && egress(&central, &[]).unwrap().local_pods.is_empty());
        assert!(here(&SubnetView { gateway_node: "n2,n1:172.30.0.1".into(), ..central.clone() }, &[]));
        let selectors = vec![serde_json::json!({
            "matchLabels": {"zone": "a"},
            "matchExpressions": [{"key": "old", "operator": "DoesNotExist"}, {"key": "r", "operator": "In", "values": ["x"]}],
        })];
        let selected = SubnetView { gateway_node_selectors: selectors, ..central };
        assert!(here(&selected, &[("zone", "a"), ("r", "x")]));
        for labels in [
            vec![("zone", "b"), ("r", "x")],
            vec![("zone", "a")],
            vec![("zone", "a"), ("r", "x"), ("old", "")],
        ] {
            assert!(!here(&selected, &labels), "{labels:?}");
        }
        let named = SubnetView { gateway_node: "n2".into(), ..selected };
        assert!(!here(&named, &[("zone", "a"), ("r", "x")]), "names win over selectors");
    }
}
