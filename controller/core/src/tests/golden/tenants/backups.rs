//! Pods and LoadBalancer Services that are restored from a backup.

use rstest::rstest;

use super::super::{annotate, edit, keys, pod};
use super::load_balancers::{address_of, create_service, expose, pool, service, with_pool};
use super::*;
use crate::pipeline::Review;

const FIRST: &str = "192.0.2.240";
const SECOND: &str = "192.0.2.241";

/// An object as a backup tool keeps it: without its UID, owners and status.
#[derive(Clone)]
pub(super) struct Saved {
    pub(super) object: ObjectRef,
    pub(super) body: Value,
}

impl Saved {
    pub(super) fn of(bench: &Bench, object: &ObjectRef) -> Self {
        let stored = bench.api.get(object).unwrap();
        let metadata = json!({
            "labels": stored["metadata"]["labels"],
            "annotations": stored["metadata"]["annotations"],
            "finalizers": stored["metadata"]["finalizers"],
        });
        let mut body = json!({ "metadata": metadata, "spec": stored["spec"] });
        if object.kind == Kind::Pod {
            body["status"] = json!({ "phase": "Pending" });
        }
        Self { object: object.clone(), body }
    }

    /// The same for another namespace.
    pub(super) fn moved_to(mut self, namespace: &str) -> Self {
        self.object.namespace = namespace.into();
        self
    }

    pub(super) fn create(&self, bench: &mut Bench) {
        bench.api.create(&self.object, self.body.clone()).unwrap();
    }

    pub(super) fn restore(&self, bench: &mut Bench) {
        self.create(bench);
        bench.pass(5_000);
    }

    pub(super) fn review(&self, bench: &Bench) -> Review {
        let mut body = self.body.clone();
        body["metadata"]["name"] = json!(self.object.name);
        body["metadata"]["namespace"] = json!(self.object.namespace);
        body["metadata"]["uid"] = json!("restored");
        bench.core().review(None, Some(&decode(self.object.kind, &body.to_string())))
    }
}

/// The subnet and address of a pod's interface, if its annotations and its IP object agree, as the daemon demands.
pub(super) fn confirmed(bench: &Bench, pod: &ObjectRef, provider: &str) -> Option<(String, String)> {
    let port = crds::names::pod_port(&pod.name, &pod.namespace, provider);
    bench.row("Logical_Switch_Port", &port)?;
    let spec = &bench.api.get(&cluster(Kind::Ip, &port))?["spec"];
    let value = |name| bench.api.annotation(pod, &crds::keys::pod_key(provider, name));

    let subnet = value("logical_switch")?;
    let address = value("ip_address")?;
    let agree = spec["subnet"] == subnet
        && spec["ipAddress"] == address
        && spec["macAddress"] == value("mac_address")?
        && value("routed")? == "true";
    agree.then(|| (subnet.into(), address.into()))
}

fn address(bench: &Bench, pod: &ObjectRef) -> Option<String> {
    confirmed(bench, pod, "ovn").map(|(_, address)| address)
}

/// The backup of the deleted pod `a`, whose address 10.50.0.7 the pod `other` has taken.
fn with_taken_address() -> (Bench, Saved) {
    let mut bench = tenant();
    add_pod(&mut bench, "a", 7, json!({}));
    let saved = Saved::of(&bench, &pod("a"));
    delete(&mut bench, &pod("a"));
    add_pod(&mut bench, "other", 7, json!({}));
    (bench, saved)
}

#[test]
fn a_pod_whose_address_is_taken_gets_another_of_its_subnet() {
    let (mut bench, saved) = with_taken_address();
    assert_eq!(saved.review(&bench).refusals, [""; 0]);

    saved.restore(&mut bench);
    assert_eq!(confirmed(&bench, &pod("a"), "ovn"), Some(("inside".into(), "10.50.0.2".into())));
    assert_eq!(address(&bench, &pod("other")).unwrap(), "10.50.0.7");
    assert!(bench.warned(&pod("a"), &["gets new addresses", "10.50.0.7"]));
    assert_quiet(&mut bench);
}

#[test]
fn a_new_address_is_reported_whether_the_watch_or_the_reply_comes_first() {
    let (mut bench, saved) = with_taken_address();
    for restores in 1..=12 {
        saved.restore(&mut bench);
        let events = bench.processes.iter().flat_map(|process| &process.events);
        assert_eq!(events.filter(|event| &*event.reason == "AddressReplaced").count(), restores);
        delete(&mut bench, &pod("a"));
    }
}

#[test]
fn a_running_pod_never_gets_another_address() {
    let (mut bench, mut saved) = with_taken_address();
    saved.body["status"]["phase"] = "Running".into();
    saved.restore(&mut bench);
    assert_eq!(address(&bench, &pod("a")), None);
    assert_eq!(bench.api.annotation(&pod("a"), crds::keys::IP_ADDRESS), Some("10.50.0.7"));
}

