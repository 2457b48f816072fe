use std::net::IpAddr;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::config::{self, source_towards};
use crate::flags::Flags;
use crate::peers::Peers;
use crate::routes::{Objects, wanted};

fn read(more: &str) -> Result<(Flags, Vec<String>), clap::Error> {
    let line = format!(
        "speaker --cluster-as 65000 --neighbor-as=65001 --neighbor-address=192.0.2.1 --node-name=n1 {more}"
    );
    Flags::read(line.split_whitespace())
}

fn flags(more: &str) -> Flags {
    read(more).unwrap().0
}

fn render(flags: &Flags, source: impl Fn(IpAddr, &[IpAddr]) -> Option<IpAddr>) -> anyhow::Result<Value> {
    config::render(flags, flags.peering().as_slice(), source)
}

fn object<K: serde::de::DeserializeOwned>(name: &str, bgp: &str, mut body: Value) -> Arc<K> {
    match name.split_once('/') {
        Some((namespace, name)) => {
            body["metadata"]["namespace"] = json!(namespace);
            body["metadata"]["name"] = json!(name);
        }
        None => body["metadata"]["name"] = json!(name),
    }
    if !bgp.is_empty() {
        body["metadata"]["annotations"][crds::keys::BGP] = json!(bgp);
    }
    Arc::new(serde_json::from_value(body).unwrap())
}

fn subnet(name: &str, bgp: &str, accepted: Value) -> Arc<crds::Subnet> {
    object(name, bgp, json!({"spec": {"cidrBlock": "203.0.113.0/24"}, "status": {"acceptedSpec": accepted}}))
}

fn ip(pod: &str, subnet: &str, node: &str, address: &str) -> Arc<crds::Ip> {
    let spec =
        json!({"namespace": "web", "podName": pod, "subnet": subnet, "nodeName": node, "ipAddress": address});
    object(pod, "", json!({"spec": spec}))
}

fn nat_gateway(replicas: i32) -> Arc<crds::VpcNatGateway> {
    let spec = json!({"subnet": "tenant", "lanIp": "10.0.0.2", "replicas": replicas});
    object("gw", "", json!({"spec": spec, "status": {"lanIp": "10.0.0.2"}}))
}

/// The routes, then the problems.
fn planned(more: &str, objects: &Objects) -> Vec<String> {
    let wanted = wanted(&flags(more), objects);
    let line = |(prefix, hop): (_, Option<IpAddr>)| {
        hop.map_or(format!("{prefix}"), |hop| format!("{prefix} via {hop}"))
    };
    wanted.routes.into_iter().map(line).chain(wanted.problems).collect()
}

#[test]
fn flags_without_effect_are_reported() {
    let (flags, warnings) =
        read("--graceful-restart --passivemode=false --holdtime=1m30s --logtostderr --grpc-port 1 -v 3")
            .unwrap();
    assert!(flags.graceful_restart && !flags.passivemode && flags.enable_metrics && flags.holdtime == 90);
    let names: Vec<_> =
        warnings.iter().filter_map(|warning| warning.split_once(" has no effect: ")).collect();
    assert_eq!(
        names.iter().map(|(name, _)| *name).collect::<Vec<_>>(),
        ["--grpc-port", "--v", "--logtostderr"]
    );
    assert!(read("").unwrap().1.is_empty());
}

#[test]
fn bad_flags_are_named() {
    let password = format!("--auth-password={}", "x".repeat(81));
    for bad in [
        "--holdtime=2s",
        "--holdtime=soon",
        "--graceful-restart-time=2h",
        "--neighbor-address=fd00::1",
        "--cluster-as=0",
        "--bfd-min-tx=4294968",
        "--bfd-detection-multiplier=0",
        "--nat-gw-mode",
        &password,
    ] {
        let error = read(bad).err().unwrap().to_string();
        assert!(error.contains(bad.split('=').next().unwrap()) && !error.contains("xxx"), "{error}");
    }
}

#[test]
fn sessions_come_from_an_allowed_address() {
    let [neighbor, own, other, foreign] =
        ["127.0.0.9", "127.0.0.1", "127.0.0.2", "192.0.2.77"].map(|it| it.parse::<IpAddr>().unwrap());
    assert_eq!(source_towards(neighbor, &[other, own]), Some(own));
    assert_eq!(source_towards(neighbor, &[foreign, other]), Some(other));
    assert_eq!(source_towards(neighbor, &[foreign]), None);
    let flags = flags("--allowed-source-addresses=192.0.2.77");
    let config = render(&flags, |_, allowed| allowed.first().copied()).unwrap();
    assert_eq!(config["neighbors"][0]["transport"]["config"]["local-address"], "192.0.2.77");
    assert!(render(&flags, |_, _| None).unwrap_err().to_string().contains("192.0.2.1"));
}

