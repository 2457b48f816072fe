//! The addresses of IptablesEIPs.

use serde_json::{Value, json};

use super::networks::{add, status, subnet};
use super::{bench, cluster, lead, pod, restart};
use crate::compile::tests::fake::Families;
use crate::model::compiled::{Kind, ObjectRef};
use crate::tests::sim::Bench;

fn eip(name: &str) -> ObjectRef {
    cluster(Kind::IptablesEip, name)
}

/// As Kube-OVN leaves one.
fn given(ip: &str, subnet: &str) -> Value {
    json!({
        "metadata": { "finalizers": ["kubeovn.io/kube-ovn-controller"],
            "labels": { "ovn.kubernetes.io/subnet": subnet } },
        "spec": { "v4ip": ip, "macAddress": "02:00:00:00:00:e1", "natGwDp": "gw", "externalSubnet": subnet },
        "status": { "ready": true, "ip": ip },
    })
}

/// A macvlan network with Weir's IPAM, as NAT gateways use.
fn network(bench: &mut Bench, name: &str, block: &str) {
    let config = json!({ "type": "macvlan", "ipam": { "type": "kube-ovn" } }).to_string();
    let nad = ObjectRef::namespaced(Kind::Nad, "web", name);
    bench.api.create(&nad, json!({ "spec": { "config": config } })).unwrap();
    let spec = json!({ "cidrBlock": block, "provider": format!("{name}.web") });
    bench.api.create(&subnet(name), json!({ "spec": spec })).unwrap();
}

fn add_pod(bench: &mut Bench, name: &str, network: &str, ip: Option<&str>) {
    let mut wants = json!({ "k8s.v1.cni.cncf.io/networks": network });
    if let Some(ip) = ip {
        wants[format!("{network}.web.kubernetes.io/ip_address")] = ip.into();
    }
    bench.add_pod_with(name, "n-1", wants);
    bench.settle();
}

fn address(bench: &Bench, name: &str, network: &str) -> String {
    let object = pod(name);
    let of = |key: &str| bench.api.annotation(&object, &format!("{network}.web.kubernetes.io/{key}"));
    let given = of("allocated").and_then(|_| of("ip_address"));
    given.unwrap_or_default().to_owned()
}

/// With the controller started before or after, and again after a restart.
#[test]
fn an_iptables_eip_address_is_reserved() {
    for first in [true, false] {
        let mut bench = bench(Families::V4);
        if first {
            lead(&mut bench, Families::V4);
        }
        network(&mut bench, "wan", "172.20.0.0/24");
        bench.api.create(&eip("e-1"), given("172.20.0.2", "wan")).unwrap();
        // Only requested in the spec, in a subnet that its label does not name yet.
        let asked = json!({ "spec": { "v4ip": "172.20.0.3", "externalSubnet": "wan" } });
        bench.api.create(&eip("e-2"), asked).unwrap();
        // It gets the first free address.
        bench.api.create(&eip("e-3"), json!({ "spec": { "externalSubnet": "wan" } })).unwrap();
        if !first {
            lead(&mut bench, Families::V4);
        }
        bench.settle();
        for round in 0..2 {
            let (dynamic, fixed) = (format!("d-{round}"), format!("f-{round}"));
            add_pod(&mut bench, &dynamic, "wan", None);
            assert_eq!(address(&bench, &dynamic, "wan"), format!("172.20.0.{}", 5 + round), "first: {first}");
            add_pod(&mut bench, &fixed, "wan", Some("172.20.0.2"));
            assert_eq!(address(&bench, &fixed, "wan"), "");
            assert!(bench.warned(&pod(&fixed), &["172.20.0.2", "IptablesEIP e-1"]), "{round}");
            let used = &bench.api.get(&subnet("wan")).unwrap()["status"]["v4usingIPs"];
            assert_eq!(*used, json!(4 + round), "the three and the pods");
            for (name, ip) in [("e-1", "172.20.0.2"), ("e-2", "172.20.0.3"), ("e-3", "172.20.0.4")] {
                assert_eq!(status(&bench, &eip(name), "Error"), "False AddressReserved ", "{name}");
                assert_eq!(bench.api.get(&eip(name)).unwrap()["status"]["ip"], ip);
            }
            assert_eq!(bench.api.get(&eip("e-1")).unwrap()["spec"], given("172.20.0.2", "wan")["spec"]);
            bench.verify();
            restart(&mut bench, Families::V4);
        }
        // After its deletion, the pod that requested its address gets it.
        bench.api.remove(&eip("e-1"));
        bench.settle();
        assert_eq!(address(&bench, "f-0", "wan") + &address(&bench, "f-1", "wan"), "172.20.0.2");
        bench.verify();
    }
}

