//! Services through the whole pipeline.

use ovsdb::{Operation, Value as Column};
use serde_json::{Value, json};

use super::networks::{add, all_rows, names, subnet, two_nodes, vpc};
use super::{edit, restart_with};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::config::Config;
use crate::pipeline::Core;
use crate::tests::sim::Bench;

const TCP: &str = "cluster-tcp-loadbalancer";

fn service() -> ObjectRef {
    ObjectRef::namespaced(Kind::Service, "web", "shop")
}

fn slice(name: &str) -> ObjectRef {
    ObjectRef::namespaced(Kind::EndpointSlice, "web", name)
}

fn add_slice(bench: &mut Bench, name: &str, port: u16, endpoints: Value) {
    let body = json!({
        "metadata": { "labels": { "kubernetes.io/service-name": "shop" } },
        "ports": [{ "name": "http", "port": port }],
        "endpoints": endpoints,
    });
    bench.api.create(&slice(name), body).unwrap();
    bench.settle();
}

fn with_service() -> Bench {
    let mut bench = two_nodes();
    add(
        &mut bench,
        &service(),
        json!({ "clusterIPs": ["10.96.0.9"], "ports": [{ "name": "http", "port": 80 }] }),
    );
    add_slice(&mut bench, "a", 8080, json!([{ "addresses": ["10.16.0.5"], "nodeName": "n-1" }]));
    bench
}

fn add_backend(bench: &mut Bench, subnet: &str, ip: &str) {
    let annotations =
        json!({ "ovn.kubernetes.io/logical_switch": subnet, "ovn.kubernetes.io/ip_address": ip });
    bench.add_pod_with(subnet, "n-1", annotations);
    bench.settle();
}

/// Every VIP as `<load balancer> <VIP>=<backends>`.
fn vips(bench: &Bench) -> Vec<String> {
    let mut all = Vec::new();
    for row in bench.rows("Load_Balancer") {
        let name = row.str("name").unwrap();
        all.extend(row.get("vips").unwrap().map_strings().map(|(vip, to)| format!("{name} {vip}={to}")));
    }
    all.sort();
    all
}

fn attached(bench: &Bench, switch: &str) -> usize {
    bench.row("Logical_Switch", switch).unwrap().set("load_balancer").unwrap().len()
}

#[test]
fn a_northd_that_passes_first_packets_needs_no_rows_for_retransmissions() {
    let mut bench = with_service();
    add_backend(&mut bench, "ovn-default", "10.16.0.5");
    edit(&mut bench, &service(), json!({ "spec": { "sessionAffinity": "ClientIP" } }));
    let workaround = format!("{TCP}-retransmits");
    assert!(bench.row("Load_Balancer", &workaround).is_some());

    let option = ovsdb::Value::string_map([("affinity_passes_first_packet", "true")]);
    bench.transact(&[ovsdb::Operation::mutate("NB_Global").insert_map("options", option).build()]);
    bench.settle();
    assert!(bench.row("Load_Balancer", &workaround).is_none());
}

#[test]
fn the_kernel_datapath_loses_the_rows_for_retransmissions() {
    let mut bench = with_service();
    add_backend(&mut bench, "ovn-default", "10.16.0.5");
    edit(&mut bench, &service(), json!({ "spec": { "sessionAffinity": "ClientIP" } }));
    let workaround = format!("{TCP}-retransmits");
    assert!(bench.row("Load_Balancer", &workaround).is_some());

    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let process =
        bench.start_with(Core::new(Config { userspace: Some(false), ..super::config(super::Families::V4) }));
    bench.elect(process);
    bench.settle();
    assert!(bench.row("Load_Balancer", &workaround).is_none());
    assert_eq!(vips(&bench), ["cluster-tcp-session-loadbalancer 10.96.0.9:80=10.16.0.5:8080"]);
}