#[test]
fn an_ipv6_node_has_a_router_id() {
    let id = |more| render(&flags(more), |_, _| None).unwrap()["global"]["config"]["router-id"].clone();
    assert_eq!(id("--node-ips=fd00::1,192.0.2.5"), "192.0.2.5");
    assert_ne!(id("--node-ips=fd00::1"), id("--node-ips=fd00::2 --node-name=n2"));
}

#[test]
fn a_pod_follows_its_own_annotation_or_else_that_of_its_subnet() {
    let mut objects = Objects {
        subnets: vec![
            subnet("all", "cluster", json!({"cidrBlock": "10.1.0.0/24,fd00:1::/64", "vpc": "ovn-cluster"})),
            subnet("local", "local", json!({"cidrBlock": "10.2.0.0/24"})),
            subnet("plain", "", json!({"cidrBlock": "10.3.0.0/24"})),
            subnet("tenant", "true", json!({"cidrBlock": "10.4.0.0/24", "vpc": "red"})),
            subnet("rejected", "true", json!({})),
            subnet("pending", "true", Value::Null),
        ],
        ips: vec![ip("gone", "all", "n1", "10.1.0.9"), ip("vm", "local", "n1", "10.2.0.9")],
        pods: vec![object(
            "web/launcher",
            "",
            json!({"metadata": {"annotations": {crds::keys::VIRTUAL_MACHINE: "vm"}}}),
        )],
        ..Objects::default()
    };
    Arc::make_mut(&mut objects.ips[1]).spec.pod_type = "VirtualMachine".into();
    for (name, bgp, subnet, node, address) in [
        ("a", "", "all", "n2", "10.1.0.2,fd00:1::2"),
        ("b", "false", "all", "n1", "10.1.0.3"),
        ("c", "", "local", "n1", "10.2.0.2"),
        ("d", "", "local", "n2", "10.2.0.3"),
        ("e", "true", "plain", "n2", "10.3.0.2"),
        ("f", "", "plain", "n1", "10.3.0.3"),
        ("g", "yes", "plain", "n1", "10.3.0.4"),
        ("h", "true", "tenant", "n1", "10.4.0.2"),
    ] {
        let claimed = json!({"metadata": {"annotations": {crds::keys::IP_ADDRESS: "198.51.100.1"}}});
        objects.pods.push(object(&format!("web/{name}"), bgp, claimed));
        objects.ips.push(ip(name, subnet, node, address));
    }
    assert_eq!(
        planned("", &objects),
        [
            "10.1.0.0/24",
            "10.1.0.2/32",
            "10.2.0.2/32",
            "10.2.0.9/32",
            "10.3.0.2/32",
            "fd00:1::/64",
            "fd00:1::2/128",
            "Pod web/g is not announced: ovn.kubernetes.io/bgp is \"yes\"; set it to true, cluster, local or false",
            "Pod web/h is not announced: nodes have no route into the VPC of the Subnet tenant",
            "Subnet tenant is not announced: nodes have no route into the VPC red",
        ]
    );
}

#[test]
fn ipv6_cluster_ips_on_an_ipv4_session_use_the_nodes_address() {
    let service = |name, bgp, ips: &[&str]| object(name, bgp, json!({"spec": {"clusterIPs": ips}}));
    let services = vec![
        service("web/a", "true", &["10.96.0.5", "fd00:96::5"]),
        service("web/headless", "true", &["None"]),
        service("web/b", "", &["10.96.0.6"]),
    ];
    let objects = Objects { services, ..Objects::default() };
    assert_eq!(planned("", &objects), ["10.96.0.5/32", "fd00:96::5/128"]);
    let extended = planned("--extended-nexthop --node-ips=192.0.2.5,fd00::5", &objects);
    assert_eq!(extended, ["10.96.0.5/32", "fd00:96::5/128 via fd00::5"]);
    assert!(planned("--extended-nexthop", &objects)[1].contains("--node-ips"));
}

#[test]
fn an_eip_is_announced_through_its_owner() {
    let iptables = |name, gateway, address, ready| {
        let spec = json!({"natGwDp": gateway, "externalSubnet": "external"});
        object(name, "true", json!({"spec": spec, "status": {"ready": ready, "ip": address}}))
    };
    let ovn = |name, bgp, address| {
        let status = json!({"ready": true, "v4Ip": address});
        object(name, bgp, json!({"spec": {"externalSubnet": "external"}, "status": status}))
    };
    let mut objects = Objects {
        subnets: vec![
            subnet("external", "", json!({"cidrBlock": "192.0.2.0/24", "gateway": "192.0.2.1"})),
            subnet("tenant", "", json!({"cidrBlock": "10.0.0.0/24", "vpc": "red"})),
        ],
        nat_gateways: vec![nat_gateway(1)],
        ips: vec![ip("gw-0", "tenant", "n2", "10.0.0.2"), ip("gw-0", "external", "n2", "192.0.2.2")],
        iptables_eips: vec![
            iptables("a", "gw", "192.0.2.10", true),
            iptables("b", "no-address", "192.0.2.11", true),
            iptables("c", "gw", "192.0.2.12", false),
        ],
        ovn_eips: vec![
            ovn("red-external", "", "192.0.2.3"),
            ovn("d", "true", "192.0.2.13"),
            ovn("e", "true", "192.0.2.14"),
        ],
        eip_vpcs: [("d".into(), "red".into())].into(),
        ..Objects::default()
    };
    assert_eq!(
        planned("", &objects),
        [
            "192.0.2.10/32 via 192.0.2.2",
            "192.0.2.11/32 via 192.0.2.1",
            "192.0.2.13/32 via 192.0.2.3",
            "OvnEip e is not announced: no NAT rule uses it",
        ]
    );
    objects.nat_gateways = vec![nat_gateway(2)];
    objects.ips.push(ip("gw-1", "external", "n1", "192.0.2.4"));
    assert_eq!(planned("", &objects)[0], "192.0.2.10/32 via 192.0.2.1");
}