/// The first owner keeps the address. The other reports the conflict and recovers later.
#[test]
fn of_a_pod_and_an_iptables_eip_the_first_keeps_the_address() {
    for gone in [true, false] {
        let mut bench = bench(Families::V4);
        lead(&mut bench, Families::V4);
        network(&mut bench, "wan", "172.20.0.0/24");
        add_pod(&mut bench, "a-0", "wan", Some("172.20.0.9"));
        bench.api.create(&eip("e-1"), given("172.20.0.9", "wan")).unwrap();
        bench.settle();
        for _ in 0..2 {
            assert_eq!(address(&bench, "a-0", "wan"), "172.20.0.9");
            let text = status(&bench, &eip("e-1"), "Error");
            assert!(
                text.starts_with("True AcquireAddressFailed") && text.contains("a-0.web.wan.web"),
                "{text}"
            );
            assert!(bench.warned(&eip("e-1"), &["172.20.0.9", "a-0.web.wan.web"]));
            restart(&mut bench, Families::V4);
        }
        if gone {
            bench.api.remove(&pod("a-0"));
        } else {
            bench.api.edit(
                &eip("e-1"),
                json!({ "spec": { "v4ip": "172.20.0.8" }, "status": { "ip": "172.20.0.8" } }),
            );
        }
        bench.settle();
        assert_eq!(status(&bench, &eip("e-1"), "Error"), "False AddressReserved ");
        let ip = if gone { "172.20.0.9" } else { "172.20.0.8" };
        add_pod(&mut bench, "b-0", "wan", Some(ip));
        assert!(bench.warned(&pod("b-0"), &[ip, "IptablesEIP e-1"]));
        // An address that it no longer has is released at once.
        bench
            .api
            .edit(&eip("e-1"), json!({ "spec": { "v4ip": "172.20.0.7" }, "status": { "ip": "172.20.0.7" } }));
        bench.settle();
        assert_eq!(address(&bench, "b-0", "wan"), ip);
        bench.verify();
    }
}

/// Subnet deletion waits for the IptablesEIP and reports that, in every order.
#[test]
fn a_subnet_waits_for_its_iptables_eips() {
    let mut bench = bench(Families::V4);
    lead(&mut bench, Families::V4);
    // The label counts once there is an address. Without a subnet name, the default is used.
    bench.api.create(&eip("e-1"), given("172.20.0.2", "ovn-vpc-external-network")).unwrap();
    bench.api.edit(&eip("e-1"), json!({ "spec": { "externalSubnet": "" } }));
    bench.settle();
    network(&mut bench, "ovn-vpc-external-network", "172.20.0.0/24");
    bench.settle();
    let network = subnet("ovn-vpc-external-network");
    assert_eq!(status(&bench, &eip("e-1"), "Error"), "False AddressReserved ");
    bench.api.delete(&network, 0);
    bench.pass(5_000);
    let text = status(&bench, &network, "Ready");
    assert!(text.starts_with("False AddressesInUse") && text.contains("IptablesEIP e-1"), "{text}");
    restart(&mut bench, Families::V4);
    bench.pass(5_000);
    assert!(bench.api.get(&network).is_some());
    bench.api.remove(&eip("e-1"));
    bench.pass(5_000);
    assert!(bench.api.get(&network).is_none());
    bench.verify();
}

/// Each invalid address is reported and affects nothing else.
#[test]
fn iptables_eip_addresses_are_validated() {
    let mut bench = bench(Families::Dual);
    lead(&mut bench, Families::Dual);
    network(&mut bench, "wan", "172.20.0.0/24,fd20::/64");
    bench.settle();
    for (name, body, word) in [
        ("text", json!({ "spec": { "externalSubnet": "wan", "v4ip": "x" } }), "spec.v4ip"),
        ("other", json!({ "spec": { "externalSubnet": "wan", "v6ip": "172.20.0.4" } }), "spec.v6ip"),
        ("given", json!({ "spec": { "externalSubnet": "wan" }, "status": { "ip": "y" } }), "status.ip"),
        ("far", json!({ "spec": { "externalSubnet": "wan", "v4ip": "10.9.9.9" } }), "10.9.9.9"),
        ("gateway", json!({ "spec": { "externalSubnet": "wan", "v4ip": "172.20.0.1" } }), "172.20.0.1"),
    ] {
        bench.api.create(&eip(name), body).unwrap();
        bench.settle();
        let text = status(&bench, &eip(name), "Error");
        assert!(text.starts_with("True") && text.contains(word), "{name}: {text}");
        bench.api.remove(&eip(name));
    }
    // In a dual-stack subnet it reserves only the addresses that it lists.
    bench.api.create(&eip("one"), given("172.20.0.2", "wan")).unwrap();
    add(&mut bench, &eip("six"), json!({ "externalSubnet": "wan", "v6ip": "fd20::2" }));
    add_pod(&mut bench, "a-0", "wan", None);
    assert_eq!(address(&bench, "a-0", "wan"), "172.20.0.3,fd20::3");
    let both = json!({ "v6ip": "fd20::9" });
    bench.api.edit(&eip("one"), json!({ "spec": both }));
    bench.settle();
    add_pod(&mut bench, "b-0", "wan", Some("fd20::9"));
    assert!(bench.warned(&pod("b-0"), &["fd20::9", "IptablesEIP one"]));
    bench.verify();
}