#[test]
fn vips_move_between_shards_make_before_break() {
    let mut bench = with_service();
    for number in 0..250 {
        let spec = json!({ "clusterIPs": [format!("10.96.1.{number}")], "ports": [{ "port": 80 }] });
        bench
            .api
            .create(
                &ObjectRef::namespaced(Kind::Service, "web", format!("s{number}")),
                json!({ "spec": spec }),
            )
            .unwrap();
    }
    bench.settle();
    let unsharded = all_rows(&bench);
    for (service_shards, row) in
        [(4, format!("{TCP}-shard-1")), (3, format!("{TCP}-shard-1")), (0, TCP.into())]
    {
        bench.processes.iter_mut().for_each(|process| process.paused = true);
        let process =
            bench.start_with(Core::new(Config { service_shards, ..super::config(super::Families::V4) }));
        let mut replay = bench.db.clone();
        bench.elect(process);
        bench.settle();
        assert!(vips(&bench).contains(&format!("{row} 10.96.0.9:80=10.16.0.5:8080")), "{:?}", vips(&bench));
        assert_eq!(
            (vips(&bench).len(), attached(&bench, "ovn-default")),
            (251, 6 + usize::from(service_shards))
        );
        for operations in &bench.processes[process].transactions {
            replay.must(operations);
            let replica = replay.replica();
            let switch =
                replica.table("Logical_Switch").unwrap().find_one("name", &"ovn-default".into()).unwrap();
            let rows = switch.get("load_balancer").unwrap().set_uuids();
            let rows = rows.map(|uuid| replica.row("Load_Balancer", &uuid).unwrap());
            let served: std::collections::BTreeSet<_> =
                rows.flat_map(|row| row.get("vips").unwrap().map_strings().map(|(vip, _)| vip)).collect();
            assert_eq!(served.len(), 251, "with {service_shards} shards");
        }
    }
    assert_eq!(all_rows(&bench), unsharded);
}

#[test]
fn vips_follow_families_affinity_and_deletion() {
    let mut bench = with_service();
    add_slice(&mut bench, "b", 8080, json!([{ "addresses": ["fd00::5"] }]));
    add(&mut bench, &subnet("six"), json!({ "cidrBlock": "fd00::/112" }));
    add_backend(&mut bench, "ovn-default", "10.16.0.5");
    add_backend(&mut bench, "six", "fd00::5");
    let (v4, v6) = ("10.96.0.9:80=10.16.0.5:8080", "[fd01::9]:80=[fd00::5]:8080");
    edit(&mut bench, &service(), json!({ "spec": { "clusterIPs": ["10.96.0.9", "fd01::9"] } }));
    assert_eq!(vips(&bench), [format!("{TCP} {v4}"), format!("{TCP} {v6}")]);

    for (seconds, timeout, suffix) in
        [(10_800, "10800", ""), (60, "60", "-60s"), (86_400, "65535", "-65535s")]
    {
        let config = json!({ "clientIP": { "timeoutSeconds": seconds } });
        let spec = json!({ "sessionAffinity": "ClientIP", "sessionAffinityConfig": config });
        assert_eq!(edit(&mut bench, &service(), json!({ "spec": spec })).len(), 1, "VIPs move atomically");
        let name = format!("cluster-tcp-session-loadbalancer{suffix}");
        let retransmits =
            ["10.16.0.5:8080", "[fd00::5]:8080"].map(|to| format!("{TCP}-retransmits {to}={to}"));
        assert_eq!(vips(&bench), [retransmits, [format!("{name} {v4}"), format!("{name} {v6}")]].concat());
        assert_eq!(
            bench.row("Load_Balancer", &name).unwrap().map_get("options", "affinity_timeout"),
            Some(timeout)
        );
        assert_eq!(attached(&bench, "ovn-default"), 7 + usize::from(!suffix.is_empty()));
        assert_eq!(bench.warned(&service(), &["65535"]), seconds > 65_535);
    }

    edit(
        &mut bench,
        &service(),
        json!({ "spec": { "clusterIPs": ["10.96.0.9"], "sessionAffinity": "None" } }),
    );
    assert_eq!(vips(&bench), [format!("{TCP} {v4}")]);
    [service(), super::pod("ovn-default"), super::pod("six")]
        .iter()
        .for_each(|object| bench.api.remove(object));
    bench.api.delete(&subnet("six"), 0);
    bench.settle();
    assert_eq!(all_rows(&bench), all_rows(&two_nodes()));
}