#[rstest]
fn a_pod_carries_its_vip_again(#[values(false, true)] pod_first: bool) {
    let mut bench = tenant();
    let vip = create(&mut bench, Kind::Vip, "fixed", json!({ "subnet": "inside", "v4ip": "10.50.0.9" }));
    bench.add_pod_with("a", "n-1", keys(json!({ "vip": "fixed" })));
    bench.settle();
    let mut backup = [&vip, &pod("a")].map(|object| Saved::of(&bench, object));
    delete(&mut bench, &pod("a"));
    delete(&mut bench, &vip);

    backup.rotate_left(pod_first.into());
    backup.iter().for_each(|saved| saved.restore(&mut bench));
    assert_eq!(address(&bench, &pod("a")).unwrap(), "10.50.0.9");
    assert!(status(&bench, &vip, "Ready").starts_with("True"));
    assert_quiet(&mut bench);
}

#[test]
fn a_restricted_pod_on_a_physical_network_keeps_its_address_but_cannot_choose_its_mac() {
    let mut bench = tenant();
    let labels = restricted_labels();
    edit(&mut bench, &cluster(Kind::Namespace, "web"), json!({ "metadata": { "labels": labels } }));
    create(&mut bench, Kind::Vlan, "v-8", json!({ "id": 8, "provider": "net1" }));
    let spec = json!({ "cidrBlock": "172.19.0.0/24", "vlan": "v-8", "namespaces": ["web"] });
    create(&mut bench, Kind::Subnet, "wire", spec);
    bench.add_pod_with("a", "n-1", keys(json!({ "ip_address": "172.19.0.7" })));
    bench.settle();
    let mut saved = Saved::of(&bench, &pod("a"));
    delete(&mut bench, &pod("a"));

    saved.body["metadata"]["annotations"][crds::keys::MAC_ADDRESS] = "02:00:00:00:00:01".into();
    saved.restore(&mut bench);
    assert_eq!(address(&bench, &pod("a")).unwrap(), "172.19.0.7");
    assert_ne!(bench.api.annotation(&pod("a"), crds::keys::MAC_ADDRESS), Some("02:00:00:00:00:01"));
}

/// The backups of the Service `web` and of its Vip, which had the pool's second address.
fn with_deleted_service() -> (Bench, Saved, Saved) {
    let mut bench = with_pool();
    expose(&mut bench, "first", json!({}));
    assert_eq!(expose(&mut bench, "web", json!({})).unwrap(), SECOND);
    let vip =
        cluster(Kind::Vip, bench.api.annotation(&service("web"), crds::keys::LOAD_BALANCER_VIP).unwrap());
    let saved = Saved::of(&bench, &service("web"));
    let vip = Saved::of(&bench, &vip);

    delete(&mut bench, &service("first"));
    delete(&mut bench, &service("web"));
    restart(&mut bench, Families::V4);
    (bench, saved, vip)
}

#[rstest]
fn a_service_gets_its_former_address(#[values("alone", "vip first", "vip last", "together")] order: &str) {
    let (mut bench, saved, vip) = with_deleted_service();
    match order {
        "vip first" => {
            // The Vip has the address until its deletion is seen.
            vip.create(&mut bench);
            let leader = bench.processes.len() - 1;
            bench.watch(leader, Kind::Vip);
            saved.create(&mut bench);
            bench.watch(leader, Kind::Service);
        }
        "together" => [&saved, &vip].iter().for_each(|saved| saved.create(&mut bench)),
        _ => saved.restore(&mut bench),
    }
    if order == "vip last" {
        assert_eq!(vip.review(&bench).refusals, [""; 0]);
        vip.create(&mut bench);
    }

    bench.pass(5_000);
    assert_eq!(address_of(&bench, &service("web")).unwrap(), SECOND);
    assert_eq!(bench.api.names(Kind::Vip).len(), 1);
    assert_quiet(&mut bench);
}

#[test]
fn a_service_whose_address_is_taken_gets_another() {
    let (mut bench, saved, _) = with_deleted_service();
    expose(&mut bench, "other", json!({ "spec": { "loadBalancerIP": SECOND } }));
    saved.restore(&mut bench);
    assert_eq!(["web", "other"].map(|name| address_of(&bench, &service(name)).unwrap()), [FIRST, SECOND]);
}

#[test]
fn a_former_address_opens_no_pool() {
    let (mut bench, saved, _) = with_deleted_service();
    annotate(&mut bench, &pool(), json!({ "namespaces": "other" }));
    saved.restore(&mut bench);
    assert_eq!(address_of(&bench, &service("web")), None);
    assert_eq!(bench.api.names(Kind::Vip), []);
}

#[test]
fn services_with_one_sharing_key_return_to_their_own_addresses() {
    let mut bench = with_pool();
    for (name, port) in [("a", 53), ("b", 54)] {
        create_service(&mut bench, &service(name), json!({}));
        change(&mut bench, &service(name), json!({ "ports": [{ "port": port }] }));
        annotate(&mut bench, &service(name), json!({ "load_balancer_sharing_key": "dns" }));
    }
    let backup = ["b", "a"].map(|name| Saved::of(&bench, &service(name)));
    backup.iter().for_each(|saved| delete(&mut bench, &saved.object));

    backup.iter().for_each(|saved| saved.restore(&mut bench));
    assert_eq!(["a", "b"].map(|name| address_of(&bench, &service(name)).unwrap()), [FIRST, SECOND]);
}
