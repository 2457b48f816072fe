//! A gateway's `bfd`, `observability` and further `externalSubnets`.

use crds::keys;

use super::gateways::{egress, file, nat_gateway, set_ready, start};
use super::*;

fn port_addresses(bench: &Bench, port: &str) -> String {
    let ports = columns(bench, "Logical_Switch_Port", &["name", "addresses"]);
    ports.iter().find_map(|line| line.strip_prefix(&format!("{port} "))).unwrap().to_owned()
}

#[test]
fn only_the_replicas_that_run_bfd_have_movable_addresses() {
    let mut bench = tenant();
    let gateway = egress(&mut bench, "out", json!([]));
    let workload = ObjectRef::namespaced(Kind::Deployment, "web", "out");
    start(&mut bench, &workload, "old", "n-1");
    change(
        &mut bench,
        &gateway,
        json!({ "replicas": 2, "bfd": { "enabled": true, "minRX": 1, "minTX": 200 } }),
    );
    assert!(status(&bench, &gateway, "Degraded").contains("10 to 60,000 ms"));
    let first = start(&mut bench, &workload, "a", "n-1");
    start(&mut bench, &workload, "b", "n-2");
    add_pod(&mut bench, "impostor", 9, json!({ keys::BFD_GATEWAY: "out" }));
    set_ready(&mut bench, &first, "False");

    let [a, b] = ["a.web", "b.web"].map(|port| port_addresses(&bench, port));
    let replicas = json!([
        { "addresses": ["10.50.0.3"], "mac": a, "serving": false },
        { "addresses": ["10.50.0.4"], "mac": b, "serving": true },
    ]);
    assert_eq!(
        file(&bench, "out", "bfd.json"),
        json!({ "minRx": 10, "minTx": 200, "multiplier": 3, "replicas": replicas })
    );
    assert!(port_addresses(&bench, "old.web").ends_with(" 10.50.0.2"));
    assert!(port_addresses(&bench, "impostor.web").ends_with(" 10.50.0.9"));
    assert_quiet(&mut bench);

    change(&mut bench, &gateway, json!({ "bfd": { "enabled": false } }));
    assert_eq!(port_addresses(&bench, "a.web"), format!("{a} 10.50.0.3"));
    assert_eq!(file(&bench, "out", "bfd.json"), Value::Null);
}

#[test]
fn an_invalid_filter_turns_only_the_log_off() {
    let mut bench = tenant();
    let gateway = egress(&mut bench, "out", json!([]));
    let workload = ObjectRef::namespaced(Kind::Deployment, "web", "out");
    let conntrack = json!({ "metrics": { "enabled": true }, "log": { "enabled": true } });
    change(&mut bench, &gateway, json!({ "observability": { "conntrack": conntrack } }));
    let template = bench.api.get(&workload).unwrap()["spec"]["template"].clone();
    assert_eq!(template["spec"]["containers"][1]["name"], "observability");
    start(&mut bench, &workload, "a", "n-2");
    assert_ready(&bench, &gateway);
    let settings = file(&bench, "out", "observability.json");
    assert_eq!((&settings["nodes"], &settings["log"]["burst"]), (&json!({ "a": "n-2" }), &json!(1000)));

    let log = json!({ "filters": { "exclude": [{ "protocol": ["udp"] }] } });
    change(&mut bench, &gateway, json!({ "observability": { "conntrack": { "log": log } } }));
    assert_problem(&bench, &gateway, "InvalidSpec", "unknown field `protocol`");
    let settings = file(&bench, "out", "observability.json");
    assert_eq!((&settings["log"], &settings["conntrackMetrics"]), (&Value::Null, &json!(true)));
    assert_eq!(bench.api.get(&workload).unwrap()["spec"]["template"], template, "the pods stay");
}

#[test]
fn a_further_external_subnet_gets_an_interface_once_it_can_be_attached() {
    let mut bench = tenant();
    let gateway = nat_gateway(&mut bench);
    let workload = system(Kind::StatefulSet, "vpc-nat-gw-gw");
    let networks = |bench: &Bench| {
        bench.api.get(&workload).unwrap()["spec"]["template"]["metadata"]["annotations"][keys::NETWORKS]
            .clone()
    };
    change(&mut bench, &gateway, json!({ "externalSubnets": ["wan", "second"] }));
    assert!(status(&bench, &gateway, "Ready").contains("Subnet second"));
    assert_eq!(networks(&bench), "kube-system/wan");

    let config = json!({ "type": "macvlan", "ipam": { "type": "kube-ovn" } }).to_string();
    add(&mut bench, &system(Kind::Nad, "second"), json!({ "config": config }));
    add(
        &mut bench,
        &subnet("second"),
        json!({ "cidrBlock": "172.19.0.0/24", "provider": "second.kube-system" }),
    );
    assert_eq!(networks(&bench), "kube-system/wan,kube-system/second@ext1");
    let further = json!([{ "cidrs": ["172.19.0.0/24"], "gateways": ["172.19.0.1"] }]);
    assert_eq!(file(&bench, "vpc-nat-gw-gw", "networks.json"), further);
    start(&mut bench, &workload, "gw-0", "n-1");
    let eip =
        create(&mut bench, Kind::IptablesEip, "e", json!({ "natGwDp": "gw", "externalSubnet": "second" }));
    assert_ready(&bench, &eip);
    assert_quiet(&mut bench);
}

#[test]
fn a_nat_gateways_port_lists_its_eips_where_broadcasts_are_limited() {
    const PORT: &str = "vpc-nat-gw-gw-0.kube-system.wan.kube-system.ovn";

    let mut bench = tenant();
    bench.verify_every = 1000;
    let gateway = nat_gateway(&mut bench);
    start(&mut bench, &system(Kind::StatefulSet, "vpc-nat-gw-gw"), "vpc-nat-gw-gw-0", "n-1");
    add_pod(&mut bench, "impostor", 9, json!({ keys::VPC_NAT_GW: "gw", keys::NETWORKS: "kube-system/wan" }));
    let eip = json!({ "natGwDp": "gw", "externalSubnet": "wan", "v4ip": "172.18.0.250" });
    create(&mut bench, Kind::IptablesEip, "e", eip);
    let own = port_addresses(&bench, PORT);
    assert!(!own.contains("172.18.0.250"), "{own}");

    // Vpc `blue` has the first router.
    for number in 1..crds::scale::ROUTERS_WITHOUT_BROADCASTS {
        let body = json!({ "spec": { "externalSubnet": "wan", "type": "lrp" } });
        bench.api.create(&cluster(Kind::OvnEip, &format!("router{number}")), body).unwrap();
    }
    bench.pass(60_000);
    let switches = columns(&bench, "Logical_Switch", &["other_config"]).concat();
    assert!(switches.contains("broadcast-arps-to-all-routers=false"), "{switches}");
    assert_eq!(port_addresses(&bench, PORT), format!("{own},{own} 172.18.0.250"));
    assert!(!port_addresses(&bench, "impostor.web.wan.kube-system.ovn").contains("172.18.0.250"));
    assert_quiet(&mut bench);

    change(
        &mut bench,
        &gateway,
        json!({ "replicas": 2, "internalSubnets": ["inside"], "bfd": { "enabled": true } }),
    );
    assert!(!columns(&bench, "Logical_Switch_Port", &["addresses"]).concat().contains("172.18.0.250"));
}