#[test]
fn ports_match_by_name_and_protocol_in_each_slice() {
    let mut bench = with_service();
    add_slice(&mut bench, "b", 9090, json!([{ "addresses": ["10.16.0.6"] }]));
    let ports = |http| {
        json!([
            { "name": "http", "port": http },
            { "name": "dns", "port": 53, "protocol": "UDP" },
            { "name": "sip", "port": 5060, "protocol": "SCTP" },
        ])
    };
    edit(&mut bench, &service(), json!({ "spec": { "ports": ports(80) } }));
    edit(&mut bench, &slice("a"), json!({ "ports": ports(8080) }));
    assert_eq!(
        vips(&bench),
        [
            "cluster-sctp-loadbalancer 10.96.0.9:5060=10.16.0.5:5060",
            "cluster-tcp-loadbalancer 10.96.0.9:80=10.16.0.5:8080,10.16.0.6:9090",
            "cluster-udp-loadbalancer 10.96.0.9:53=10.16.0.5:53"
        ]
    );
}

#[test]
fn draining_endpoints_serve_only_while_none_is_ready() {
    let mut bench = with_service();
    let others = json!([
        { "addresses": ["10.16.0.6"], "conditions": { "ready": false, "serving": true, "terminating": true } },
        { "addresses": ["10.16.0.7"], "conditions": { "ready": false, "serving": false } },
    ]);
    add_slice(&mut bench, "b", 80, others);
    for (object, patch, backends) in [
        (slice("a"), json!({}), "10.16.0.5:8080"),
        (slice("a"), json!({ "endpoints": [] }), "10.16.0.6:80"),
        (service(), json!({ "spec": { "publishNotReadyAddresses": true } }), "10.16.0.6:80,10.16.0.7:80"),
        (slice("b"), json!({ "metadata": { "labels": { "kubernetes.io/service-name": "other" } } }), ""),
    ] {
        edit(&mut bench, &object, patch);
        assert_eq!(vips(&bench), [format!("{TCP} 10.96.0.9:80={backends}")]);
    }
}

#[test]
fn headless_services_and_those_of_another_proxy_have_no_vip() {
    for patch in [
        json!({ "spec": { "clusterIPs": ["None"] } }),
        json!({ "metadata": { "labels": { "service.kubernetes.io/service-proxy-name": "x" } } }),
    ] {
        let mut bench = with_service();
        edit(&mut bench, &service(), patch);
        assert_eq!(all_rows(&bench), all_rows(&two_nodes()));
    }
}

#[test]
fn a_backend_change_compiles_one_unit_and_mutates_one_key() {
    let mut bench = with_service();
    let other = ObjectRef::namespaced(Kind::Service, "web", "other");
    add(&mut bench, &other, json!({ "clusterIPs": ["10.96.0.77"], "ports": [{ "port": 80 }] }));
    let before = bench.core().counters().compiled;
    let operations =
        edit(&mut bench, &slice("a"), json!({ "endpoints": [{ "addresses": ["10.16.0.8"] }] })).concat();
    assert_eq!((bench.core().counters().compiled - before, operations.len()), (1, 1));
    assert!(operations[0].starts_with("Mutate") && !operations[0].contains("10.96.0.77"), "{operations:?}");
}

#[test]
fn a_service_deleted_during_an_outage_loses_its_vip_and_rules_keep_theirs() {
    let mut bench = with_service();
    bench.processes[0].paused = true;
    for (kind, vip) in [("switch", "10.96.0.3"), ("router", "172.18.0.4")] {
        let body = json!({
            "metadata": { "annotations": { format!("ovn.kubernetes.io/{kind}_lb_vip"): vip } },
            "spec": { "clusterIP": "None", "ports": [{ "port": 53 }] },
        });
        bench.api.create(&ObjectRef::namespaced(Kind::Service, "web", kind), body).unwrap();
        let entry = Column::string_map([(format!("{vip}:53"), "10.16.0.9:53")]);
        bench.transact(&[Operation::mutate("Load_Balancer")
            .by("name", TCP)
            .insert_map("vips", entry)
            .build()]);
    }
    bench.api.remove(&service());
    bench.succeed();
    assert_eq!(vips(&bench), ["10.96.0.3", "172.18.0.4"].map(|vip| format!("{TCP} {vip}:53=10.16.0.9:53")));
}

#[test]
fn damage_to_a_load_balancer_is_repaired() {
    let mut bench = with_service();
    let before = all_rows(&bench);
    let wrong = Column::string_map([("10.96.0.9:80", "10.16.9.9:1"), ("10.96.7.7:1", "")]);
    for damage in [
        Operation::update("Load_Balancer").by("name", TCP).column("vips", wrong).build(),
        Operation::delete("Load_Balancer").by("name", TCP).build(),
    ] {
        bench.transact(&[damage]);
        bench.settle();
        assert_eq!(all_rows(&bench), before);
    }
}

