//! A namespace with TenantNetworks that is restored from a backup.

use super::super::backups::{Saved, confirmed};
use super::*;

const ADDRESS: &str = "10.200.0.7";
const STORAGE: &str = "storage.a.ovn";

fn start_at(bench: &mut Bench, namespace: &str, name: &str, annotations: Value) -> ObjectRef {
    let pod = ObjectRef::namespaced(Kind::Pod, namespace, name);
    let body = json!({ "metadata": { "annotations": annotations }, "spec": { "nodeName": "n-1" } });
    bench.api.create(&pod, body).unwrap();
    bench.settle();
    pod
}

/// The network `a/main` and its pod `web`.
fn running() -> (Bench, ObjectRef, ObjectRef) {
    let mut bench = with_class();
    let main = network(&mut bench, "a/main", json!({ "cidr": CIDR }));
    let pod = start_at(&mut bench, "a", "web", keys(json!({ "ip_address": ADDRESS })));
    (bench, main, pod)
}

fn place(bench: &Bench, network: &ObjectRef, address: &str) -> Option<(String, String)> {
    Some((field(bench, network, "subnet").as_str().unwrap().into(), address.into()))
}

#[rstest]
#[case::pod_first(&[Kind::Pod, Kind::TenantNetwork])]
#[case::network_first(&[Kind::TenantNetwork, Kind::Pod])]
#[case::with_generated_objects(&[Kind::Vpc, Kind::Subnet, Kind::Ip, Kind::Pod, Kind::TenantNetwork])]
#[case::ip_after_the_pod(&[Kind::Vpc, Kind::Subnet, Kind::Pod, Kind::Ip, Kind::TenantNetwork])]
#[case::generated_objects_last(&[Kind::TenantNetwork, Kind::Pod, Kind::Subnet, Kind::Vpc])]
fn a_pod_returns_to_its_network_with_its_address(
    #[case] order: &[Kind],
    #[values(false, true)] at_once: bool,
) {
    let (mut bench, main, pod) = running();
    change(&mut bench, &class(), json!({ "allowDefaultNetwork": true }));
    let generated = |kind, name| cluster(kind, field(&bench, &main, name).as_str().unwrap());
    let objects = [
        main.clone(),
        pod.clone(),
        generated(Kind::Vpc, "vpc"),
        generated(Kind::Subnet, "subnet"),
        cluster(Kind::Ip, "web.a"),
    ];
    let backup = objects.map(|object| Saved::of(&bench, &object));
    delete(&mut bench, &pod);
    delete(&mut bench, &main);

    for kind in order {
        let saved = backup.iter().find(|saved| saved.object.kind == *kind).unwrap();
        assert_eq!(saved.review(&bench).refusals, [""; 0], "{}", saved.object);
        if at_once { saved.create(&mut bench) } else { saved.restore(&mut bench) }
    }
    bench.pass(60_000);

    assert_ready(&bench, &main);
    assert_eq!(confirmed(&bench, &pod, "ovn"), place(&bench, &main, ADDRESS));
    assert_eq!(field(&bench, &main, "vpc"), bench.api.annotation(&pod, crds::keys::LOGICAL_ROUTER).unwrap());
    assert_quiet(&mut bench);
}

#[test]
fn a_waiting_pod_does_not_take_a_restored_pods_address() {
    let mut bench = with_class();
    let main = network(&mut bench, "a/main", json!({ "cidr": CIDR }));
    let pod = start(&mut bench, "a", "web");
    let backup = [&pod, &main].map(|object| Saved::of(&bench, object));
    backup.iter().for_each(|saved| delete(&mut bench, &saved.object));

    let new = start(&mut bench, "a", "new");
    backup.iter().for_each(|saved| saved.restore(&mut bench));
    assert_eq!(confirmed(&bench, &pod, "ovn"), place(&bench, &main, "10.200.0.2"));
    assert_eq!(confirmed(&bench, &new, "ovn"), place(&bench, &main, "10.200.0.3"));
}

