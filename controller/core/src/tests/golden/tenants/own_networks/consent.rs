//! How long sharing and peering last, and what their end frees.

use super::*;

/// Deletes a namespace with its network, and creates another of the same name.
fn recreate(bench: &mut Bench, network: &ObjectRef) {
    let namespace = cluster(Kind::Namespace, &network.namespace);
    delete(bench, network);
    delete(bench, &namespace);
    let labels = restricted_labels();
    bench.api.create(&namespace, json!({ "metadata": { "labels": labels } })).unwrap();
    restart(bench, Families::V4);
}

fn shared() -> (Bench, ObjectRef, ObjectRef) {
    let mut bench = with_class();
    let host = network(&mut bench, "a/main", json!({ "cidr": CIDR, "sharedWith": ["b"] }));
    let guest = network(&mut bench, "b/main", json!({ "join": "a/main" }));
    (bench, host, guest)
}

#[test]
fn a_recreated_namespace_needs_new_consent_to_peer() {
    let mut bench = with_class();
    let spec = json!({ "cidr": "10.201.0.0/24", "peers": ["a/main"] });
    let a = network(&mut bench, "a/main", json!({ "cidr": CIDR, "peers": ["b/main"] }));
    let b = network(&mut bench, "b/main", spec.clone());
    recreate(&mut bench, &b);
    network(&mut bench, "b/main", spec);
    assert!(status(&bench, &b, "Peered").starts_with("False"));
    assert_warning(&bench, &a, "namespace b was recreated");
    change(&mut bench, &a, json!({ "peers": [] }));
    change(&mut bench, &a, json!({ "peers": ["b/main"] }));
    assert_eq!(field(&bench, &b, "peers"), json!(["a/main"]));
    assert_quiet(&mut bench);
}

#[rstest]
#[case("a/main", json!({ "cidr": CIDR, "sharedWith": ["b"] }))]
#[case("b/main", json!({ "join": "a/main" }))]
fn a_recreated_namespace_neither_joins_nor_hosts(#[case] path: &str, #[case] spec: Value) {
    let (mut bench, host, guest) = shared();
    recreate(&mut bench, if path == "a/main" { &host } else { &guest });
    network(&mut bench, path, spec);
    assert_eq!(field(&bench, &host, "namespaces"), json!(["a"]));
}

#[test]
fn an_older_network_does_not_displace_a_working_peering() {
    let mut bench = with_class();
    let older = network(&mut bench, "b/main", json!({ "cidr": CIDR }));
    network(&mut bench, "c/main", json!({ "cidr": CIDR, "peers": ["a/main"] }));
    let a = network(&mut bench, "a/main", json!({ "cidr": "10.201.0.0/24", "peers": ["b/main", "c/main"] }));
    let rows = all_rows(&bench);
    change(&mut bench, &older, json!({ "peers": ["a/main"] }));
    assert_eq!(field(&bench, &a, "peers"), json!(["c/main"]));
    assert_eq!(all_rows(&bench), rows);
}

#[test]
fn a_removed_guest_frees_its_addresses_and_can_return() {
    let (mut bench, host, _) = shared();
    let guest = start(&mut bench, "b", "guest");
    let retained = start(&mut bench, "b", "retained");
    annotate(&mut bench, &retained, json!({ "ip_retain": "never" }));
    delete(&mut bench, &retained);
    let address = ip_of(&bench, &guest);
    let own = ["p", "q"].map(|name| start(&mut bench, "a", name));
    change(&mut bench, &host, json!({ "sharedWith": [] }));
    assert!(own.iter().all(|pod| ip_of(&bench, pod).is_some()));
    assert!(bench.warned(&guest, &["this pod is disconnected"]));
    assert_quiet(&mut bench);
    delete(&mut bench, &own[0]);
    change(&mut bench, &host, json!({ "sharedWith": ["b"] }));
    assert_eq!(ip_of(&bench, &guest), address);
}

#[test]
fn deleting_a_shared_network_removes_its_guests() {
    let (mut bench, host, _) = shared();
    let generated = vpc(field(&bench, &host, "vpc").as_str().unwrap());
    let own = start(&mut bench, "a", "own");
    let guest = start(&mut bench, "b", "guest");
    delete(&mut bench, &host);
    assert!(subnet_of(&bench, &own).is_some());
    assert_eq!(subnet_of(&bench, &guest), None);
    delete(&mut bench, &own);
    assert!(bench.api.get(&generated).is_none());
}