#[test]
fn a_service_is_served_in_the_vpc_of_its_pods_and_rejects_there_when_empty() {
    let mut bench = with_service();
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("b"), json!({ "vpc": "blue", "cidrBlock": "10.16.0.0/24" }));
    bench.add_pod_with("p", "n-1", json!({ "ovn.kubernetes.io/logical_switch": "b" }));
    let endpoint = json!({ "addresses": ["10.16.0.2"], "targetRef": { "kind": "Pod", "name": "p" } });
    edit(&mut bench, &slice("a"), json!({ "endpoints": [endpoint] }));
    assert_eq!(vips(&bench), ["vpc-blue-tcp-load 10.96.0.9:80=10.16.0.2:8080"]);
    edit(&mut bench, &slice("a"), json!({ "endpoints": [] }));
    assert!(vips(&bench).contains(&"vpc-blue-tcp-load 10.96.0.9:80=".to_owned()));

    edit(
        &mut bench,
        &service(),
        json!({ "metadata": { "annotations": { "ovn.kubernetes.io/logical_router": "red" } } }),
    );
    assert!(vips(&bench).is_empty() && bench.warned(&service(), &["red", "not found"]));
}

#[test]
fn local_traffic_policies_give_each_node_its_own_backends() {
    let variables = |bench: &Bench, chassis: &str| {
        let rows = bench.rows("Chassis_Template_Var");
        let rows = rows.iter().filter(|row| row.str("chassis") == Some(chassis));
        rows.flat_map(|row| row.get("variables").unwrap().map_strings())
            .map(|(_, value)| value)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut bench = with_service();
    edit(&mut bench, &service(), json!({ "spec": { "internalTrafficPolicy": "Local" } }));
    assert_eq!(
        [variables(&bench, "chassis-n-1"), variables(&bench, "chassis-n-2")],
        ["10.16.0.5:8080 10.96.0.9", " 10.96.0.9"]
    );

    let balanced = json!({
        "spec": { "internalTrafficPolicy": "Cluster", "externalTrafficPolicy": "Local" },
        "status": { "loadBalancer": { "ingress": [{ "ip": "172.18.0.9" }] } },
    });
    let rows = |bench: &Bench| Vec::from_iter(bench.rows("Chassis_Template_Var").iter().map(|row| row.uuid));
    let before = rows(&bench);
    edit(&mut bench, &service(), balanced);
    assert_eq!(rows(&bench), before, "a row that is deleted and created again aborts ovn-controller");
    assert_eq!(all_rows(&bench), all_rows(&with_service()), "kube-proxy serves the ingress IP");
    restart_with(&mut bench, |config| config.lb_prefer_local = true);
    assert_eq!(variables(&bench, "chassis-n-2"), "10.16.0.5:8080 172.18.0.9");
    add_slice(&mut bench, "b", 8080, json!([{ "addresses": ["10.16.0.6"], "nodeName": "n-2" }]));
    assert_eq!(variables(&bench, "chassis-n-2"), "10.16.0.6:8080 172.18.0.9");
}

#[test]
fn switching_load_balancers_off_leaves_services_to_kube_proxy() {
    let mut bench = with_service();
    assert_eq!((attached(&bench, "ovn-default"), attached(&bench, "join")), (6, 0));
    edit(&mut bench, &subnet("ovn-default"), json!({ "spec": { "enableLb": false } }));
    assert_eq!((attached(&bench, "ovn-default"), bench.rows("ACL").len()), (0, 0));

    let mut bench = with_service();
    restart_with(&mut bench, |config| config.enable_lb = false);
    for table in ["Load_Balancer", "ACL"] {
        assert_eq!(names(&bench, table), [""; 0], "{table}");
    }
    assert_eq!(names(&bench, "Address_Set"), super::private_subnets::NODE_SETS);
}

#[test]
fn an_endpoint_that_is_not_the_namespaces_pod_gets_no_vip_and_no_traffic_if_restricted() {
    let mut bench = with_service();
    add_backend(&mut bench, "ovn-default", "10.16.0.5");
    add_slice(
        &mut bench,
        "b",
        53,
        json!([{ "addresses": ["10.96.0.10"], "targetRef": { "kind": "Pod", "name": "ovn-default" } }]),
    );
    edit(&mut bench, &service(), json!({ "spec": { "sessionAffinity": "ClientIP" } }));
    let expected = |more: &str| {
        [
            format!("{TCP}-retransmits 10.16.0.5:8080=10.16.0.5:8080"),
            format!("cluster-tcp-session-loadbalancer 10.96.0.9:80=10.16.0.5:8080{more}"),
        ]
    };
    assert_eq!(vips(&bench), expected(",10.96.0.10:53"));
    let restricted = json!({ "metadata": { "labels": { "ovn.kubernetes.io/isolation": "restricted" } } });
    edit(&mut bench, &ObjectRef::cluster(Kind::Namespace, "web"), restricted);
    assert_eq!(vips(&bench), expected(""));
    assert!(bench.warned(&service(), &["endpoint 10.96.0.10 is ignored"]));

    bench.verify_every = 1000;
    let ports: Vec<_> = (1..30_000).map(|port| json!({ "port": port })).collect();
    edit(&mut bench, &service(), json!({ "spec": { "ports": ports } }));
    let served = vips(&bench);
    assert!(
        served.len() == 1 && served[0].contains("10.96.0.9:80="),
        "only the port in force stays: {served:?}"
    );
    assert!(bench.warned(&service(), &["--tenant-flow-budget"]));
}

#[test]
fn host_names_source_ranges_and_the_vip_of_a_rule_are_not_served() {
    let mut bench = with_service();
    restart_with(&mut bench, |config| config.lb_prefer_local = true);
    edit(&mut bench, &slice("a"), json!({ "addressType": "FQDN" }));
    edit(
        &mut bench,
        &service(),
        json!({ "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.80" }] } } }),
    );
    assert_eq!(vips(&bench), [format!("{TCP} 10.96.0.9:80="), format!("{TCP} 192.0.2.80:80=")]);
    edit(&mut bench, &service(), json!({ "spec": { "loadBalancerSourceRanges": ["198.51.100.0/24"] } }));
    let rule = json!({ "vip": "10.96.0.9", "namespace": "web", "endpoints": ["10.16.0.7"], "ports": [{ "port": 80 }] });
    add(&mut bench, &ObjectRef::cluster(Kind::SwitchLbRule, "dns"), rule);
    assert_eq!(vips(&bench), ["slr-dns_tcp 10.96.0.9:80=10.16.0.7:80"]);
    assert!(
        bench.warned(&service(), &["loadBalancerSourceRanges"])
            && bench.warned(&service(), &["SwitchLBRule dns"])
    );
}