#[test]
fn a_second_interface_returns_too() {
    let (mut bench, main, _) = running();
    change(&mut bench, &class(), json!({ "quota": { "addresses": 9 } }));
    let storage = network(&mut bench, "a/storage", json!({ "cidr": "10.201.0.0/24", "role": "Secondary" }));
    let annotations =
        json!({ crds::keys::NETWORKS: "storage", crds::keys::pod_key(STORAGE, "ip_address"): "10.201.0.9" });
    let pod = start_at(&mut bench, "a", "db", annotations);
    let attachment = ObjectRef::namespaced(Kind::Nad, "a", "storage");
    let backup = [&pod, &attachment, &storage].map(|object| Saved::of(&bench, object));
    backup.iter().for_each(|saved| delete(&mut bench, &saved.object));
    bench.api.remove(&attachment);

    backup.iter().for_each(|saved| saved.restore(&mut bench));
    assert_eq!(confirmed(&bench, &pod, STORAGE), place(&bench, &storage, "10.201.0.9"));
    assert_eq!(confirmed(&bench, &pod, "ovn"), place(&bench, &main, "10.200.0.2"));
    assert_quiet(&mut bench);
}

/// The annotations of another tenant's pod lead only into the namespace's own network.
#[rstest]
#[case::same_cidr(CIDR, false, ADDRESS)]
#[case::address_taken(CIDR, true, "10.200.0.2")]
#[case::other_cidr("10.201.0.0/24", false, "10.201.0.2")]
fn a_copy_in_another_namespace_stays_out_of_the_original_network(
    #[case] cidr: &str,
    #[case] taken: bool,
    #[case] address: &str,
) {
    let (mut bench, main, original) = running();
    let copy = Saved::of(&bench, &original).moved_to("b");
    let own = if taken { Some(network(&mut bench, "b/main", json!({ "cidr": cidr }))) } else { None };
    if taken {
        start_at(&mut bench, "b", "holder", keys(json!({ "ip_address": ADDRESS })));
    }

    copy.restore(&mut bench);
    let own = own.unwrap_or_else(|| {
        restart(&mut bench, Families::V4);
        assert_eq!(subnet_of(&bench, &copy.object), None);
        network(&mut bench, "b/main", json!({ "cidr": cidr }))
    });
    bench.pass(5_000);
    assert_eq!(confirmed(&bench, &copy.object, "ovn"), place(&bench, &own, address));
    assert_eq!(confirmed(&bench, &original, "ovn"), place(&bench, &main, ADDRESS));
    assert_quiet(&mut bench);
}

#[test]
fn a_restored_pod_counts_against_the_quota_and_keeps_its_claim() {
    let (mut bench, main, pod) = running();
    let backup = [&main, &pod].map(|object| Saved::of(&bench, object));
    delete(&mut bench, &pod);
    delete(&mut bench, &main);

    backup[0].restore(&mut bench);
    let others = ["p", "q"].map(|name| start(&mut bench, "a", name));
    backup[1].restore(&mut bench);
    assert_warning(&bench, &pod, "quota of 2 addresses");
    delete(&mut bench, &others[0]);
    bench.pass(60_000);
    assert_eq!(confirmed(&bench, &pod, "ovn"), place(&bench, &main, ADDRESS));
}

#[test]
fn a_restored_guest_needs_the_owners_consent_again() {
    let mut bench = with_class();
    let host = network(&mut bench, "a/main", json!({ "cidr": CIDR, "sharedWith": ["b"] }));
    let guest = network(&mut bench, "b/main", json!({ "join": "a/main" }));
    let pod = start(&mut bench, "b", "web");
    let subnet = subnet_of(&bench, &pod).unwrap();
    let backup = [&pod, &guest, &cluster(Kind::Namespace, "b")].map(|object| Saved::of(&bench, object));
    backup.iter().for_each(|saved| delete(&mut bench, &saved.object));

    backup.iter().rev().for_each(|saved| saved.restore(&mut bench));
    restart(&mut bench, Families::V4);
    assert_eq!(subnet_of(&bench, &pod), None);

    change(&mut bench, &host, json!({ "sharedWith": [] }));
    change(&mut bench, &host, json!({ "sharedWith": ["b"] }));
    bench.pass(60_000);
    assert_eq!(subnet_of(&bench, &pod), Some(subnet));
}
