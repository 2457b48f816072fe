use rstest::rstest;
use serde_json::{Value, json};

use super::{Objects, conversion};

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"kind": kind, "metadata": {"name": name, "labels": {"name": name}}, "spec": spec})
}

fn service(namespace: &str, ip: &str) -> Value {
    let status = json!({"loadBalancer": {"ingress": [{"ip": ip}]}});
    json!({"kind": "Service", "metadata": {"name": "web", "namespace": namespace}, "status": status})
}

/// The objects and the problems.
fn convert(objects: Vec<Value>) -> (Vec<Value>, String) {
    let nodes = ["192.0.2.11/24", "2001:db8::11/64"].map(|text| text.parse().unwrap());
    let (converted, findings) = conversion::convert(&Objects(objects), &nodes).unwrap();
    (converted, findings.problems.join("\n"))
}

#[test]
fn pools_on_the_nodes_network_share_a_subnet_and_keep_their_settings() {
    let rack = json!({"matchLabels": {"rack": "1"}});
    let allocation = json!({"namespaces": ["a"], "namespaceSelectors": [{"matchLabels": {"name": "b"}}]});
    let (converted, problems) = convert(vec![
        object(
            "IPAddressPool",
            "one",
            json!({"addresses": ["192.0.2.240/28"], "autoAssign": false, "serviceAllocation": allocation}),
        ),
        object("IPAddressPool", "two", json!({"addresses": ["192.0.2.50 - 192.0.2.60", "2001:db8::f0/124"]})),
        object("L2Advertisement", "all", json!({"nodeSelectors": [rack]})),
        object("Namespace", "b", json!({})),
        object("Namespace", "c", json!({})),
        service("a", "192.0.2.240"),
        service("b", "192.0.2.240"),
    ]);
    assert_eq!((converted.len(), &*problems), (3, ""));
    assert_eq!(converted[0]["spec"]["cidrBlock"], "192.0.2.0/24,2001:db8::/64");
    let expected = json!({
        "subnet": "metallb-192-0-2-0-24", "ips": ["192.0.2.240..192.0.2.254"], "allocation": {"nodeSelector": rack},
        "loadBalancer": {"modes": ["layer2"], "autoAssign": false, "namespaces": ["a", "b"], "shareAcrossNamespaces": true},
    });
    assert_eq!(converted[1]["spec"], expected);
    assert_eq!(converted[2]["spec"]["ips"], json!(["192.0.2.50..192.0.2.60", "2001:db8::f0..2001:db8::ff"]));
}

#[test]
fn a_routed_pool_keeps_the_first_addresses_of_its_cidrs() {
    let (converted, problems) = convert(vec![
        object("IPAddressPool", "wan", json!({"addresses": ["203.0.113.0/24", "198.51.100.0/30"]})),
        object("BGPAdvertisement", "wan", json!({"ipAddressPools": ["wan"], "aggregationLength": 32})),
        object("L2Advertisement", "lan", json!({"ipAddressPools": ["lan"]})),
        service("a", "203.0.113.0"),
        service("b", "198.51.100.1"),
    ]);
    assert_eq!(problems, "");
    assert_eq!(converted[0]["spec"]["cidrBlock"], "203.0.112.0/23");
    assert_eq!(converted[1]["spec"]["gateway"], "198.51.100.2");
    assert_eq!(converted[3]["metadata"]["name"], "wan-part-2");
    assert_eq!(converted[3]["spec"]["loadBalancer"], json!({"modes": ["bgp"]}));
}

#[rstest]
#[case("Subnet", json!({"cidrBlock": "192.0.2.0/24", "vlan": "v", "excludeIps": ["192.0.2.240"]}), "a/web would lose")]
#[case("Subnet", json!({"cidrBlock": "192.0.2.0/25"}), "overlaps Subnet")]
#[case("IPPool", json!({"ips": ["10.16.0.9"]}), "already has the name")]
#[case("BGPAdvertisement", json!({"communities": ["65535:65282"]}), "communities")]
#[case("L2Advertisement", json!({"nodeSelectors": [{}]}), "several node selectors")]
#[case("IPAddressPool", json!({"addresses": ["203.0.113.8/30"]}), "name one interface")]
fn what_would_break_is_a_problem(#[case] kind: &str, #[case] spec: Value, #[case] words: &str) {
    let (_, problems) = convert(vec![
        object("IPAddressPool", "lan", json!({"addresses": ["192.0.2.240/30"]})),
        object("L2Advertisement", "all", json!({})),
        service("a", "192.0.2.240"),
        object(kind, "lan", spec),
    ]);
    assert!(problems.contains(words), "{problems}");
}

#[test]
fn a_choice_of_nodes_that_weir_lacks_is_reported() {
    let excluded = json!({"node.kubernetes.io/exclude-from-external-load-balancers": ""});
    let mut objects = vec![
        object("IPAddressPool", "lan", json!({"addresses": ["192.0.2.240/30"]})),
        object("L2Advertisement", "all", json!({"preferredNodeSelectors": [{"weight": 1}]})),
        json!({"kind": "Node", "metadata": {"name": "n1", "labels": excluded}}),
    ];
    assert!(convert(objects.clone()).1.contains("none would announce"));

    objects.push(object("Node", "n2", json!({})));
    let (_, findings) = conversion::convert(&Objects(objects), &["192.0.2.11/24".parse().unwrap()]).unwrap();
    assert_eq!(findings.problems, [""; 0]);
    assert!(findings.warnings.concat().contains("preferredNodeSelectors of L2Advertisement all"));
}