#[test]
fn beside_another_plugin_only_attachments_are_served() {
    let mut bench = with_service();
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let process =
        bench.start_with(Core::new(Config { secondary: true, ..super::config(super::Families::V4) }));
    bench.elect(process);
    for (name, cidr) in [("red", "10.1.0.0/24"), ("blue", "10.2.0.0/24")] {
        add(&mut bench, &vpc(name), json!({}));
        add(
            &mut bench,
            &subnet(&format!("{name}-lan")),
            json!({ "vpc": name, "cidrBlock": cidr, "provider": format!("{name}.web.ovn") }),
        );
        let config = json!({ "type": "kube-ovn" }).to_string();
        add(&mut bench, &ObjectRef::namespaced(Kind::Nad, "web", name), json!({ "config": config }));
    }
    bench.add_pod_with("plain", "n-1", json!({}));
    bench.add_pod_with("both", "n-1", json!({ "k8s.v1.cni.cncf.io/networks": "red,blue" }));
    let endpoints = [("plain", "10.244.0.2"), ("both", "10.244.0.3")]
        .map(|(name, ip)| json!({ "addresses": [ip], "targetRef": { "kind": "Pod", "namespace": "web", "name": name } }));
    edit(&mut bench, &slice("a"), json!({ "endpoints": endpoints }));
    let ips: Vec<_> = bench.api.names(Kind::Ip).iter().map(|ip| ip.name.to_string()).collect();
    assert_eq!(ips, ["both.web.blue.web.ovn", "both.web.red.web.ovn", "node-n-1", "node-n-2"]);
    assert_eq!(vips(&bench), ["vpc-red-tcp-load 10.96.0.9:80=10.1.0.2:8080"]);
    edit(
        &mut bench,
        &service(),
        json!({ "metadata": { "annotations": { "ovn.kubernetes.io/vpc": "blue" } } }),
    );
    assert_eq!(vips(&bench), ["vpc-blue-tcp-load 10.96.0.9:80=10.2.0.2:8080"]);
}