#[test]
fn annotations_make_a_pod_neither_a_gateway_nor_another_pod() {
    let forged = json!({crds::keys::VPC_NAT_GW: "gw", crds::keys::VIRTUAL_MACHINE: "other"});
    let eip = json!({
        "spec": {"natGwDp": "gw", "externalSubnet": "external"}, "status": {"ready": true, "ip": "192.0.2.10"},
    });
    let objects = Objects {
        subnets: vec![subnet("external", "", json!({"cidrBlock": "192.0.2.0/24", "gateway": "192.0.2.1"}))],
        pods: vec![object("web/forger", "true", json!({"metadata": {"annotations": forged}}))],
        ips: vec![
            ip("gw-0", "tenant", "n1", "10.0.0.2"),
            ip("forger", "another-tenant", "n1", "10.0.0.2"),
            ip("forger", "external", "n1", "192.0.2.5"),
            ip("other", "external", "n1", "2001:db8::6"),
        ],
        nat_gateways: vec![nat_gateway(1)],
        iptables_eips: vec![object("a", "true", eip)],
        ..Objects::default()
    };
    assert_eq!(planned("", &objects), ["192.0.2.5/32", "192.0.2.10/32 via 192.0.2.1"]);
}

#[test]
fn a_node_has_the_neighbors_of_the_bgp_confs_that_select_it() {
    let conf = |name: &str, selector: Option<&str>, neighbor: &str| {
        let spec = json!({"localASN": 65010, "peerASN": 65011, "neighbours": [neighbor]});
        let annotations = selector.map(|selector| json!({crds::keys::NODE_SELECTOR: selector}));
        object(name, "", json!({"metadata": {"annotations": annotations}, "spec": spec}))
    };
    let (mut peers, labels) = (Peers::default(), [("rack".into(), "a".into())].into());
    let mut update = |confs: &[Arc<crate::conf::BgpConf>]| {
        let mut problems = Default::default();
        let all = peers.update(&flags(""), (confs, &labels), &mut problems);
        let neighbors = all.iter().flat_map(|peering| &peering.neighbors).map(ToString::to_string);
        (Vec::from_iter(neighbors).join(" "), problems.len())
    };
    let others = [conf("b", Some("rack=b"), "192.0.2.3"), conf("gateways", None, "192.0.2.4")];
    assert_eq!(update(&others), ("192.0.2.1".into(), 0));
    assert_eq!(update(&[conf("a", Some("rack in (a,c)"), "192.0.2.2")]), ("192.0.2.1 192.0.2.2".into(), 0));
    assert_eq!(update(&[conf("a", Some("rack=a"), "typo")]), ("192.0.2.1 192.0.2.2".into(), 1));
    assert_eq!(update(&[conf("a", Some(""), "192.0.2.1")]), ("192.0.2.1".into(), 1));
}

#[test]
fn a_neighbor_waits_for_the_secret_with_its_password() {
    let secrets = tempfile::tempdir().unwrap();
    let flags = flags(&format!("--secrets-dir={}", secrets.path().display()));
    let spec = json!({
        "localASN": 65010, "peerASN": 65011, "neighbours": ["192.0.2.2/32"], "holdTime": 30,
        "access": {"nodeSelector": {"matchLabels": {"rack": "a"}}}, "passwordSecretRef": {"name": "rack"},
    });
    let overridden = json!({crds::keys::NODE_SELECTOR: "rack=b"});
    let confs = [object("a", "", json!({"metadata": {"annotations": overridden}, "spec": spec}))];
    let labels = [("rack".into(), "a".into())].into();
    let mut peers = Peers::default();
    let mut problems = Default::default();
    assert_eq!(peers.update(&flags, (&confs, &labels), &mut problems).len(), 1);
    assert!(problems.first().unwrap().contains("Secret rack is missing"), "{problems:?}");

    std::fs::create_dir(secrets.path().join("rack")).unwrap();
    std::fs::write(secrets.path().join("rack/password"), "hunter2\n").unwrap();
    assert_eq!(peers.update(&flags, (&confs, &labels), &mut problems)[1].password, "hunter2");
}
