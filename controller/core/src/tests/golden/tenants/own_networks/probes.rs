//! The addresses of probed pods in networks with the same CIDR.

use super::*;

fn two_networks(cidr: &str) -> Bench {
    let mut bench = with_class();
    change(&mut bench, &class(), json!({ "quota": { "addresses": 250 } }));
    network(&mut bench, "a/main", json!({ "cidr": cidr }));
    network(&mut bench, "b/main", json!({ "cidr": cidr }));
    bench
}

fn probed(bench: &mut Bench, path: &str, node: &str, annotations: Value) -> ObjectRef {
    let (namespace, name) = path.split_once('/').unwrap();
    let pod = ObjectRef::namespaced(Kind::Pod, namespace, name);
    let containers = json!([{ "livenessProbe": { "httpGet": { "port": "http" } } }]);
    let spec = json!({ "nodeName": node, "containers": containers });
    bench
        .api
        .create(&pod, json!({ "metadata": { "annotations": keys(annotations) }, "spec": spec }))
        .unwrap();
    bench.settle();
    pod
}

#[test]
fn a_pod_avoids_the_addresses_that_its_node_probes_in_other_networks() {
    let mut bench = two_networks(CIDR);
    probed(&mut bench, "b/first", "n-1", json!({ "ip_address": "10.200.0.2" }));
    probed(&mut bench, "b/second", "n-1", json!({}));
    restart(&mut bench, Families::V4);
    let beside = probed(&mut bench, "a/beside", "n-1", json!({}));
    let apart = probed(&mut bench, "a/apart", "n-2", json!({}));
    assert_eq!(ip_of(&bench, &beside).unwrap(), "10.200.0.4");
    assert_eq!(ip_of(&bench, &apart).unwrap(), "10.200.0.2");
}

#[test]
fn a_fixed_address_waits_while_its_node_probes_it_in_another_network() {
    let mut bench = two_networks(CIDR);
    let running = probed(&mut bench, "a/running", "n-1", json!({}));
    let fixed = probed(&mut bench, "b/fixed", "n-1", json!({ "ip_address": "10.200.0.2" }));
    assert_eq!(ip_of(&bench, &fixed), None);
    assert_warning(&bench, &fixed, "already probes 10.200.0.2");
    assert!(!bench.warned(&fixed, &["running"]) && !bench.warned(&running, &[]));
    let forged = json!({ "ip_address": "10.200.0.2", "allocated": "true" });
    let unscheduled = probed(&mut bench, "b/unscheduled", "", forged);
    assert_eq!(ip_of(&bench, &unscheduled), None);
    delete(&mut bench, &running);
    assert_eq!(ip_of(&bench, &fixed).unwrap(), "10.200.0.2");
}

#[test]
fn a_retained_address_is_kept_apart_on_all_nodes_while_there_is_room() {
    let mut bench = two_networks("10.200.0.0/29");
    probed(&mut bench, "b/web", "n-1", json!({}));
    let retained = probed(&mut bench, "a/db", "n-2", json!({ "ip_retain": "never" }));
    assert_eq!(ip_of(&bench, &retained).unwrap(), "10.200.0.3");
    for host in [4, 5, 6, 3] {
        let pod = probed(&mut bench, &format!("b/p{host}"), "n-1", json!({}));
        assert_eq!(ip_of(&bench, &pod).unwrap(), format!("10.200.0.{host}"));
    }
    let crowded = probed(&mut bench, "a/crowded", "n-1", json!({}));
    assert_warning(&bench, &crowded, "every free address");
    let without_probes = start(&mut bench, "a", "plain");
    assert!(ip_of(&bench, &without_probes).is_some());
}
