//! Objects whose addresses a backup has only in annotations, and restores in an awkward order.

use super::super::backups::{Saved, confirmed};
use super::super::load_balancers::{expose, service, with_pool};
use super::routed::{add_tenant, blocks, make_routed, routed, start_dns};
use super::*;

const SECOND: &str = "192.0.2.241";

/// Saves the objects, and deletes them in reverse.
fn lose<const N: usize>(bench: &mut Bench, objects: [&ObjectRef; N]) -> [Saved; N] {
    let backup = objects.map(|object| Saved::of(bench, object));
    objects.iter().rev().for_each(|object| delete(bench, object));
    bench.pass(60_000);
    backup
}

/// The backup of an EgressIP that had the pool's second address.
fn lost_egress_ip() -> (Bench, Saved) {
    let mut bench = with_pool();
    let spec = json!({ "pool": "pool", "namespaceSelector": {} });
    let [first, pay] = ["first", "pay"].map(|name| create(&mut bench, Kind::EgressIp, name, spec.clone()));
    assert_eq!(field(&bench, &pay, "egressIPs"), json!([SECOND]));

    let [_, saved] = lose(&mut bench, [&first, &pay]);
    restart(&mut bench, Families::V4);
    (bench, saved)
}

#[test]
fn an_egress_ip_gets_its_former_address() {
    let (mut bench, saved) = lost_egress_ip();
    saved.restore(&mut bench);

    assert_eq!(field(&bench, &saved.object, "egressIPs"), json!([SECOND]));
    assert_quiet(&mut bench);
}

#[test]
fn an_egress_ip_whose_address_is_taken_says_so() {
    let (mut bench, saved) = lost_egress_ip();
    expose(&mut bench, "other", json!({ "spec": { "loadBalancerIP": SECOND } }));
    saved.restore(&mut bench);

    assert_ready(&bench, &saved.object);
    assert!(bench.warned(&saved.object, &[SECOND, "spec.egressIPs"]));
}

#[test]
fn a_restored_next_hop_whose_address_a_node_has_is_replaced() {
    let (mut bench, saved) = lost_egress_ip();
    let annotations = keys(json!({ "applied-hash": "0", "egress_ip": "pay" }));
    let body = json!({ "metadata": { "annotations": annotations }, "spec": { "subnet": "join", "v4ip": "100.64.0.2" } });
    bench.api.create(&cluster(Kind::Vip, "weir-egress-pay-hop"), body).unwrap();
    saved.restore(&mut bench);

    assert_ready(&bench, &saved.object);
}

#[test]
fn a_service_whose_address_is_taken_says_so() {
    let mut bench = with_pool();
    let former = expose(&mut bench, "web", json!({})).unwrap();
    let [saved] = lose(&mut bench, [&service("web")]);
    expose(&mut bench, "other", json!({ "spec": { "loadBalancerIP": former } }));
    saved.restore(&mut bench);

    assert!(bench.warned(&saved.object, &[&former, "load_balancer_ips"]));
}

#[rstest]
#[case(Kind::Vip, json!({ "subnet": "wan", "v4ip": "172.18.0.2" }), "v4ip")]
#[case(Kind::OvnEip, json!({ "externalSubnet": "wan", "type": "nat", "v4Ip": "172.18.0.2" }), "v4Ip")]
fn an_address_in_a_spec_goes_before_those_that_take_any(
    #[case] kind: Kind,
    #[case] spec: Value,
    #[case] key: &str,
) {
    let mut bench = empty();
    create(&mut bench, Kind::Vip, "any", json!({ "subnet": "wan" }));
    let restored = create(&mut bench, kind, "restored", spec);
    for (object, spec) in super::super::network().into_iter().take(3) {
        add(&mut bench, &object, spec);
    }
    bench.pass(5_000);

    assert_eq!(field(&bench, &restored, key), "172.18.0.2");
}

#[test]
fn a_vpc_gets_its_routers_address_without_the_ovn_eip() {
    let mut bench = tenant();
    let spec = json!({ "extraExternalSubnets": ["wan"] });
    let [first, red] = ["first", "red"].map(|name| create(&mut bench, Kind::Vpc, name, spec.clone()));
    let eip = cluster(Kind::OvnEip, "red-wan");
    let former = field(&bench, &eip, "v4Ip");
    let [_, saved] = lose(&mut bench, [&first, &red]);
    restart(&mut bench, Families::V4);

    saved.restore(&mut bench);
    assert_eq!(field(&bench, &eip, "v4Ip"), former);
    assert_quiet(&mut bench);
}

#[rstest]
fn a_network_gets_the_external_address_that_its_namespace_records(#[values(false, true)] is_taken: bool) {
    let mut bench = with_class();
    let spec = json!({ "cidr": CIDR, "natOutgoing": true });
    let [first, main] = ["b/main", "a/main"].map(|path| network(&mut bench, path, spec.clone()));
    let former = field(&bench, &main, "externalIPs");
    let [namespace, saved, _] = lose(&mut bench, [&cluster(Kind::Namespace, "a"), &main, &first]);
    restart(&mut bench, Families::V4);
    if is_taken {
        create(&mut bench, Kind::Vip, "other", json!({ "subnet": "wan", "v4ip": former }));
    }

    [namespace, saved].iter().for_each(|saved| saved.restore(&mut bench));
    assert_ready(&bench, &main);
    assert_eq!(field(&bench, &main, "externalIPs") == former, !is_taken);
    assert_eq!(bench.warned(&main, &[former.as_str().unwrap(), "former"]), is_taken);
    assert_quiet(&mut bench);
}

/// The tenant `d` has two blocks, and they are in a segment that a new cluster would not create.
#[rstest]
fn a_routed_namespace_gets_all_its_blocks_in_a_new_cluster(#[values(false, true)] class_first: bool) {
    let configure = |bench: &mut Bench| {
        let routed = json!({ "cidrs": ["10.176.0.0/27", "10.177.0.0/24"] });
        change(
            bench,
            &class(),
            json!({ "namespaceSelector": null, "routed": routed, "quota": { "addresses": 100 } }),
        );
        bench.pass(10_000);
    };
    let mut old = routed("10.176.0.0/27");
    configure(&mut old);
    add_tenant(&mut old, "d");
    let pods: Vec<_> = (0..10).map(|number| start(&mut old, "d", &format!("p{number}"))).collect();
    old.pass(10_000);
    assert_eq!(blocks(&old, "d").len(), 2);

    let mut new = with_class();
    ["a", "b", "c"].iter().for_each(|name| delete(&mut new, &cluster(Kind::Namespace, name)));
    change(&mut new, &class(), json!({ "namespaceSelector": { "matchLabels": { "not": "yet" } } }));
    make_routed(&mut new, "10.176.0.0/27");
    start_dns(&mut new);
    if class_first {
        configure(&mut new);
    }
    Saved::of(&old, &cluster(Kind::Namespace, "d")).create(&mut new);
    pods.iter().for_each(|pod| Saved::of(&old, pod).create(&mut new));
    new.pass(10_000);
    configure(&mut new);

    assert_eq!(blocks(&new, "d"), blocks(&old, "d"));
    for pod in &pods {
        assert_eq!(confirmed(&new, pod, "ovn"), confirmed(&old, pod, "ovn"), "{pod}");
    }
    assert_quiet(&mut new);
}

#[test]
fn a_routed_namespace_whose_block_is_taken_says_so() {
    let mut bench = routed("10.176.0.0/27");
    let former = blocks(&bench, "a").remove(0);
    let [saved] = lose(&mut bench, [&cluster(Kind::Namespace, "a")]);
    add_tenant(&mut bench, "d");
    bench.pass(10_000);
    lose(&mut bench, [&cluster(Kind::Namespace, "b")]);

    saved.restore(&mut bench);
    assert_eq!(blocks(&bench, "a").len(), 1);
    assert!(bench.warned(&saved.object, &[&former.name, "another namespace"]));
}
